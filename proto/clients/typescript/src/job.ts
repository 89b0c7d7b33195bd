// What a handler receives, its lease, and the exceptions with which it selects an outcome.

import { call } from "./calls.js";
import * as check from "./check.js";
import { createError, invalid } from "./errors.js";
import type { Handle } from "./native.js";
import type { JsonValue, TopicPartitionOffset } from "./options.js";
import { addressOf, ConsumedRecord, type Fields } from "./records.js";

/** @internal */
export type JobLease = Pick<Lease, "isLost" | "signal" | "cancelSignal">;

/** @internal The arguments with which the addon settles a job. */
export interface Settlement {
  outcome: "ack" | "retry" | "reject" | "release" | "unprocessed";
  reason?: string;
  stack?: string;
  delayMs?: number;
}

/** A record that is leased to a worker or a receiver. `T` is the type of its `data`. */
export class Job<T = JsonValue> extends ConsumedRecord {
  /** The number of failed attempts plus one. */
  readonly attempt: number;
  readonly #lease: JobLease;
  #data: [T] | undefined;

  /** @internal */
  constructor(fields: Fields, attempt: number, group: string, lease: JobLease) {
    super(fields, group);
    this.attempt = attempt;
    this.#lease = lease;
  }

  /** In a handler, the result of the queue's `decode`. Without one, that of {@link json}. A test can assign it. */
  get data(): T {
    return (this.#data ??= [this.json() as T])[0];
  }

  set data(data: T) {
    this.#data = [data];
  }

  /** Whether another worker may have received the record. Unlike `signal`, this also works in synchronous code. */
  get leaseLost(): boolean {
    return this.#lease.isLost();
  }

  /** Aborted when the lease is lost, when the handler times out, or when a stopping worker no longer waits for the handler. */
  get signal(): AbortSignal {
    return this.#lease.signal();
  }

  /**
   * Aborted when the job is cancelled, so that the handler can stop early. The lease remains valid, and any outcome except
   * an acknowledgement cancels the job. A receiver notices a cancellation when it extends the lease.
   */
  get cancelSignal(): AbortSignal {
    return this.#lease.cancelSignal();
  }

  /** @internal */
  get lease(): Lease {
    if (this.#lease instanceof Lease) return this.#lease;
    throw invalid(`job ${this.address} has no lease: pass a job from a worker or a receiver`);
  }
}

/** Fails this attempt. The job is redelivered after `delayMs` (at most 7 days), or else after the group's backoff. */
export class Retry extends Error {
  override readonly name = "Retry";
  readonly delayMs: number | undefined;

  constructor(reason = "", options: { delayMs?: number | undefined } = {}) {
    check.that("reason", reason, typeof reason === "string", 'a string, as in new Retry("busy", { delayMs })');
    check.options(options, "delayMs");
    check.range("delayMs", options.delayMs, 0, 7 * check.DAY_MS);
    super(reason);
    this.delayMs = options.delayMs;
  }
}

/** Dead-letters the job immediately. The message is stored with the dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";
}

interface ReleaseOptions {
  delayMs?: number | undefined;
  cause?: unknown;
}

/** Returns the job to the queue without counting an attempt. `new Release({ delayMs })` snoozes it, for at most 7 days. */
export class Release extends Error {
  override readonly name = "Release";
  readonly delayMs: number | undefined;

  constructor(options?: ReleaseOptions);
  constructor(message?: string, options?: ReleaseOptions);
  constructor(first?: string | ReleaseOptions, second: ReleaseOptions = {}) {
    const [message, options] = (check.isPlainObject(first) ? ["", first] : [first, second]) as [string, ReleaseOptions];
    check.options(options, "delayMs cause");
    check.range("delayMs", options.delayMs, 0, 7 * check.DAY_MS);
    super(message, options);
    this.delayMs = options.delayMs;
  }
}

/** @internal */
export function isOutcome(value: unknown): value is Retry | Reject | Release {
  return value instanceof Retry || value instanceof Reject || value instanceof Release;
}

/** @internal */
export function settlementOf(outcome: Retry | Reject | Release): Settlement {
  if (outcome instanceof Retry) return { outcome: "retry", reason: outcome.message, delayMs: outcome.delayMs };
  if (outcome instanceof Reject) return { outcome: "reject", reason: outcome.message };
  return { outcome: "release", delayMs: outcome.delayMs };
}

/** The reason of `job.cancelSignal`. It has the name by which applications recognize an aborted operation. */
class JobCancelled extends Error {
  override readonly name = "AbortError";
}

/** @internal Whether a handler has only stopped for the signal. Node's functions wrap the signal's reason. */
export function isCancellation(thrown: unknown): boolean {
  return thrown instanceof JobCancelled || (thrown instanceof Error && thrown.cause instanceof JobCancelled);
}

/** @internal The signals of a job. They are created on first use, because most handlers never read them. */
export class Lease {
  /** Returns the reason of `signal` if the loss has another cause than an expiry. */
  explain: (() => Error | undefined) | undefined;
  readonly #controllers: Partial<Record<"lost" | "cancelled", AbortController>> = {};
  #watching: AbortController | undefined;
  #hasEnded = false;

  /** `watched` has this lease while its signals wait for a change. */
  constructor(
    readonly handle: Handle,
    private readonly position: TopicPartitionOffset,
    private readonly watched?: Set<Lease>,
  ) {}

  isLost(): boolean {
    return this.#controllers.lost?.signal.aborted === true || this.handle.isLost();
  }

  signal(): AbortSignal {
    return this.#signal("lost", this.handle.isLost());
  }

  cancelSignal(): AbortSignal {
    return this.#signal("cancelled", this.handle.isCancelled());
  }

  lose(reason: Error): void {
    (this.#controllers.lost ??= new AbortController()).abort(reason);
    this.watched?.delete(this);
  }

  /** From now on, the signals change only when they are read. */
  end(): void {
    this.#hasEnded = true;
    this.#watching?.abort(this);
    this.watched?.delete(this);
  }

  /** `isRaised` serves code that blocks the event loop. */
  #signal(kind: "lost" | "cancelled", isRaised: boolean): AbortSignal {
    const isNew = !this.#controllers[kind];
    const { signal } = (this.#controllers[kind] ??= new AbortController());
    if (isRaised && !signal.aborted) {
      this.#raise(kind);
    } else if (isNew && !this.#hasEnded) {
      this.watched?.add(this);
      call(this.handle, kind, { signal: (this.#watching ??= new AbortController()).signal }, true).then(
        () => this.#raise(kind),
        () => undefined,
      );
    }
    return signal;
  }

  #raise(kind: "lost" | "cancelled"): void {
    if (kind === "cancelled") {
      this.#controllers.cancelled?.abort(new JobCancelled("the job was cancelled"));
    } else {
      this.lose(this.explain?.() ?? createError("LEASE_EXPIRED", `the lease of ${addressOf(this.position)} was lost`));
      this.end();
    }
  }
}
