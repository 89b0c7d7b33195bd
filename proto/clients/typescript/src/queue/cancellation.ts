// The signal with which a running job learns that it has been cancelled.

/** The reason of `job.cancelSignal`. It has the name by which applications recognize an aborted operation. */
class JobCancelled extends Error {
  override readonly name = "AbortError";
}

/** Creates its controller on first use, because most handlers never read the signal. */
export class CancelSource {
  #controller: AbortController | undefined;

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  cancel(): void {
    if (!this.signal.aborted) this.#controller?.abort(new JobCancelled("the job was cancelled"));
  }
}

/** Whether a handler has only stopped for the signal. Node's functions wrap the signal's reason. */
export function isCancellation(thrown: unknown): boolean {
  return thrown instanceof JobCancelled || (thrown instanceof Error && thrown.cause instanceof JobCancelled);
}
