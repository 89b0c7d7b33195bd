// The group consumer. It applies assignments inside a poll, so a partition never moves while its records are in use.

import * as check from "../check.js";
import { Closer } from "../closing.js";
import { closed, describe, invalid, NotFoundError, unavailable } from "../errors.js";
import type { Assignment, Assignment_Entry } from "../generated/flotilla/v1/groups_pb.js";
import { REFRESH_INTERVAL_MS } from "../net/routes.js";
import type { CallOptions, ConsumerOptions } from "../options.js";
import { CommitBarrier } from "../produce/outcomes.js";
import {
  type ConsumedRecord,
  nameOf,
  type Position,
  type TopicPartition,
  type TopicPartitionOffset,
} from "../records.js";
import { CLOSE_TIMEOUT_MS, type Session } from "../session.js";
import { checkUsage } from "../topics.js";
import { now, sleep } from "../waiting.js";
import { FETCH_RULES, FetchBuffer } from "./buffer.js";
import { Committer, type Progress } from "./commits.js";
import { entriesOf, isSameOwnership, Member, type Membership } from "./member.js";
import { Poller } from "./poller.js";
import { TransactionalOffsets } from "./transactional.js";

const RULES: check.Rules<ConsumerOptions> = {
  group: check.group,
  start: check.oneOf("earliest", "latest"),
  autoCommit: check.boolean,
  autoCommitIntervalMs: check.milliseconds(10, check.DAY_MS),
  transactional: check.boolean,
  instanceId: check.text,
  rebalanceTimeoutMs: check.milliseconds(1000, check.DAY_MS),
  maxPollIntervalMs: check.milliseconds(100, check.DAY_MS),
  onAssign: check.callback,
  onRevoke: check.callback,
  onLost: check.callback,
  ...FETCH_RULES,
};

/**
 * A member of a consumer group, for one loop at a time. Delivery is at least once.
 *
 * A record counts as processed once you request the next records or call {@link commit}. After an exception, `break` or
 * `close`, the last records are therefore delivered again. To stop without repeats, use `records({ signal })`. Commits
 * wait for the records that the client's producers have sent.
 */
export class Consumer extends Poller {
  readonly #session: Session;
  readonly #options: ConsumerOptions;
  readonly #autoCommit: boolean;
  readonly #buffer: FetchBuffer;
  readonly #member: Member;
  readonly #barrier: CommitBarrier;
  readonly #committer: Committer;
  readonly #closer: Closer;
  readonly #transactional: TransactionalOffsets | undefined;
  // What the application has seen, which can be behind the member.
  readonly #owned = new Map<string, Progress>();
  #membership: Membership;
  #applied: Assignment | undefined;
  #isRebalancing = false;
  /** The number of polls that have returned records. */
  #polls = 0;
  #hasCommitted = false;

  private constructor(session: Session, topics: string[], options: ConsumerOptions) {
    super();
    this.#session = session;
    this.#options = options;
    this.#closer = new Closer(session.warn);
    this.#autoCommit = options.autoCommit ?? !options.transactional;
    this.#buffer = new FetchBuffer(session.routes, options, options.group);
    this.#member = new Member(session.transport, topics, options, this.#buffer.changed);
    this.#barrier = new CommitBarrier(session.outcomes, topics);
    this.#committer = new Committer(this.#member, this.#barrier, this.#buffer.signal);
    this.#membership = this.#member.current;
    if (options.transactional) {
      this.#transactional = new TransactionalOffsets(this.#member, this.#buffer, this.#owned, () => this.#membership);
    }
    session.receivers.add(this);
  }

  /** @internal */
  static async open(session: Session, topics: string | readonly string[], options: ConsumerOptions): Promise<Consumer> {
    const names = check.topics(topics);
    check.options(options, RULES, ["group"]);
    if (options.transactional && options.autoCommit) {
      throw invalid(
        "both transactional and autoCommit are set: remove autoCommit, because transactions commit the offsets",
      );
    }
    const consumer = new Consumer(session, names, { ...options });
    try {
      await consumer.#join(names);
      await checkUsage(session, names[0], { filter: options.filter });
    } catch (error) {
      await consumer.close();
      throw error;
    }
    return consumer;
  }

