// The promise of a sent record, which the application may ignore.

import { FlotillaError } from "../errors.js";
import type { Receipt } from "../records.js";

export type Outcome = Receipt | FlotillaError;

/** Never causes an unhandled rejection. If `isObserved` stays false, the producer reports the failure instead. */
export class Delivery extends Promise<Receipt> {
  static override readonly [Symbol.species] = Promise;
  isObserved = false;
  readonly settle: (outcome: Outcome) => void;

  constructor() {
    let resolve: (receipt: Receipt) => void;
    let reject: (error: FlotillaError) => void;
    super((...resolvers) => ([resolve, reject] = resolvers));
    this.settle = (outcome) => {
      if (outcome instanceof FlotillaError) {
        super.then(undefined, () => undefined);
        reject(outcome);
      } else {
        resolve(outcome);
      }
    };
  }

  /** `await`, `catch` and `Promise.all` also call this. */
  override then<A = Receipt, B = never>(
    onStored?: ((receipt: Receipt) => A | PromiseLike<A>) | null,
    onFailed?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isObserved = true;
    return super.then(onStored, onFailed);
  }
}
