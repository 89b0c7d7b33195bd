// The promise of a sent record, which the application may ignore.

import { FlotillaError } from "../errors.js";
import { withJson } from "../json.js";
import type { Receipt } from "../records.js";

export type Outcome = Receipt | FlotillaError;

let clock = 0;

/** A logical clock that orders failures, their observation and the polls of consumers. */
export function tick(): number {
  return ++clock;
}

/** Never causes an unhandled rejection. If `isObserved` stays false, the client reports the failure instead. */
export class Delivery extends Promise<Receipt> {
  static override readonly [Symbol.species] = Promise;
  isObserved = false;
  isSettled = false;
  error: FlotillaError | undefined;
  failedAt = 0;
  /** When the application received the failure: from this promise, or from a call that has reported it. */
  seenAt = Infinity;
  readonly settle: (outcome: Outcome) => void;
  #isReported = false;

  constructor(readonly topic: string) {
    let resolve: (receipt: Receipt) => void;
    let reject: (error: FlotillaError) => void;
    super((...resolvers) => ([resolve, reject] = resolvers));
    this.settle = (outcome) => {
      this.isSettled = true;
      if (outcome instanceof FlotillaError) {
        this.error = outcome;
        this.failedAt = tick();
        if (this.#isReported) this.seenAt = this.failedAt;
        void this.settled();
        reject(outcome);
      } else {
        resolve(withJson(outcome));
      }
    };
  }

  /** Whether the application would not learn of a failure. */
  get isIgnored(): boolean {
    return !this.#isReported;
  }

  /** Notes that the application receives the failure, if there is one. */
  markReported(): void {
    if (this.error && !this.#isReported) this.seenAt = tick();
    this.#isReported = true;
  }

  /** Waits for the outcome without observing it. */
  settled(): Promise<unknown> {
    return super.then(undefined, () => undefined);
  }

  /** `await`, `catch` and `Promise.all` also call this. */
  override then<A = Receipt, B = never>(
    onStored?: ((receipt: Receipt) => A | PromiseLike<A>) | null,
    onFailed?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isObserved = true;
    this.markReported();
    return super.then(onStored, onFailed);
  }
}
