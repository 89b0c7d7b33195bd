// What a handler receives, and the exceptions with which it selects an outcome.

import * as check from "./check.js";
import { invalid } from "./errors.js";
import { Lease } from "./lease.js";
import { ConsumedRecord, type Fields } from "./records.js";

/** @internal */
export type JobLease = Pick<Lease, "isLost" | "signal" | "cancelSignal">;

/** @internal The arguments with which the addon settles a job. */
export interface Settlement {
  outcome: "ack" | "retry" | "reject" | "release" | "unprocessed";
  reason?: string;
  stack?: string;
  delayMs?: number;
}

/** A record that is leased to a worker or a receiver. */
export class Job extends ConsumedRecord {
  /** The number of failed attempts plus one. */
  readonly attempt: number;
  readonly #lease: JobLease;

  /** @internal */
  constructor(fields: Fields, attempt: number, group: string, lease: JobLease) {
    super(fields, group);
    this.attempt = attempt;
    this.#lease = lease;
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