  /** @internal */
  get transactionalOffsets(): TransactionalOffsets | undefined {
    return this.#transactional;
  }

  /** Returns the member's partitions as of the last poll. */
  assignment(): TopicPartition[] {
    return sourcesOf([...this.#owned.values()]);
  }

  /**
   * Commits all records returned so far, or else the given offsets of the next records to read. Rejects with
   * `FencedError` if the partitions were lost or reset. You can then continue to poll.
   *
   * It first waits for the client's producers, and rejects with their failures as `flush` does, without committing.
   */
  async commit(offsets?: readonly TopicPartitionOffset[]): Promise<void> {
    this.#buffer.signal.throwIfAborted();
    this.#hasCommitted = true;
    if (offsets === undefined) {
      // A callback of `close` cannot know whether the last records were processed.
      if (!this.isClosed || !this.#closer.isInCallback()) this.#markProcessed();
      for (const progress of this.#owned.values()) progress.processed = this.#buffer.cursorOf(progress.entry).processed;
    } else {
      this.#setOffsets(offsets);
    }
    const { timeoutMs } = this.#session.transport.settings;
    await this.#committer.commit(this.#membership, [...this.#owned.values()], timeoutMs, {
      timeoutMs,
      signal: this.#buffer.signal,
      check: () => {
        const error = this.#barrier.report();
        if (error) throw error;
        return true;
      },
    });
  }

  /** Continues an assigned partition at another position. */
  async seek(partition: TopicPartition, to: Position): Promise<void> {
    const start = await this.#buffer.seek(partition, to);
    const progress = this.#owned.get(nameOf(partition));
    if (progress && this.#autoCommit) progress.processed = start;
  }

  /**
   * Ends iterations and waiting polls, revokes the partitions, and leaves the group. If `autoCommit` is set, it first
   * waits for the client's producers, and commits the processed records unless a send has failed or `signal` ends the
   * wait. In a callback of this consumer, it resolves early, and these steps follow when the callback returns.
   */
  close(options: CallOptions = {}): Promise<void> {
    return this.#closer.close(() => this.#close(options.signal));
  }

  /** @internal */
  protected async take(limit: number, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]> {
    const member = this.#member;
    if (member.polledAt === Infinity) {
      throw invalid("the consumer is already in a poll: use one consumer for each loop");
    }
    member.polledAt = Infinity;
    try {
      this.#markProcessed();
      while (!this.isClosed && !signal?.aborted) {
        if (this.#mustRebalance()) {
          await this.#rebalance();
          continue;
        }
        if (member.failure) throw member.failure;
        const records = this.#buffer.take(limit);
        if (records.length > 0) {
          this.#polls++;
          this.#transactional?.onReturned(records);
          return records;
        }
        // The positions also advance over filtered and aborted records.
        this.#markProcessed();
        if (now() >= deadline) break;
        await this.#buffer.changed.wait(deadline - now(), signal);
      }
      return [];
    } finally {
      member.polledAt = now();
    }
  }

  async #join(topics: string[]): Promise<void> {
    const { routes, changed, signal } = this.#buffer;
    const { timeoutMs } = routes.transport.settings;
    const member = this.#member;
    await Promise.all(topics.map((topic) => routes.lookup(topic, { signal })));
    void member.run();
    while (!(await changed.until(() => member.current.epoch > 0n || !!member.failure, timeoutMs, signal))) {
      signal.throwIfAborted();
      // The wait for an instance ID has its own timeout, which can be longer.
      if (member.lastError?.reason === "UNRELEASED_INSTANCE_ID") continue;
      throw unavailable(
        `cannot join group ${this.#options.group} within ${timeoutMs} ms: ${member.lastError?.message ?? "no response"}`,
      );
    }
    if (member.failure) throw member.failure;
    if (this.#autoCommit) void this.#runAutoCommit();
    void this.#reportDeletedTopics(topics);
  }

  #setOffsets(offsets: readonly TopicPartitionOffset[]): void {
    check.rule("an array of { topic, partition, offset }", Array.isArray)("offsets", offsets);
    if (this.#autoCommit) throw invalid("automatic commits would overwrite explicit offsets: set autoCommit to false");
    const positions = offsets.map((given) => {
      const { position } = this.#buffer.cursorOf(given);
      check.offset("offset", given.offset);
      return [this.#owned.get(nameOf(given)), { ...position, offset: given.offset }] as const;
    });
    for (const [progress, position] of positions) if (progress) progress.processed = position;
  }

  #markProcessed(): void {
    this.#barrier.confirm();
    for (const cursor of this.#buffer.advanced) {
      cursor.processed = cursor.position;
      const progress = this.#autoCommit && this.#owned.get(nameOf(cursor.source));
      if (progress) progress.processed = cursor.processed;
    }
    this.#buffer.advanced.clear();
  }

  #mustRebalance(): boolean {
    if (this.#membership.hasEnded()) return this.#owned.size > 0 || this.#membership !== this.#member.current;
    return this.#membership.assignment !== this.#applied;
  }

  /** Takes one step. If a callback throws, the next poll continues. */
  async #rebalance(): Promise<void> {
    const { assignment } = this.#membership;
    this.#isRebalancing = true;
    try {
      if (this.#membership.hasEnded()) {
        await this.#loseAll();
        this.#membership = this.#member.current;
        this.#applied = undefined;
      } else if (assignment) {
        const assigned = entriesOf(assignment);
        const revoked = [...this.#owned.values()].filter(({ entry }) => !assigned.has(nameOf(entry)));
        await (revoked.length > 0 ? this.#revoke(revoked) : this.#assign(assignment));
      }
    } finally {
      this.#isRebalancing = false;
      this.#buffer.changed.notify();
    }
  }

  async #assign(assignment: Assignment): Promise<void> {
    const buffer = this.#buffer;
    if (assignment.filter?.expression !== buffer.filter) {
      buffer.filter = assignment.filter?.expression;
      for (const { source, position } of [...buffer.cursors.values()]) buffer.start(source, position);
    }
    const added = [];
    for (const entry of assignment.entries) {
      const previous = this.#owned.get(nameOf(entry));
      if (!previous) added.push(this.#start(entry));
      else if (!isSameOwnership(entry, previous.entry)) this.#start(entry);
    }
    this.#member.acknowledge(assignment);
    try {
      await this.#notify("onAssign", added);
    } catch (error) {
      // The callback may not have completed its seeks.
      this.#drop(added);
      throw error;
    }
    this.#applied = assignment;
  }

  #start(entry: Assignment_Entry): Progress {
    const offset = entry.committedOffset ?? this.#options.start ?? "earliest";
    const processed: Progress["processed"] = {
      offset,
      leaderEpoch: entry.committedLeaderEpoch,
      topicId: entry.topicId,
    };
    const progress = { entry, processed, committed: entry.committedOffset };
    const previous = this.#owned.get(nameOf(entry));
    if (previous) this.#transactional?.onDropped(previous);
    if (this.#transactional) this.#transactional.start(progress);
    else this.#buffer.start(entry, processed);
    this.#owned.set(nameOf(entry), progress);
    return progress;
  }

  async #revoke(partitions: Progress[], signal?: AbortSignal): Promise<void> {
    try {
      await this.#notify("onRevoke", partitions);
      if (!this.#autoCommit) return;
      if (this.#isRebalancing) await this.#tryCommit(partitions, CLOSE_TIMEOUT_MS);
      else await this.#commitOnClose(partitions, signal);
    } finally {
      this.#drop(partitions);
    }
  }

  async #loseAll(): Promise<void> {
    const lost = [...this.#owned.values()];
    this.#drop(lost);
    await this.#notify("onLost", lost);
  }

  async #notify(name: "onAssign" | "onRevoke" | "onLost", partitions: Progress[]): Promise<void> {
    const callback = this.#options[name];
    if (!callback || partitions.length === 0) return;
    await this.#session.closer.invoke(() => this.#closer.invoke(() => callback(sourcesOf(partitions))));
  }

  #drop(partitions: Progress[]): void {
    for (const progress of partitions) {
      this.#transactional?.onDropped(progress);
      this.#buffer.remove(progress.entry);
      this.#owned.delete(nameOf(progress.entry));
    }
  }

  #commitOnClose(partitions: Progress[], signal: AbortSignal | undefined): Promise<void> {
    return this.#committer.commit(this.#membership, partitions, CLOSE_TIMEOUT_MS, {
      timeoutMs: Infinity,
      signal,
      check: () => {
        const error = this.#barrier.unseen();
        if (error) throw error;
        return this.#hasNoFailure();
      },
    });
  }

