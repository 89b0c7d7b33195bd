// What a handler receives, and the exceptions with which it selects an outcome.

import * as check from "../check.js";
import { invalid } from "../errors.js";
import { type Delivery, SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import { ConsumedRecord } from "../records.js";
import type { Claim, Settlement } from "./settlement.js";

/** @internal */
export const checkDelay = check.milliseconds(0, 7 * check.DAY_MS);

/** @internal What a job needs from the worker or receiver that holds its lease. */
export interface JobLease {
  readonly controller: { readonly signal: AbortSignal };
  isLost(): boolean;
  cancelSignal(): AbortSignal;
  claim?(): Claim;
}

/** A record that is leased to a worker or a receiver. */
export class Job extends ConsumedRecord {
  /** The number of failed attempts plus one. */
  readonly attempt: number;
  readonly #lease: JobLease;

  /** @internal */
  constructor(delivery: Delivery, group: string, lease: JobLease) {
    super(delivery, group);
    this.attempt = delivery.deliveryCount;
    this.#lease = lease;
  }

  /** Whether another worker may have received the record. Unlike `signal`, this also works in synchronous code. */
  get leaseLost(): boolean {
    return this.#lease.isLost();
  }

  /** Aborted when the lease is lost, when the handler times out, or when a stopping worker no longer waits for the handler. */
  get signal(): AbortSignal {
    return this.#lease.controller.signal;
  }

  /**
   * Aborted when the job is cancelled, so that the handler can stop early. The lease remains valid, and any outcome except
   * an acknowledgement cancels the job. A receiver notices a cancellation only in `extend`.
   */
  get cancelSignal(): AbortSignal {
    return this.#lease.cancelSignal();
  }

  /** @internal */
  claim(): Claim {
    if (!this.#lease.claim) throw invalid(`job ${this.address} has no lease: pass a job from a worker or a receiver`);
    return this.#lease.claim();
  }
}

/** Fails this attempt. The job is redelivered after `delayMs` (at most 7 days), or else after the group's backoff. */
export class Retry extends Error {
  override readonly name = "Retry";
  readonly delayMs: number | undefined;

  constructor(reason = "", options: { delayMs?: number | undefined } = {}) {
    check.rule('a string, as in new Retry("busy", { delayMs })', (value) => typeof value === "string")(
      "reason",
      reason,
    );
    check.options(options, { delayMs: checkDelay });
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
    check.options(options, { delayMs: checkDelay, cause: () => undefined });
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
  const { REJECT, RELEASE, RETRY } = SettleRequest_Outcome;
  if (outcome instanceof Retry) return { outcome: RETRY, reason: outcome.message, delayMs: outcome.delayMs };
  if (outcome instanceof Reject) return { outcome: REJECT, reason: outcome.message };
  return { outcome: RELEASE, delayMs: outcome.delayMs };
}

/** @internal */
export function alreadySettled(job: Job): Error {
  return invalid(`job ${job.address} is already settled: settle each job once`);
}
