// The signals of a leased job. They are created on first use, because most handlers never read them.

import { call } from "./calls.js";
import { createError } from "./errors.js";
import type { Handle } from "./native.js";
import { addressOf, type TopicPartitionOffset } from "./records.js";

/** The reason of `job.cancelSignal`. It has the name by which applications recognize an aborted operation. */
class JobCancelled extends Error {
  override readonly name = "AbortError";
}

/** Whether a handler has only stopped for the signal. Node's functions wrap the signal's reason. */
export function isCancellation(thrown: unknown): boolean {
  return thrown instanceof JobCancelled || (thrown instanceof Error && thrown.cause instanceof JobCancelled);
}

export class Lease {
  /** Returns the reason of `signal` if the loss has another cause than an expiry. */
  explain: (() => Error | undefined) | undefined;
  readonly #controllers: Partial<Record<"lost" | "cancelled", AbortController>> = {};
  #watching: AbortController | undefined;
  #hasEnded = false;

  /** `watched` has this lease while its signals wait for a change. */
  constructor(
    readonly handle: Handle,
    private readonly position: TopicPartitionOffset,
    private readonly watched?: Set<Lease>,
  ) {}

  isLost(): boolean {
    return this.#controllers.lost?.signal.aborted === true || this.handle.isLost();
  }

  signal(): AbortSignal {
    return this.#signal("lost", this.handle.isLost());
  }

  cancelSignal(): AbortSignal {
    return this.#signal("cancelled", this.handle.isCancelled());
  }

  lose(reason: Error): void {
    (this.#controllers.lost ??= new AbortController()).abort(reason);
    this.watched?.delete(this);
  }

  /** From now on, the signals change only when they are read. */
  end(): void {
    this.#hasEnded = true;
    this.#watching?.abort(this);
    this.watched?.delete(this);
  }

  /** `isRaised` serves code that blocks the event loop. */
  #signal(kind: "lost" | "cancelled", isRaised: boolean): AbortSignal {
    const isNew = !this.#controllers[kind];
    const { signal } = (this.#controllers[kind] ??= new AbortController());
    if (isRaised && !signal.aborted) {
      this.#raise(kind);
    } else if (isNew && !this.#hasEnded) {
      this.watched?.add(this);
      call(this.handle, kind, { signal: (this.#watching ??= new AbortController()).signal }, true).then(
        () => this.#raise(kind),
        () => undefined,
      );
    }
    return signal;
  }

  #raise(kind: "lost" | "cancelled"): void {
    if (kind === "cancelled") {
      this.#controllers.cancelled?.abort(new JobCancelled("the job was cancelled"));
    } else {
      this.lose(this.explain?.() ?? createError("LEASE_EXPIRED", `the lease of ${addressOf(this.position)} was lost`));
      this.end();
    }
  }
}
