// One transaction, from its start to its commit or abort.

import { call, callNow } from "./calls.js";
import * as check from "./check.js";
import { offsetPairs } from "./consumer.js";
import { ClosedError, FlotillaError, TransactionAbortedError } from "./error-classes.js";
import { amend, createError, describe, invalid } from "./errors.js";
import { isOutcome, Job, type Reject, type Release, type Retry, type Settlement, settlementOf } from "./job.js";
import type { Handle } from "./native.js";
import type * as api from "./index.js";
import type { Data, Receipt } from "./index.js";
import { Outbox } from "./outbox.js";
import { ReceivedJob } from "./receiver.js";
import type { Session } from "./session.js";

const FATAL_REASON = "PRODUCER_FENCED";

/**
 * Records, consumer offsets and job settlements that take effect together. If one of them fails, the transaction can
 * only abort, even if you catch that error.
 */
export class Transaction {
  /** @internal */
  hasEnded = false;
  readonly #session: Session;
  readonly #handle: Handle;
  readonly #outbox: Outbox;
  readonly #settling: Promise<unknown>[] = [];
  readonly #received: ReceivedJob[] = [];
  /** The first reason why it cannot commit. */
  #failure: FlotillaError | undefined;
  /** The result of the first call of `commit` or `abort`. */
  #ending: Promise<void> | undefined;
  #isCommitting = false;

  /** @internal */
  constructor(session: Session, handle: Handle, options: api.ProducerOptions) {
    this.#session = session;
    this.#handle = handle;
    this.#outbox = new Outbox(session, handle, options, (error) => (this.#failure ??= error));
  }

  /** Like `Producer.send`. You need not await the result, because the commit does. */
  send(topic: string, value: Data | null, options?: api.SendOptions): Promise<Receipt> {
    return this.#add(() => this.#outbox.send(topic, value, options));
  }

  /** Like `Producer.sendBatch`. */
  sendBatch(
    topic: string,
    records: readonly (api.NewRecord | Data)[],
    options: api.SendBatchOptions,
  ): Promise<Receipt> {
    return this.#add(() => this.#outbox.sendBatch(topic, records, options));
  }

  /** Waits for buffer space, like `Producer.ready`. */
  ready(options?: api.ReadyOptions): Promise<void> {
    return this.#outbox.ready(options);
  }

  /** Commits these offsets of the next records to read, instead of all records that the consumer has returned. */
  setOffsets(offsets: readonly api.TopicPartitionOffset[]): void {
    this.#add(() => callNow(this.#handle, "set_offsets", { offsets: offsetPairs(offsets) }));
  }

  /**
   * Acknowledges jobs of a receiver or a running handler when the transaction commits. Once this resolves, their leases
   * no longer expire. An abort counts as a failed attempt. The handler's result no longer settles its job.
   */
  ack(jobs: Job | readonly Job[]): Promise<void> {
    return this.#settle(jobs, () => ({ outcome: "ack" }));
  }

  /** Like {@link ack}, with another outcome, such as `new Reject("no such order")`. */
  settle(jobs: Job | readonly Job[], outcome: Retry | Reject | Release): Promise<void> {
    return this.#settle(jobs, () => {
      check.that("outcome", outcome, isOutcome(outcome), "new Retry(reason), new Reject(reason) or new Release()");
      return settlementOf(outcome);
    });
  }

  /**
   * Waits for the records and settlements, adds the consumer's offsets, and commits. After a `TransactionAbortedError`,
   * you can repeat the work in a new transaction. After an error with `outcomeUnknown`, call the producer's `outcome`.
   */
  async commit(): Promise<void> {
    if (!this.#ending) {
      this.#isCommitting = true;
      this.#ending = this.#end();
    }
    if (!this.#isCommitting) throw aborted(this.#failure);
    await this.#ending;
  }

  /** Discards the records and settlements, and rewinds the consumer. Has no effect after `commit`. */
  async abort(): Promise<void> {
    await this.abortWith(createError("TRANSACTION_ABORTABLE", "abort() was called"));
  }

  /** Aborts unless the transaction has ended. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.abort();
  }

  /** @internal */
  async abortWith(cause: FlotillaError): Promise<void> {
    if (this.#ending) return this.#ending.catch(() => undefined);
    this.#failure ??= cause;
    await (this.#ending = this.#end());
  }

  /** @internal Commits once `result` resolves, unless the callback has ended the transaction itself. Otherwise aborts. */
  async conclude<T>(result: Promise<T>): Promise<T> {
    try {
      await result;
    } catch (error) {
      const failure = this.#failure;
      await this.abortWith(createError("TRANSACTION_ABORTABLE", describe(error))).catch((cause: unknown) =>
        this.#session.warn(`cannot abort a transaction: ${describe(cause)}`),
      );
      // Each record of a failed batch has its own error.
      const isFromTransaction =
        error instanceof FlotillaError && !(error instanceof ClosedError) && error.reason === failure?.reason;
      throw isFromTransaction ? aborted(failure) : error;
    }
    await (this.#ending ?? this.commit());
    return result;
  }

  #add<T>(action: () => T): T {
    if (this.#failure) throw aborted(this.#failure);
    if (this.#ending) throw invalid("commit() was already called: begin a new transaction");
    try {
      return action();
    } catch (error) {
      this.#failure = amend(error);
      throw error;
    }
  }

  #settle(given: Job | readonly Job[], outcome: () => Settlement): Promise<void> {
    const start = () => {
      const jobs = [given].flat();
      const isValid = jobs.every((job) => job instanceof Job);
      check.that("jobs", given, isValid, "a job or an array of jobs");
      for (const job of jobs) if (job instanceof ReceivedJob) this.#received.push(job);
      return call(this.#handle, "settle", { ...outcome(), jobs: jobs.map(({ lease }) => lease.handle) });
    };
    const settle = async () => {
      // The abort of a transaction that has already failed still returns the jobs to their queues.
      const adding = this.#failure && !this.#ending ? start() : this.#add(start);
      const added = adding.catch((error: unknown) => (this.#failure ??= amend(error)));
      this.#settling.push(added);
      await added;
      if (this.#failure) throw aborted(this.#failure);
    };
    const settled = settle();
    // The commit reports the failure if the application ignores this promise.
    if (!this.#isCommitting) settled.catch(() => undefined);
    return settled;
  }

  async #end(): Promise<void> {
    try {
      await Promise.all([this.#outbox.batched(), ...this.#settling]);
      if (!this.#isCommitting) return await call(this.#handle, "abort").then(() => undefined);
      if (!this.#failure) {
        await call(this.#handle, "commit").catch((error: unknown) => {
          const failure = error as FlotillaError;
          throw failure.outcomeUnknown ? failure : aborted((this.#failure ??= failure));
        });
        return;
      }
      // The next transaction repeats an abort that has not succeeded.
      const refusal = await call<null>(this.#handle, "abort").catch((error: unknown) => error as FlotillaError);
      throw refusal?.reason === FATAL_REASON ? refusal : aborted(this.#failure);
    } finally {
      this.hasEnded = true;
      for (const { lease } of this.#received) {
        if (this.#failure) lease.lose(aborted(this.#failure));
        lease.end();
      }
    }
  }
}

/** @internal */
export function aborted(cause = createError("TRANSACTION_ABORTABLE", "abort() was called")): FlotillaError {
  if (cause.reason === FATAL_REASON) return cause;
  const details = { reason: cause.reason, metadata: cause.metadata, action: "ABORT_TRANSACTION" };
  return Object.assign(new TransactionAbortedError(`the transaction is aborted: ${cause.message}`, details), { cause });
}
