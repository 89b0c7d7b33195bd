// One transaction, from its start to its commit or abort.

import * as check from "../check.js";
import type { TransactionalOffsets } from "../consume/transactional.js";
import { amend, createError, describe, type FlotillaError, invalid } from "../errors.js";
import { SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import { Transactions } from "../generated/flotilla/v1/transactions_pb.js";
import type { NewRecord, ReadyOptions, SendBatchOptions, SendOptions } from "../options.js";
import type { Producer } from "../produce/producer.js";
import { isOutcome, Job, type Reject, type Release, type Retry, settlementOf } from "../queue/job.js";
import type { Settlement } from "../queue/settlement.js";
import type { Data, Receipt, TopicPartitionOffset } from "../records.js";
import { aborted, type Coordinator } from "./coordinator.js";
import type { Scope } from "./scope.js";
import { addSettlements } from "./settlements.js";

const checkJobs = check.rule("a job or an array of jobs", (value) => [value].flat().every((job) => job instanceof Job));

/**
 * Records, consumer offsets and job settlements that take effect together. If one of them fails, the transaction can
 * only abort, even if you catch that error.
 */
export class Transaction {
  readonly #coordinator: Coordinator;
  readonly #scope: Scope;
  readonly #producer: Producer;
  readonly #input: TransactionalOffsets | undefined;
  readonly #settling = new Set<Promise<void>>();
  #offsets: TopicPartitionOffset[] | undefined;
  /** The result of the first call of `commit` or `abort`. */
  #ending: Promise<void> | undefined;
  #isCommitting = false;
  /** From the request to commit, only the coordinator can fail the transaction. */
  #isSubmitted = false;
  #hasEnded = false;

  /** @internal */
  constructor(coordinator: Coordinator, scope: Scope, producer: Producer, input: TransactionalOffsets | undefined) {
    this.#coordinator = coordinator;
    this.#scope = scope;
    this.#producer = producer;
    this.#input = input;
  }

  /** @internal */
  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Like `Producer.send`. You need not await the result, because the commit does. */
  send(topic: string, value: Data | null, options?: SendOptions): Promise<Receipt> {
    return this.#add(() => this.#producer.send(topic, value, options));
  }

  /** Like `Producer.sendBatch`. */
  sendBatch(topic: string, records: readonly (NewRecord | Data)[], options: SendBatchOptions): Promise<Receipt> {
    return this.#add(() => this.#producer.sendBatch(topic, records, options));
  }

  /** Waits for buffer space, like `Producer.ready`. */
  ready(options?: ReadyOptions): Promise<void> {
    return this.#producer.ready(options);
  }

  /** Commits these offsets of the next records to read, instead of all records that the consumer has returned. */
  setOffsets(offsets: readonly TopicPartitionOffset[]): void {
    this.#add(() => {
      check.rule("an array of { topic, partition, offset }", Array.isArray)("offsets", offsets);
      if (!this.#input) throw invalid("the transaction has no consumer: start it with the option consumer");
      this.#input.select(offsets);
      this.#offsets = offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset }));
    });
  }

  /**
   * Acknowledges jobs of a receiver or a running handler when the transaction commits. Once this resolves, their leases
   * no longer expire. An abort counts as a failed attempt. The handler's result no longer settles its job.
   */
  ack(jobs: Job | readonly Job[]): Promise<void> {
    return this.#settle(jobs, () => ({ outcome: SettleRequest_Outcome.ACK }));
  }

  /** Like {@link ack}, with another outcome, such as `new Reject("no such order")`. */
  settle(jobs: Job | readonly Job[], outcome: Retry | Reject | Release): Promise<void> {
    return this.#settle(jobs, () => {
      check.rule("new Retry(reason), new Reject(reason) or new Release()", isOutcome)("outcome", outcome);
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
      this.#ending = this.#commit().finally(() => (this.#hasEnded = true));
    }
    if (!this.#isCommitting) throw aborted(this.#scope.failure);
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
    this.#scope.fail(cause);
    await (this.#ending = this.#abort().finally(() => (this.#hasEnded = true)));
  }

  /** @internal Ends the waits of a commit that has not reached the coordinator. */
  interrupt(cause: FlotillaError): void {
    if (!this.#isSubmitted) this.#scope.fail(cause);
  }

  /** @internal Runs a callback, and then commits unless it has failed or has ended the transaction itself. */
  async run<T>(callback: (transaction: Transaction) => T | PromiseLike<T>, interrupted: Promise<never>): Promise<T> {
    let result;
    try {
      result = await Promise.race([callback(this), interrupted]);
    } catch (error) {
      const { failure } = this.#scope;
      await this.abortWith(createError("TRANSACTION_ABORTABLE", describe(error))).catch((cause: unknown) =>
        this.#warn(cause),
      );
      const isFromTransaction = failure && [error, (error as Error | undefined)?.cause].includes(failure);
      throw isFromTransaction ? (this.#coordinator.fatal ?? aborted(failure)) : error;
    }
    await (this.#ending ?? this.commit());
    return result;
  }

  #add<T>(action: () => T): T {
    if (this.#scope.failure) throw aborted(this.#scope.failure);
    if (this.#ending) throw invalid("commit() was already called: begin a new transaction");
    try {
      return action();
    } catch (error) {
      this.#scope.fail(amend(error));
      throw error;
    }
  }

  #settle(jobs: Job | readonly Job[], outcome: () => Settlement): Promise<void> {
    const settled = this.#addSettlements(jobs, outcome);
    // The commit reports the failure if the application ignores this promise.
    if (!this.#isCommitting) settled.catch(() => undefined);
    return settled;
  }

  async #addSettlements(jobs: Job | readonly Job[], outcome: () => Settlement): Promise<void> {
    const scope = this.#scope;
    const start = () => {
      checkJobs("jobs", jobs);
      return addSettlements(this.#coordinator.transport, scope, [jobs].flat(), outcome());
    };
    // A transaction that has already failed still returns the jobs to their queues.
    const adding = scope.failure ? start() : this.#add(start);
    this.#settling.add(adding);
    await adding;
    this.#settling.delete(adding);
    if (scope.failure) throw aborted(scope.failure);
  }

  async #commit(): Promise<void> {
    const [scope, coordinator] = [this.#scope, this.#coordinator];
    const onCommitted = await this.#prepare().catch((error: unknown) => scope.fail(amend(error)));
    this.#isSubmitted = true;
    try {
      await (scope.failure ? this.#abort() : coordinator.end(scope, true));
      scope.signal.throwIfAborted();
    } catch (error) {
      // If the outcome is unknown, the consumer waits for it.
      this.#input?.rewind();
      // The next transaction repeats an abort that has not succeeded.
      throw coordinator.fatal ?? (scope.failure ? aborted(scope.failure) : error);
    }
    onCommitted?.();
  }

  /** Waits until the cluster has accepted everything. Returns a function to call after the commit. */
  async #prepare(): Promise<(() => void) | undefined> {
    const { signal } = this.#scope;
    signal.throwIfAborted();
    // The consumer may return further records during the wait.
    const positions = this.#input?.select(this.#offsets);
    await Promise.all([this.#producer.flush({ signal }), ...this.#settling]);
    return positions && this.#addOffsets(positions);
  }

  async #addOffsets(positions: ReturnType<TransactionalOffsets["select"]>): Promise<(() => void) | undefined> {
    const scope = this.#scope;
    const { transport } = this.#coordinator;
    return this.#input?.add(positions, scope.signal, async (value, timeoutMs) => {
      scope.touch();
      const request = { transaction: scope.identity, item: { case: "offsets" as const, value } };
      const { addToTransaction } = Transactions.method;
      return (await transport.call(transport.preferred, addToTransaction, request, timeoutMs, scope.signal)).errors;
    });
  }

  async #abort(): Promise<void> {
    if (!this.#isCommitting) this.#input?.rewind();
    await Promise.all(this.#settling);
    await this.#coordinator.end(this.#scope, false);
  }

  #warn(error: unknown): void {
    this.#coordinator.transport.warn(`cannot abort a transaction: ${describe(error)}`);
  }
}
