// Closing waits for the application's callbacks, so a callback that calls `close` must not wait for all of it.

import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";
import { describe } from "./errors.js";
import type { Warn } from "./net/retry.js";
import { Condition } from "./waiting.js";

/** The invocations that have led to the current code. A handler that polls a consumer can cause a second one. */
const invocations = new AsyncLocalStorage<symbol[]>();

/** Tracks the running callbacks of a client or consumer, and closes it once. */
export class Closer {
  readonly #running = new Set<symbol>();
  /** The running callbacks that have called `close`. */
  readonly #closing = new Set<symbol>();
  readonly #changed = new Condition();
  #closed: Promise<void> | undefined;
  #hasEnded = false;
  #failure: { error: unknown } | undefined;

  constructor(private readonly warn: Warn) {}

  async invoke(callback: () => unknown): Promise<unknown> {
    const invocation = Symbol();
    this.#running.add(invocation);
    try {
      return await invocations.run([...(invocations.getStore() ?? []), invocation], callback);
    } finally {
      this.#running.delete(invocation);
      this.#closing.delete(invocation);
      this.#changed.notify();
    }
  }

  isInCallback(): boolean {
    return invocations.getStore()?.some((invocation) => this.#running.has(invocation)) ?? false;
  }

  /**
   * Starts `close` on the first call, and waits for it. Its failure is thrown once. In a callback, this waits only for
   * the other callbacks and for `flush`.
   */
  async close(close: () => Promise<void>, flush?: () => Promise<void>): Promise<void> {
    const callers = invocations.getStore()?.filter((invocation) => this.#running.has(invocation)) ?? [];
    const isInCallback = () => callers.some((caller) => this.#running.has(caller));
    // A client that a consumer's callback closes must still wait for all of that consumer's `close`.
    const outer = callers.length > 0 ? [] : (invocations.getStore() ?? []);
    this.#closed ??= invocations
      .run(outer, close)
      .catch((error: unknown) => {
        this.#failure = { error };
        if (callers.length > 0) this.warn(`closing has failed: ${describe(error)}`);
      })
      .then(() => {
        this.#hasEnded = true;
        this.#changed.notify();
      });
    if (isInCallback()) {
      for (const caller of callers) this.#closing.add(caller);
      this.#changed.notify();
      // Lets a callback return if it does not await the result.
      await setImmediate();
      await this.#changed.until(() => this.#hasEnded || this.#closing.size === this.#running.size);
      if (isInCallback()) await flush?.();
      if (isInCallback()) return;
    }
    await this.#closed;
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure) throw failure.error;
  }
}
