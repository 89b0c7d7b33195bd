// Timers, backoff and notifications that an AbortSignal can interrupt.

import { setMaxListeners } from "node:events";

/** How long buffered records are processed before the event loop gets a turn. */
export const TIME_SLICE_MS = 10;

/** Monotonic time in milliseconds, with the same origin in all threads. */
export function now(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}

/** Returns a controller whose signal may have any number of listeners. */
export function sharedController(): AbortController {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  return controller;
}

/** Calls `listener` when `signal` is aborted, or now if it already is. Returns a function that unsubscribes. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  else signal?.addEventListener("abort", listener, { once: true });
  return () => signal?.removeEventListener("abort", listener);
}

/** A condition variable. */
export class Condition {
  readonly #waiters = new Set<() => void>();

  notify(): void {
    for (const wake of this.#waiters) wake();
  }

  /** Resolves at the next notification, after `timeoutMs`, or when `signal` is aborted. Never rejects. */
  wait(timeoutMs = Infinity, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        unsubscribe();
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = timeoutMs === Infinity ? undefined : setTimeout(wake, Math.max(0, Math.ceil(timeoutMs)));
      const unsubscribe = onAbort(signal, wake);
      this.#waiters.add(wake);
    });
  }

  /** Waits until `isMet` returns true, and returns false if the timeout or the signal comes first. */
  async until(isMet: () => boolean, timeoutMs = Infinity, signal?: AbortSignal): Promise<boolean> {
    const deadline = now() + timeoutMs;
    while (!isMet()) {
      if (signal?.aborted || now() >= deadline) return false;
      await this.wait(deadline - now(), signal);
    }
    return true;
  }
}

/** Resolves after `ms`, or as soon as `signal` is aborted. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Condition().wait(ms, signal);
}

/** `Promise.withResolvers`, which Node 20 does not have. */
export function deferred<T = void>() {
  let resolve!: (value: T) => void;
  let reject!: (error: unknown) => void;
  const promise = new Promise<T>((...resolvers) => ([resolve, reject] = resolvers));
  return { promise, resolve, reject };
}
