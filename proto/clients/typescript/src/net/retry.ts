// Exponential backoff with a deadline.

import { amend, FlotillaError } from "../errors.js";
import { now, sleep } from "../waiting.js";

export const ATTEMPT_TIMEOUT_MS = 10_000;
const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 1000;
const WARNING_INTERVAL_MS = 15_000;

export type Warn = (message: string) => void;

export interface RetryOptions {
  timeoutMs?: number;
  attemptTimeoutMs?: number;
  signal?: AbortSignal;
  /** Default: `FlotillaError.retriable`. */
  shouldRetry?: (error: FlotillaError) => boolean;
}

export class Backoff {
  readonly #deadline: number;
  #failures = 0;
  #warnAt = Infinity;

  /** `operation` completes the phrase "cannot ..." in errors and warnings. */
  constructor(
    private readonly operation: string,
    private readonly warn: Warn,
    private readonly options: RetryOptions = {},
  ) {
    this.#deadline = now() + (options.timeoutMs ?? Infinity);
  }

  /** Repeats `attempt` until it succeeds, fails permanently or runs out of time. */
  async run<T>(attempt: (timeoutMs: number) => Promise<T>): Promise<T> {
    const { signal, shouldRetry = (error: FlotillaError) => error.retriable } = this.options;
    for (;;) {
      signal?.throwIfAborted();
      try {
        return await attempt(Math.min(this.options.attemptTimeoutMs ?? ATTEMPT_TIMEOUT_MS, this.#deadline - now()));
      } catch (error) {
        if (!(error instanceof FlotillaError && shouldRetry(error))) throw error;
        await this.#wait(error);
      }
    }
  }

  /** Reports progress within a long attempt. */
  reset(): void {
    this.#failures = 0;
  }

  async #wait(error: FlotillaError): Promise<void> {
    if (this.#failures === 0 || now() >= this.#warnAt) {
      if (this.#failures > 0) this.warn(`cannot ${this.operation}, still retrying: ${error.message}`);
      this.#warnAt = now() + WARNING_INTERVAL_MS;
    }
    const ceiling = Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** this.#failures++);
    const delay = Math.max(error.retryAfterMs, (ceiling * (1 + Math.random())) / 2);
    await sleep(Math.min(delay, this.#deadline - now()), this.options.signal);
    // An attempt without enough time would replace this error with a less specific one.
    if (now() + BACKOFF_MIN_MS >= this.#deadline) {
      throw amend(error, { message: `cannot ${this.operation} before the timeout: ${error.message}` });
    }
  }
}

/** Only an operator can add nodes or raise a limit, so waiting for that would only delay the error. */
export function isTransient(error: FlotillaError): boolean {
  return error.retriable && !["NOT_ENOUGH_REPLICAS", "QUOTA_EXCEEDED"].includes(error.reason);
}

export function hadNoEffect(error: FlotillaError): boolean {
  return isTransient(error) && !error.outcomeUnknown;
}

/** For a request that must not be repeated after an unknown outcome. */
export function atMostOnce(signal: AbortSignal | undefined): RetryOptions {
  return { signal, shouldRetry: hadNoEffect, attemptTimeoutMs: Infinity };
}
