// Runs the transactions of one transactional ID, one at a time.

import { AsyncLocalStorage } from "node:async_hooks";
import * as check from "../check.js";
import { Consumer } from "../consume/consumer.js";
import type { TransactionalOffsets } from "../consume/transactional.js";
import { closed, createError, describe, invalid } from "../errors.js";
import type { CallOptions, ProducerOptions, TransactionalProducerOptions, TransactionOptions } from "../options.js";
import { Producer, PRODUCER_RULES } from "../produce/producer.js";
import { CLOSE_TIMEOUT_MS, type Session } from "../session.js";
import { Condition, deferred, onAbort, sharedController } from "../waiting.js";
import { aborted, Coordinator } from "./coordinator.js";
import { Scope } from "./scope.js";
import { Transaction } from "./transaction.js";

const RULES: check.Rules<TransactionalProducerOptions> = {
  ...PRODUCER_RULES,
  transactionTimeoutMs: check.milliseconds(100, check.DAY_MS),
};
const BEGIN_RULES = {
  consumer: check.rule("a consumer from client.consumer", (value) => value instanceof Consumer),
};

/** The transaction whose callback has led to the current code. */
const enclosing = new AsyncLocalStorage<Transaction>();

/** Writes transactions. A newer producer with the same ID fences it, and its calls then reject with `FencedError`. */
export class TransactionalProducer {
  readonly transactionalId: string;
  readonly #session: Session;
  readonly #options: ProducerOptions;
  readonly #timeoutMs: number;
  readonly #coordinator: Coordinator;
  readonly #disconnecting = sharedController();
  /** The calls of `transaction` that are running or waiting, in order. */
  readonly #turns = new Set<symbol>();
  readonly #turnEnded = new Condition();
  #isBeginning = false;
  #current: Transaction | undefined;
  #producer: Producer | undefined;
  #closed: Promise<void> | undefined;

