// Timers, backoff and notifications that an AbortSignal can interrupt.

import { performance } from "node:perf_hooks";
import { setImmediate } from "node:timers/promises";

/** How long buffered records are processed before the event loop gets a turn. */
const TIME_SLICE_MS = 10;

/** Monotonic time in milliseconds. */
export function now(): number {
  return performance.now();
}

/** A loop over buffered records or jobs runs only microtasks, which would starve timers, I/O and signals. */
export class TimeSlice {
  #start = now();

  get hasEnded(): boolean {
    return now() > this.#start + TIME_SLICE_MS;
  }

  async renew(): Promise<void> {
    await setImmediate();
    this.#start = now();
  }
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
