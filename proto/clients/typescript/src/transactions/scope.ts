// The state of one transaction, which its records, offsets and settlements share.

import type { FlotillaError } from "../errors.js";
import type { Claim } from "../queue/settlement.js";
import { sharedController } from "../waiting.js";

/** Each transaction has its own epoch, so a late request never affects the next one. */
export interface Identity {
  readonly transactionalId: string;
  readonly producerId: bigint;
  readonly producerEpoch: bigint;
}

export class Scope {
  /** Whether the cluster may know of the transaction. */
  isTouched = false;
  /** The first reason why the transaction cannot commit. */
  failure: FlotillaError | undefined;
  /** The settlements that the cluster has accepted. */
  readonly claims: Claim[] = [];
  readonly #failing = sharedController();

  constructor(readonly identity: Identity) {}

  /** Aborted with `failure`. */
  get signal(): AbortSignal {
    return this.#failing.signal;
  }

  /** Precedes each request. Throws if the transaction has failed. */
  touch(): void {
    this.signal.throwIfAborted();
    this.isTouched = true;
  }

  fail(error: FlotillaError): void {
    this.failure ??= error;
    this.#failing.abort(error);
  }

  /** Reports the outcome to the owners of the settled jobs. */
  finish(error: FlotillaError | null): void {
    for (const claim of this.claims.splice(0)) claim.finish(error);
  }
}
