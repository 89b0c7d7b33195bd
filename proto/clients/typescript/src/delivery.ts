// The promise of a sent record, which the application may ignore, and the records that each handler sends.

import { AsyncLocalStorage } from "node:async_hooks";
import { amend, closed, FlotillaError } from "./errors.js";
import { Release } from "./job.js";
import type { NativeCall } from "./native.js";
import type { Outbox } from "./outbox.js";
import { withJson } from "./records.js";
import type { Receipt } from "./results.js";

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

const IS_STORAGE_FREE = parseInt(process.versions.node) >= 24;
const PRUNE_MIN = 64;

/** Records that were not stored when they were last checked. */
class Unstored {
  deliveries: Delivery[] = [];
  #pruneAt = PRUNE_MIN;

  add(delivery: Delivery): void {
    if (this.deliveries.push(delivery) < this.#pruneAt) return;
    this.deliveries = this.deliveries.filter(isOutstanding);
    this.#pruneAt = Math.max(PRUNE_MIN, 2 * this.deliveries.length);
  }
}

const storage = new AsyncLocalStorage<HandlerSends>();
let usesStorage = IS_STORAGE_FREE;
let current: HandlerSends | undefined;
/** The number of running handlers that have started without the storage. */
let untracked = 0;
let strays = new Unstored();
let workers = 0;

/**
 * The records of one call of a handler, for which its acknowledgement waits.
 *
 * Before Node.js 24, an `AsyncLocalStorage` slows down every promise of the process, so handlers start without one. A
 * record that is sent before a handler's first `await` is that handler's. Any other is a stray, which counts for all
 * handlers that are running. Only once a handler has had to wait for a stray is the storage used, until the last worker ends.
 */
export class HandlerSends {
  readonly #isTracked = usesStorage;
  readonly #start = Delivery.last;
  #own: Unstored | undefined;
  #strays: Delivery[] = [];
  /** The handler's promises and timers can outlive it. */
  #isOpen = true;

  constructor() {
    if (!this.#isTracked) untracked++;
  }

  /** Returns a function to call when the worker has ended. */
  static addWorker(): () => void {
    workers++;
    return () => {
      if (--workers > 0 || IS_STORAGE_FREE) return;
      usesStorage = false;
      storage.disable();
    };
  }

  static add(delivery: Delivery): void {
    const owner = current ?? (usesStorage ? storage.getStore() : undefined);
    if (owner && owner.#isOpen) (owner.#own ??= new Unstored()).add(delivery);
    else if (!owner && untracked > 0) strays.add(delivery);
  }

  call(handler: () => unknown): unknown {
    if (this.#isTracked) return storage.run(this, handler);
    // eslint-disable-next-line @typescript-eslint/no-this-alias
    current = this;
    try {
      return handler();
    } finally {
      current = undefined;
    }
  }

  /** Must be called once, when the handler has ended. Returns whether there is something to wait for. */
  end(): boolean {
    this.#isOpen = false;
    if (!this.#isTracked) {
      this.#strays = strays.deliveries.filter((delivery) => delivery.number > this.#start && isOutstanding(delivery));
      usesStorage ||= this.#strays.length > 0 && workers > 0;
      if (--untracked === 0 && strays.deliveries.length > 0) strays = new Unstored();
    }
    return this.#own !== undefined || this.#strays.length > 0;
  }

  /** Waits for the records, and throws the first failure whose promise was ignored. */
  async wait(): Promise<void> {
    const own = this.#own?.deliveries ?? [];
    for (const delivery of [...own, ...this.#strays]) {
      if (!delivery.isSettled) await delivery.outbox.until(() => delivery.isSettled);
    }
    const [first] = own.filter(isOutstanding).map((delivery) => delivery.reveal());
    if (first) throw first;
    // Other code may have sent the stray, so no attempt fails. The next call of the handler has the storage.
    if (this.#strays.some(isOutstanding)) throw new Release();
  }
}

function isOutstanding({ isSettled, isObserved, failure }: Delivery): boolean {
  return !isSettled || (failure !== undefined && !isObserved);
}