  private constructor(session: Session, transactionalId: string, options: TransactionalProducerOptions) {
    const { transactionTimeoutMs = 60_000, deliveryTimeoutMs = Infinity, ...rest } = options;
    this.transactionalId = transactionalId;
    this.#session = session;
    this.#options = { ...rest, deliveryTimeoutMs: Math.min(deliveryTimeoutMs, transactionTimeoutMs) };
    this.#timeoutMs = transactionTimeoutMs;
    this.#coordinator = new Coordinator(
      session.transport,
      transactionalId,
      transactionTimeoutMs,
      this.#disconnecting.signal,
    );
  }

  /** @internal */
  static async open(
    session: Session,
    id: string,
    options: TransactionalProducerOptions,
  ): Promise<TransactionalProducer> {
    check.group("transactionalId", id);
    check.options(options, RULES);
    const producer = new TransactionalProducer(session, id, options);
    await producer.#coordinator.initialize(false);
    session.producers.add(producer);
    return producer;
  }

  /**
   * Runs `callback` in a transaction, which commits when it returns and aborts when it throws. Concurrent calls run one
   * after the other. After the transaction timeout or `signal`, the transaction aborts without waiting for the callback.
   */
  async transaction<T>(
    callback: (transaction: Transaction) => T | PromiseLike<T>,
    options: TransactionOptions & CallOptions = {},
  ): Promise<T> {
    check.callback("callback", callback);
    check.options(options, { ...BEGIN_RULES, signal: check.signal });
    const outer = enclosing.getStore();
    if (outer && outer === this.#current && !outer.hasEnded) {
      throw invalid("transactions cannot be nested: use the one that the callback has received");
    }
    const { consumer, signal } = options;
    const input = this.#inputOf(consumer);
    const turn = Symbol();
    this.#turns.add(turn);
    try {
      await this.#turnEnded.until(() => this.#turns.values().next().value === turn, Infinity, signal);
      return await this.#run(await this.#begin(input, signal), callback, signal);
    } finally {
      this.#turns.delete(turn);
      this.#turnEnded.notify();
    }
  }

  /** Starts a transaction that you commit or abort. It first completes a commit or abort that had no response. */
  async begin(options: TransactionOptions = {}): Promise<Transaction> {
    check.options(options, BEGIN_RULES);
    return this.#begin(this.#inputOf(options.consumer), undefined);
  }

  /** Returns how the last transaction has ended. It repeats a commit that had no response, which applies at most once. */
  async outcome(): Promise<"committed" | "aborted"> {
    this.#checkIdle();
    await this.#coordinator.resolve();
    return this.#coordinator.outcome;
  }

  /** Aborts an open transaction, or waits for its commit if that has started. */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, { signal: check.signal });
    await (this.#closed ??= this.#close(options.signal));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #inputOf(consumer: Consumer | undefined): TransactionalOffsets | undefined {
    if (!consumer) return undefined;
    const input = consumer.transactionalOffsets;
    if (!input) throw invalid("the consumer is not transactional: create it with transactional: true");
    if (input.clusterId !== this.#session.transport.settings.clusterId) {
      throw invalid("the consumer is in another cluster: commit its offsets after the transaction");
    }
    return input;
  }

  #checkIdle(): void {
    if (this.#isBeginning || this.#current?.hasEnded === false) {
      throw invalid(`the producer ${this.transactionalId} has an open transaction: await its commit or abort first`);
    }
  }

  #checkUsable(signal: AbortSignal | undefined): void {
    signal?.throwIfAborted();
    if (this.#closed) throw closed("producer");
  }

  async #begin(input: TransactionalOffsets | undefined, signal: AbortSignal | undefined): Promise<Transaction> {
    try {
      this.#checkUsable(signal);
      this.#checkIdle();
      this.#isBeginning = true;
      await this.#coordinator.resolve().finally(() => (this.#isBeginning = false));
      this.#checkUsable(signal);
    } catch (error) {
      // The next transaction would otherwise commit the records that were meant for this one.
      input?.rewind();
      throw error;
    }
    const scope = new Scope(this.#coordinator.identity);
    this.#producer = new Producer(this.#session, this.#options, scope, this.#producer);
    return (this.#current = new Transaction(this.#coordinator, scope, this.#producer, input));
  }

  async #run<T>(
    transaction: Transaction,
    callback: (transaction: Transaction) => T | PromiseLike<T>,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    const { promise: interrupted, reject } = deferred<never>();
    interrupted.catch(() => undefined);
    const timer = setTimeout(() => {
      const message = `its callback did not return within the transactionTimeoutMs of ${this.#timeoutMs}`;
      reject(aborted(createError("TRANSACTION_TIMED_OUT", message)));
    }, this.#timeoutMs);
    const sources = [signal, this.#disconnecting.signal];
    const subscriptions = sources.map((source) => onAbort(source, () => reject(source?.reason)));
    try {
      return await transaction.run(() => enclosing.run(transaction, callback, transaction), interrupted);
    } finally {
      clearTimeout(timer);
      for (const unsubscribe of subscriptions) unsubscribe();
    }
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    const disconnect = () => this.#disconnecting.abort(closed("producer"));
    const timer = setTimeout(disconnect, CLOSE_TIMEOUT_MS);
    const unsubscribe = onAbort(signal, disconnect);
    const stopWaiting = onAbort(this.#disconnecting.signal, () => this.#current?.interrupt(closed("producer")));
    try {
      await this.#current?.abortWith(closed("producer"));
      if (!this.#coordinator.fatal) await this.#coordinator.resolve();
    } catch (error) {
      this.#session.warn(
        `the last transaction of ${this.transactionalId} may stay open until it times out: ${describe(error)}`,
      );
    } finally {
      clearTimeout(timer);
      unsubscribe();
      stopWaiting();
      disconnect();
      this.#session.producers.delete(this);
    }
  }
}
