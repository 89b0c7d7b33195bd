// One call of a worker's handler, within its timeout.

import type { WorkerOptions } from "../options.js";
import { HandlerSends } from "../produce/outcomes.js";
import type { Session } from "../session.js";
import { deferred, now } from "../waiting.js";
import { isOutcome, type Job } from "./job.js";

/** The reason of `job.signal` after a timeout. It has the name of the error of `AbortSignal.timeout`. */
export class HandlerTimeout extends Error {
  override readonly name = "TimeoutError";

  constructor(readonly timeoutMs: number) {
    super(`the handler timed out after ${timeoutMs} ms`);
  }
}

/** Resolves when the handler has returned and its records are stored. After a timeout, it continues unobserved. */
export function callHandler(session: Session, job: Job, options: WorkerOptions): Promise<void> {
  const { handlerTimeoutMs } = options;
  return job.withSpan(async () => {
    const limit = handlerTimeoutMs === undefined ? undefined : new TimeLimit(handlerTimeoutMs);
    const sends = new HandlerSends();
    try {
      const call = () => (limit ? limit.apply(() => options.handler(job)) : options.handler(job));
      const result = await sends.collect(() => session.closer.invoke(call));
      // An outcome that is returned instead of thrown must not acknowledge the job.
      if (isOutcome(result)) throw result;
      await (limit ? limit.apply(() => sends.wait()) : sends.wait());
    } finally {
      limit?.end();
    }
  });
}

class TimeLimit {
  readonly #deadline: number;
  readonly #expiry = deferred<never>();
  readonly #timer: NodeJS.Timeout;

  constructor(private readonly timeoutMs: number) {
    this.#deadline = now() + timeoutMs;
    this.#timer = setTimeout(() => this.#expiry.reject(new HandlerTimeout(timeoutMs)), Math.ceil(timeoutMs)).unref();
  }

  apply(task: () => unknown): Promise<unknown> {
    return Promise.race([task(), this.#expiry.promise]);
  }

  /** Also throws if the handler has ended late because it blocked the event loop, and thus the timer. */
  end(): void {
    clearTimeout(this.#timer);
    if (now() >= this.#deadline) throw new HandlerTimeout(this.timeoutMs);
  }
}
