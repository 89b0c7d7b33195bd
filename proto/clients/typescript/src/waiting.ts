// Waiting for timers, notifications, signals and the application's callbacks.

import { performance } from "node:perf_hooks";
import { setImmediate } from "node:timers/promises";
import { describe } from "./errors.js";

/** How long buffered records are processed before the event loop gets a turn. */
const TIME_SLICE_MS = 10;
const SIGNALS = ["SIGTERM", "SIGINT"];
/** Supervisors such as npm and timeout(1) signal both a process and its group. */
const DEBOUNCE_MS = 200;

const listeners = new Set<() => void>();
let signalledAt = -Infinity;
let instances = 0;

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

/** `Promise.withResolvers`, which Node 20 does not have. */
export function deferred<T = void>() {
  let resolve!: (value: T) => void;
  let reject!: (error: unknown) => void;
  const promise = new Promise<T>((...resolvers) => ([resolve, reject] = resolvers));
  return { promise, resolve, reject };
}

/** Subscribes to SIGTERM and SIGINT. Once all have called the returned function, these terminate the process again. */
export function onTermination(listener: () => void): () => void {
  if (listeners.size === 0) for (const signal of SIGNALS) process.on(signal, dispatch);
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) for (const signal of SIGNALS) process.off(signal, dispatch);
  };
}

function dispatch(): void {
  if (now() < signalledAt + DEBOUNCE_MS) return;
  signalledAt = now();
  for (const listener of listeners) listener();
}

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

/** Tracks the running callbacks of a client or consumer, and closes it once. Closing waits for those callbacks. */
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
