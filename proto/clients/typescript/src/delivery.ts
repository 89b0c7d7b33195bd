// The promise of a sent record, which the application may ignore.

import { amend, closed, FlotillaError } from "./errors.js";
import { withJson } from "./json.js";
import type { NativeCall } from "./native.js";
import type { Outbox } from "./outbox.js";
import type { Receipt } from "./records.js";

let resolveLast: (receipt: Receipt) => void;
let rejectLast: (error: FlotillaError) => void;

/** One executor for all deliveries saves a closure per record. */
function capture(resolve: typeof resolveLast, reject: typeof rejectLast): void {
  resolveLast = resolve;
  rejectLast = reject;
}

/**
 * It resolves or rejects only once it is observed, so an ignored one costs no receipt and causes no unhandled rejection.
 * The client reports the failure of an ignored one instead.
 */
export class Delivery extends Promise<Receipt> {
  static override readonly [Symbol.species] = Promise;
  /** The number of the last delivery. */
  static last = 0;
  readonly number = ++Delivery.last;
  isObserved = false;
  isSettled = false;
  failure: FlotillaError | NativeCall | undefined;
  readonly #resolve = resolveLast;
  readonly #reject = rejectLast;
  #partition = 0;
  #offset = 0;
  #isDuplicate = false;

  constructor(
    readonly outbox: Outbox,
    readonly topic: string,
    readonly bytes: number,
  ) {
    super(capture);
  }

  store(partition: number, offset: number, isDuplicate: boolean): void {
    this.#partition = partition;
    this.#offset = offset;
    this.#isDuplicate = isDuplicate;
    this.isSettled = true;
    if (this.isObserved) this.#publish();
  }

  fail(failure: FlotillaError | NativeCall): void {
    this.failure = failure;
    this.isSettled = true;
    if (this.isObserved) this.#publish();
  }

  /** Returns the error of a failed record. From now on, no flush or commit reports it. */
  reveal(): FlotillaError {
    this.outbox.session.refused.delete(this);
    if (this.failure instanceof FlotillaError) return this.failure;
    try {
      this.failure?.poll();
      return (this.failure = amend(closed("client"), { outcomeUnknown: true }));
    } catch (error) {
      return (this.failure = error as FlotillaError);
    }
  }

  /** `await`, `catch` and `Promise.all` also call this. */
  override then<A = Receipt, B = never>(
    onStored?: ((receipt: Receipt) => A | PromiseLike<A>) | null,
    onFailed?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const result = super.then(onStored, onFailed);
    if (this.isSettled && !this.isObserved) this.#publish();
    this.isObserved = true;
    return result;
  }

  #publish(): void {
    if (this.failure) {
      this.#reject(this.reveal());
    } else {
      const [partition, offset] = [this.#partition, BigInt(this.#offset)];
      this.#resolve(withJson({ topic: this.topic, partition, offset, duplicate: this.#isDuplicate }));
    }
  }
}
