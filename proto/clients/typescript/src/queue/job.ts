// What a handler receives, and the exceptions with which it selects an outcome.

import * as check from "../check.js";
import type { Delivery } from "../generated/flotilla/v1/queue_pb.js";
import { ConsumedRecord } from "../records.js";
import type { LeaseState } from "./messages.js";

/** A record that is leased to a worker. */
export class Job extends ConsumedRecord {
  /** The number of failed attempts plus one. */
  readonly attempt: number;
  readonly #state: LeaseState;
  readonly #controller: AbortController;

  /** @internal */
  constructor(delivery: Delivery, group: string, state: LeaseState, controller: AbortController) {
    super(delivery, group);
    this.attempt = delivery.deliveryCount;
    this.#state = state;
    this.#controller = controller;
  }

  /** Whether another worker may have received the record. Unlike `signal`, this also works in synchronous code. */
  get leaseLost(): boolean {
    return this.#state.hasExpired();
  }

  /** Aborted when the lease is lost, or when a stopping worker no longer waits for the handler. */
  get signal(): AbortSignal {
    return this.#controller.signal;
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
    check.options(options, { delayMs: check.milliseconds(0, 7 * check.DAY_MS) });
    super(reason);
    this.delayMs = options.delayMs;
  }
}

/** Dead-letters the job immediately. The message is stored with the dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";
}

/** Returns the job to the queue without counting an attempt. */
export class Release extends Error {
  override readonly name = "Release";
}