  #hasNoFailure(): boolean {
    const failed = this.#barrier.unhandled();
    if (failed) {
      this.#session.warn(
        `not committing to group ${this.#options.group} until the application handles the failure of a record for topic ${failed.topic}: ${describe(failed.error)}`,
      );
    }
    return !failed;
  }

  /** `waitMs` limits the wait for the client's producers. */
  async #tryCommit(partitions: Progress[], waitMs: number): Promise<void> {
    try {
      await this.#committer.commit(this.#membership, partitions, CLOSE_TIMEOUT_MS, {
        timeoutMs: waitMs,
        signal: this.#buffer.signal,
        check: () => {
          // A poll can wait indefinitely.
          if (this.#member.polledAt === Infinity) this.#barrier.confirm();
          return this.#hasNoFailure();
        },
      });
    } catch (error) {
      if (this.#buffer.signal.aborted) return;
      this.#session.warn(`a commit failed, so records may be delivered again: ${describe(error)}`);
    }
  }

  /** The group only revokes their partitions, which looks like any other rebalance. */
  async #reportDeletedTopics(topics: string[]): Promise<void> {
    const { routes, signal } = this.#buffer;
    const deleted = new Set<string>();
    while (!signal.aborted && !this.#member.failure) {
      for (const topic of topics) {
        try {
          await routes.lookup(topic, { signal });
          deleted.delete(topic);
        } catch (error) {
          if (!(error instanceof NotFoundError) || deleted.has(topic)) continue;
          deleted.add(topic);
          this.#session.warn(`topic ${topic} was deleted; group ${this.#options.group} resumes it if it is recreated`);
        }
      }
      await sleep(REFRESH_INTERVAL_MS, signal);
    }
  }

  async #runAutoCommit(): Promise<void> {
    while (!this.isClosed) {
      if (!this.#membership.hasEnded()) await this.#tryCommit([...this.#owned.values()], Infinity);
      await sleep(this.#options.autoCommitIntervalMs ?? 5000, this.#buffer.signal);
    }
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    this.isClosed = true;
    // A program that polls once and exits would receive the same records on every run.
    if (this.#autoCommit && this.#polls === 1 && this.#buffer.advanced.size > 0 && !this.#hasCommitted) {
      this.#session.warn(
        `group ${this.#options.group} will deliver the records of the only poll again; call commit() after processing them`,
      );
    }
    this.#buffer.changed.notify();
    try {
      // The wait is limited because a callback may never return.
      await this.#buffer.changed.until(() => !this.#isRebalancing, CLOSE_TIMEOUT_MS);
      if (this.#membership.hasEnded() || this.#isRebalancing) await this.#loseAll();
      else if (this.#owned.size > 0) await this.#revoke([...this.#owned.values()], signal);
    } finally {
      this.#barrier.close();
      this.#buffer.close(closed("consumer"));
      await this.#member.close();
      this.#session.receivers.delete(this);
    }
  }
}

function sourcesOf(partitions: Progress[]): TopicPartition[] {
  return partitions
    .map(({ entry: { topic, partition } }) => ({ topic, partition }))
    .sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
}
