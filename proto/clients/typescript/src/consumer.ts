// The group consumer. Its callbacks run inside a poll, so a partition never moves while its records are in use.

import { call, callNow, callUntil } from "./calls.js";
import * as check from "./check.js";
import { Delivery } from "./delivery.js";
import { closed, invalid } from "./errors.js";
import type { CallOptions, ConsumerOptions, Position, TopicPartition, TopicPartitionOffset } from "./options.js";
import { FETCH_OPTIONS, Poller, type Rebalance } from "./reader.js";
import { CLOSE_TIMEOUT_MS, type Session } from "./session.js";
import { Closer, Condition } from "./waiting.js";

const CALLBACKS = { on_assign: "onAssign", on_revoke: "onRevoke", on_lost: "onLost" } as const;
const COMMIT_OPTIONS = "autoCommit autoCommitIntervalMs transactional";
const MEMBER_OPTIONS = "instanceId rebalanceTimeoutMs maxPollIntervalMs onAssign onRevoke onLost";

/**
 * A member of a consumer group, for one loop at a time. Delivery is at least once.
 *
 * A record counts as processed once you request the next records or call {@link commit}. After an exception, `break` or
 * `close`, the last records are therefore delivered again. To stop without repeats, use `records({ signal })`. Commits
 * wait for the records that the client's producers have sent.
 */
export class Consumer extends Poller {
  readonly #options: ConsumerOptions;
  readonly #autoCommit: boolean;
  readonly #closer: Closer;
  readonly #rebalanced = new Condition();
  /** The failures of earlier records do not concern it. */
  readonly #lastEarlierSend = Delivery.last;
  #isRebalancing = false;
  #hasEnded = false;

  private constructor(session: Session, topics: string | readonly string[], options: ConsumerOptions) {
    const callbacks = Object.entries(CALLBACKS).flatMap(([name, option]) => (options[option] ? name : []));
    super(session, callNow(session.handle, "consumer", { ...options, topics, callbacks }), options.group);
    this.#options = options;
    this.#autoCommit = options.autoCommit ?? !options.transactional;
    this.#closer = new Closer(session.warn);
  }

  /** @internal */
  static async open(session: Session, topics: string | readonly string[], options: ConsumerOptions): Promise<Consumer> {
    check.options(options, `group start ${COMMIT_OPTIONS} ${MEMBER_OPTIONS} ${FETCH_OPTIONS}`);
    const consumer = new Consumer(session, topics, { ...options });
    try {
      await call(consumer.handle, "open");
    } catch (error) {
      await consumer.close({ signal: AbortSignal.abort() }).catch(() => undefined);
      throw error;
    }
    return consumer;
  }

  /** Returns the member's partitions as of the last poll. */
  assignment(): TopicPartition[] {
    return this.#hasEnded ? [] : callNow(this.handle, "assignment");
  }

  /**
   * Commits all records returned so far, or else the given offsets of the next records to read. Rejects with
   * `FencedError` if the partitions were lost or reset. You can then continue to poll.
   *
   * It first waits for the client's producers, and rejects with their failures as `flush` does, without committing.
   */
  async commit(offsets?: readonly TopicPartitionOffset[]): Promise<void> {
    if (this.#hasEnded) throw closed("consumer");
    // A callback of `close` cannot know whether the last records were processed.
    const args = { offsets: offsets && offsetPairs(offsets), processedOnly: this.isClosed && this.#closer.running > 0 };
    if (this.session.waiting.size + this.session.refused.size > 0) await this.prepare();
    await call(this.handle, "commit", args);
  }

  /** Continues an assigned partition at another position. */
  async seek(partition: TopicPartition, to: Position): Promise<void> {
    if (this.#hasEnded) throw closed("consumer");
    await call(this.handle, "seek", { partition: pairOf(partition), to });
  }

  /**
   * Ends iterations and waiting polls, revokes the partitions, and leaves the group. If `autoCommit` is set, it first
   * waits for the client's producers, and commits the processed records unless a send has failed or `signal` ends the
   * wait. In a callback of this consumer, it resolves early, and these steps follow when the callback returns.
   */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await this.#closer.close(() => this.end(() => this.#close(options.signal)));
  }

  /** @internal */
  protected override mustPrepare(): boolean {
    return this.session.waiting.size + this.session.refused.size > 0 && this.#autoCommit;
  }

  /** @internal Records must not count as processed while the Rust client does not know of their results. */
  protected override async prepare(signal?: AbortSignal): Promise<void> {
    await this.session.batched(signal);
    const refusal = this.session.reportRefused(({ number }) => number > this.#lastEarlierSend);
    if (refusal) throw refusal;
  }

  /** @internal */
  protected override async rebalance(rebalance: Rebalance): Promise<void> {
    if (this.#isRebalancing) throw invalid("the consumer is already in a poll: use one consumer for each loop");
    if (this.isClosed) return;
    this.#isRebalancing = true;
    let failed = true;
    try {
      await this.#notify(rebalance);
      await this.session.batched();
      failed = false;
    } finally {
      this.#isRebalancing = false;
      if (!this.#hasEnded) callNow(this.handle, "rebalanced", { failed });
      this.#rebalanced.notify();
    }
  }

  async #notify({ callback, partitions }: Rebalance): Promise<void> {
    const listener = this.#options[CALLBACKS[callback]];
    if (!listener || partitions.length === 0) return;
    await this.session.closer.invoke(() => this.#closer.invoke(() => listener(partitions)));
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    let failed = true;
    try {
      // The wait is limited because a callback may never return.
      const isIdle = await this.#rebalanced.until(() => !this.#isRebalancing, CLOSE_TIMEOUT_MS);
      for (const { callback, partitions } of callNow<Rebalance[]>(this.handle, "last_rebalances")) {
        await this.#notify({ callback: isIdle ? callback : "on_lost", partitions });
      }
      if (this.#autoCommit) await this.prepare(signal);
      if (this.#autoCommit && signal) await callUntil(this.session.handle, "drain", {}, undefined, [signal]);
      failed = !isIdle;
    } finally {
      this.#hasEnded = true;
      await call(this.handle, "close", { failed, timeoutMs: signal?.aborted ? 1 : undefined });
    }
  }
}

/** @internal */
export function offsetPairs(offsets: readonly TopicPartitionOffset[]): unknown[] {
  check.that("offsets", offsets, Array.isArray(offsets), "an array of { topic, partition, offset }");
  return offsets.map((given) => [pairOf(given), given.offset]);
}

function pairOf(given: TopicPartition): [string, number] {
  check.that("partition", given, check.isPlainObject(given), "{ topic, partition }");
  return [given.topic, given.partition];
}
