// Closing waits for the application's callbacks, so a callback that calls `close` must not wait for all of it.

import { setImmediate } from "node:timers/promises";
import { describe } from "./errors.js";
import { Condition } from "./waiting.js";

let instances = 0;

/**
 * Invokes callbacks, and recognizes the calls for which one of them is waiting. It finds them in V8's asynchronous stack
 * trace, because before Node.js 24, an `AsyncLocalStorage` slows down every promise of the process.
 */
export class Callbacks {
  running = 0;
  protected readonly changed = new Condition();
  readonly #marker = `flotillaCallback${++instances}$`;

  readonly invoke = Object.defineProperty(
    async <T>(callback: () => T | PromiseLike<T>): Promise<T> => {
      this.running++;
      try {
        return await callback();
      } finally {
        this.running--;
        this.changed.notify();
      }
    },
    "name",
    { value: this.#marker },
  );

  async isAwaitingCaller(): Promise<boolean> {
    if (this.running === 0) return false;
    // The callers must have started to wait.
    await setImmediate();
    const { stackTraceLimit } = Error;
    Reflect.set(Error, "stackTraceLimit", Infinity);
    const { stack } = new Error();
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
    return String(stack).includes(this.#marker);
  }
}

/** Tracks the running callbacks of a client or consumer, and closes it once. */
export class Closer extends Callbacks {
  /** The callbacks that wait in `close` for the others. They continue together. */
  #round = { callers: 0 };
  #closed: Promise<void> | undefined;
  #hasEnded = false;
  #failure: { error: unknown } | undefined;

  constructor(private readonly warn: (message: string) => void) {
    super();
  }

  /**
   * Starts `close` on the first call, and waits for it. Its failure is thrown once. In a callback, this waits only for
   * the other callbacks and for `flush`.
   */
  async close(close: () => Promise<void>, flush?: () => Promise<void>): Promise<void> {
    const isFirst = !this.#closed;
    this.#closed ??= close()
      .catch((error: unknown) => void (this.#failure = { error }))
      .then(() => {
        this.#hasEnded = true;
        this.changed.notify();
      });
    if (await this.isAwaitingCaller()) {
      const warn = () => this.#failure && this.warn(`closing has failed: ${describe(this.#failure.error)}`);
      if (isFirst) void this.#closed.then(warn);
      const round = this.#round;
      round.callers++;
      await this.changed.until(() => this.#hasEnded || round !== this.#round || round.callers >= this.running);
      if (round === this.#round) this.#round = { callers: 0 };
      this.changed.notify();
      return await flush?.();
    }
    await this.#closed;
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure) throw failure.error;
  }
}
