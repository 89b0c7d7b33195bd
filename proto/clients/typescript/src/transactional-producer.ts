// Runs the transactions of one transactional ID, one at a time.

import { call, callNow } from "./calls.js";
import * as check from "./check.js";
import { Consumer } from "./consumer.js";
import { closed, createError, describe, invalid } from "./errors.js";
import type { Handle } from "./native.js";
import type { CallOptions, TransactionalProducerOptions, TransactionOptions } from "./options.js";
import { PRODUCER_OPTIONS, producerArguments } from "./outbox.js";
import { CLOSE_TIMEOUT_MS, type Session } from "./session.js";
import { aborted, Transaction } from "./transaction.js";
import { Callbacks, Condition, deferred, onAbort } from "./waiting.js";

/** Writes transactions. A newer producer with the same ID fences it, and its calls then reject with `FencedError`. */
export class TransactionalProducer {
  readonly transactionalId: string;
  readonly #session: Session;
  readonly #handle: Handle;
  readonly #options: TransactionalProducerOptions;
  /** Aborted when `close` has ended. */
  readonly #ended = new AbortController();
  /** The calls of `transaction` that are running or waiting, in order. */
  readonly #turns = new Set<symbol>();
  readonly #changed = new Condition();
  #isBeginning = false;
  #current: Transaction | undefined;
  /** That of the current transaction. */
  #callback: Callbacks | undefined;
  #closed: Promise<void> | undefined;

  private constructor(session: Session, transactionalId: string, options: TransactionalProducerOptions) {
    this.transactionalId = transactionalId;
    this.#session = session;
    this.#options = { ...options };
    this.#handle = callNow(session.handle, "transactional_producer", {
      ...producerArguments(options),
      transactionalId,
    });
  }

  /** @internal */
  static async open(
    session: Session,
    id: string,
    options: TransactionalProducerOptions,
  ): Promise<TransactionalProducer> {
    check.options(options, `${PRODUCER_OPTIONS} transactionTimeoutMs`);
    // The range of a timer is limited.
    check.range("transactionTimeoutMs", options.transactionTimeoutMs, 100, check.DAY_MS);
    const producer = new TransactionalProducer(session, id, options);
    await call(producer.#handle, "open");
    session.transactional.add(producer);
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
    check.options(options, "consumer signal");
    const { consumer, signal } = options;
    const turn = Symbol();
    this.#turns.add(turn);
    try {
      if (this.#callback && (await this.#callback.isAwaitingCaller())) {
        throw invalid("transactions cannot be nested: use the one that the callback has received");
      }
      await this.#changed.until(() => this.#turns.values().next().value === turn, Infinity, signal);
      return await this.#run(await this.#begin(consumer, signal), callback, signal);
    } finally {
      this.#turns.delete(turn);
      this.#changed.notify();
    }
  }

  /** Starts a transaction that you commit or abort. It first completes a commit or abort that had no response. */
  async begin(options: TransactionOptions = {}): Promise<Transaction> {
    check.options(options, "consumer");
    return this.#begin(options.consumer, undefined);
  }

  /** Returns how the last transaction has ended. It repeats a commit that had no response, which applies at most once. */
  async outcome(): Promise<"committed" | "aborted"> {
    this.#checkIdle();
    return (await call<boolean>(this.#handle, "outcome")) ? "committed" : "aborted";
  }

  /** Aborts an open transaction, or waits for its commit if that has started. */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await (this.#closed ??= this.#close(options.signal));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #checkIdle(): void {
    if (this.#isBeginning || this.#current?.hasEnded === false) {
      throw invalid(`the producer ${this.transactionalId} has an open transaction: await its commit or abort first`);
    }
  }

  async #begin(consumer: Consumer | undefined, signal: AbortSignal | undefined): Promise<Transaction> {
    const isValid = consumer === undefined || consumer instanceof Consumer;
    check.that("consumer", consumer, isValid, "a consumer from client.consumer");
    const checkUsable = () => {
      signal?.throwIfAborted();
      if (this.#closed) throw closed("producer");
    };
    let handle: Handle | undefined;
    try {
      checkUsable();
      this.#checkIdle();
      handle = callNow<Handle>(this.#handle, "transaction", { consumer: consumer?.handle });
      this.#isBeginning = true;
      await call(handle, "open");
      checkUsable();
      return (this.#current = new Transaction(this.#session, handle, this.#options));
    } catch (error) {
      // The next transaction would otherwise commit the records that were meant for this one.
      if (handle) await call(handle, "abort").catch(() => undefined);
      else if (consumer) await call(consumer.handle, "rewind").catch(() => undefined);
      throw error;
    } finally {
      if (handle) this.#isBeginning = false;
    }
  }

  async #run<T>(
    transaction: Transaction,
    callback: (transaction: Transaction) => T | PromiseLike<T>,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    const { transactionTimeoutMs = 60_000 } = this.#options;
    const { promise: interrupted, reject } = deferred<never>();
    const timer = setTimeout(() => {
      const message = `its callback did not return within the transactionTimeoutMs of ${transactionTimeoutMs}`;
      reject(aborted(createError("TRANSACTION_TIMED_OUT", message)));
    }, transactionTimeoutMs);
    const subscriptions = [signal, this.#ended.signal].map((source) => onAbort(source, () => reject(source?.reason)));
    this.#callback = new Callbacks();
    try {
      return await transaction.conclude(
        Promise.race([this.#callback.invoke(() => callback(transaction)), interrupted]),
      );
    } finally {
      this.#callback = undefined;
      clearTimeout(timer);
      for (const unsubscribe of subscriptions) unsubscribe();
    }
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    const end = async () => {
      await this.#current?.abortWith(closed("producer"));
      await call(this.#handle, "close");
    };
    const warn = (cause: unknown) =>
      this.#session.warn(
        `the last transaction of ${this.transactionalId} may stay open until it times out: ${describe(cause)}`,
      );
    const ended = new Condition();
    void end()
      .catch((error: unknown) => this.#ended.signal.aborted || warn(error))
      .then(() => ended.notify());
    await ended.wait(CLOSE_TIMEOUT_MS, signal);
    if (this.#current?.hasEnded === false) warn("it has not ended in time");
    this.#ended.abort(closed("producer"));
    this.#session.transactional.delete(this);
  }
}
