// Tracks sent records until they are stored or the application has seen their failure. Commits, acknowledgements and the
// exit code depend on this, so that none of them reports success for a lost result.

import { AsyncLocalStorage } from "node:async_hooks";
import { createError, type FlotillaError } from "../errors.js";
import type { Warn } from "../net/retry.js";
import type { TopicPartition } from "../records.js";
import { Condition, now } from "../waiting.js";
import { type Delivery, tick } from "./delivery.js";

const FAILURES_MAX = 1000;
const PRUNE_MIN = 64;
/**
 * How long a commit waits for records to a topic that `max_backlog` throttles, if the same client consumes it. Only a
 * commit can reduce that backlog.
 */
const THROTTLED_WAIT_MS = 1000;

/** The latest failed deliveries, in order. */
export class Failures {
  #deliveries: Delivery[] = [];

  add(delivery: Delivery): void {
    if (this.#deliveries.push(delivery) < 2 * FAILURES_MAX) return;
    const ignored = this.#deliveries.slice(0, -FAILURES_MAX).filter(({ isIgnored }) => isIgnored);
    this.#deliveries = [...ignored.slice(0, FAILURES_MAX / 2), ...this.#deliveries.slice(-FAILURES_MAX)];
  }

  /** Returns the first failure after `start` that the application had not seen by `seenBy`. */
  unseen(start = 0, seenBy = Number.MAX_VALUE): Delivery | undefined {
    return this.#deliveries.find(({ failedAt, seenAt }) => failedAt > start && seenAt > seenBy);
  }

  /** Marks the failures after `start` as seen, and returns the first that had not been. */
  report(start = 0): FlotillaError | undefined {
    const first = this.unseen(start);
    if (first) for (const delivery of this.#deliveries) if (delivery.failedAt > start) delivery.markReported();
    return first?.error;
  }
}

/** The clients with pending deliveries or ignored failures. */
const unfinished = new Set<Outcomes>();

/** `process.exit` and an empty event loop both end the process without a call that could report a lost record. */
function failOnLostRecords(code: number): void {
  if (code === 0 && [...unfinished].some((outcomes) => outcomes.warnOfLoss())) process.exitCode = 1;
}

/** The pending and failed deliveries of all producers of a client. */
export class Outcomes {
  static #isListening = false;
  readonly pending = new Set<Delivery>();
  readonly failures = new Failures();
  readonly barriers = new Set<CommitBarrier>();
  /** The partitions that `max_backlog` throttles. Each sender adds and removes its own object. */
  readonly throttled = new Set<TopicPartition>();
  readonly progressed = new Condition();

  constructor(private readonly warn: Warn) {}

  add(delivery: Delivery): void {
    if (this.pending.add(delivery).size === 1) unfinished.add(this);
    handlerSends.getStore()?.add(delivery);
    if (!Outcomes.#isListening) process.on("exit", failOnLostRecords);
    Outcomes.#isListening = true;
  }

  settled(delivery: Delivery): void {
    this.pending.delete(delivery);
    if (delivery.error) this.failures.add(delivery);
    if (this.pending.size === 0) this.releaseIfFinished();
    this.progressed.notify();
  }

  /** Allows the client to be garbage collected. */
  releaseIfFinished(): void {
    if (this.pending.size === 0 && !this.failures.unseen()) unfinished.delete(this);
  }

  /** Returns whether exiting now loses a record whose promise was ignored. */
  warnOfLoss(): boolean {
    const lost = this.failures.unseen() ?? [...this.pending].find(({ isIgnored }) => isIgnored);
    const cause = lost?.error?.message ?? "the process exited before client.close() had resolved";
    if (lost) this.warn(`exiting with code 1, because a record for topic ${lost.topic} was not acknowledged: ${cause}`);
    return lost !== undefined;
  }
}

/** Delays a group consumer's commits until the records that its client has sent are stored. */
export class CommitBarrier {
  readonly #createdAt = tick();
  #confirmedAt = this.#createdAt;

  constructor(
    private readonly outcomes: Outcomes,
    private readonly topics: readonly string[],
  ) {
    outcomes.barriers.add(this);
  }

  close(): void {
    this.outcomes.barriers.delete(this);
  }

  /** Notes that the application continues despite the failures that it has seen. */
  confirm(): void {
    this.#confirmedAt = tick();
  }

  /** Waits for the records that were sent so far. */
  async wait(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const { pending, progressed } = this.outcomes;
    const started = now();
    for (const delivery of [...pending]) {
      while (!delivery.isSettled) {
        signal?.throwIfAborted();
        const waitedMs = now() - started;
        if (waitedMs >= Math.min(THROTTLED_WAIT_MS, timeoutMs) && this.#needsCommit(delivery.topic)) break;
        if (waitedMs >= timeoutMs) {
          const message = `offsets were not committed, because records for topic ${delivery.topic} are not stored after ${timeoutMs} ms`;
          throw createError("REQUEST_TIMED_OUT", message, { action: "RETRY" });
        }
        await progressed.until(() => delivery.isSettled, Math.min(THROTTLED_WAIT_MS, timeoutMs - waitedMs), signal);
      }
    }
  }

  /** Whether records to a topic may be waiting for a commit of this client. */
  #needsCommit(topic: string): boolean {
    const { barriers, throttled } = this.outcomes;
    const isConsumed = [...barriers].some(({ topics }) => topics.includes(topic));
    return isConsumed && [...throttled].some((partition) => partition.topic === topic);
  }

  /** For an explicit commit: returns a failure that the application has not seen, once. */
  report(): FlotillaError | undefined {
    this.confirm();
    return this.outcomes.failures.report(this.#createdAt);
  }

  unseen(): FlotillaError | undefined {
    return this.outcomes.failures.unseen(this.#createdAt)?.error;
  }

  /** Returns a failure that prevents automatic commits, until the application has seen it and has continued. */
  unhandled(): Delivery | undefined {
    return this.outcomes.failures.unseen(this.#createdAt, this.#confirmedAt);
  }
}

const handlerSends = new AsyncLocalStorage<HandlerSends>();

/** The records that one call of a queue handler has sent. */
export class HandlerSends {
  #deliveries: Delivery[] = [];
  #pruneAt = PRUNE_MIN;
  /** The handler's promises and timers can outlive it. */
  #isOpen = true;

  add(delivery: Delivery): void {
    if (!this.#isOpen || this.#deliveries.push(delivery) < this.#pruneAt) return;
    this.#deliveries = this.#deliveries.filter(({ isSettled, error }) => !isSettled || error);
    this.#pruneAt = Math.max(PRUNE_MIN, 2 * this.#deliveries.length);
  }

  /** Calls a handler and collects the records that it sends. */
  async collect(handler: () => unknown): Promise<unknown> {
    try {
      return await handlerSends.run(this, handler);
    } finally {
      this.#isOpen = false;
    }
  }

  /** Waits for the records, and throws the first failure whose promise the handler has ignored. */
  async wait(): Promise<void> {
    let first: FlotillaError | undefined;
    for (const delivery of this.#deliveries.splice(0)) {
      if (!delivery.isSettled) await delivery.settled();
      if (!delivery.isObserved) first ??= delivery.error;
      delivery.markReported();
    }
    if (first) throw first;
  }
}
