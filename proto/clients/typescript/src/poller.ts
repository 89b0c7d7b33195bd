// Polling and iteration, which readers and group consumers share.

import { callNow, callUntil, hold } from "./calls.js";
import * as check from "./check.js";
import { closed } from "./errors.js";
import type { Handle } from "./native.js";
import type { PollOptions } from "./options.js";
import { Chunk, ConsumedRecord, type TopicPartition } from "./records.js";
import type { Session } from "./session.js";
import { now, TimeSlice } from "./waiting.js";

/** @internal */
export const FETCH_OPTIONS = "filter isolation outOfRange rack";

/** @internal A callback that a consumer must invoke before it continues. */
export interface Rebalance {
  callback: "on_assign" | "on_revoke" | "on_lost";
  partitions: TopicPartition[];
}

export abstract class Poller implements AsyncIterable<ConsumedRecord> {
  /** @internal */
  readonly handle: Handle;
  /** @internal */
  protected readonly session: Session;
  /** @internal */
  protected isClosed = false;
  readonly #group: string | undefined;
  readonly #closing = new AbortController();
  readonly #release = hold();
  readonly #slice = new TimeSlice();
  readonly #cursor: ReturnType<Handle["cursor"]>;
  /** The cursor's last chunk. */
  #chunk = new Chunk(Buffer.alloc(0));

  /** @internal */
  constructor(session: Session, handle: Handle, group?: string) {
    this.session = session;
    this.handle = handle;
    this.#group = group;
    this.#cursor = handle.cursor();
    session.receivers.add(this);
  }

  /** Returns records as soon as there are any, or an empty array after `timeoutMs`. Transient errors are retried. */
  async poll(options: PollOptions = {}): Promise<ConsumedRecord[]> {
    check.options(options, "timeoutMs maxRecords signal");
    const { maxRecords, timeoutMs = Infinity, signal } = options;
    check.range("timeoutMs", options.timeoutMs, 0, check.DAY_MS);
    if (this.isClosed) throw closed(this.#group === undefined ? "reader" : "consumer");
    const records = await this.#take(maxRecords, now() + timeoutMs, signal);
    if (records.length === 0) signal?.throwIfAborted();
    return records;
  }

  /** Iterates over the records. The iteration waits for new ones, and ends without an error on `close`, `signal` or `untilEnd`. */
  records(options: { signal?: AbortSignal | undefined } = {}): AsyncIterableIterator<ConsumedRecord> {
    check.options(options, "signal");
    const { signal } = options;
    const done = { done: true, value: undefined } as const;
    const wait = async () => {
      const [value] = await this.#take(1, Infinity, signal);
      return value ? { done: false, value } : done;
    };
    // A generator would cost more than all the rest.
    const iterator: AsyncIterableIterator<ConsumedRecord> = {
      next: () => {
        const value = signal?.aborted ? undefined : this.#takeBuffered();
        return value ? Promise.resolve({ done: false, value }) : wait();
      },
      return: () => Promise.resolve(done),
      [Symbol.asyncIterator]: () => iterator,
    };
    return iterator;
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumedRecord> {
    return this.records();
  }

  abstract close(): Promise<void>;

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Must be called once. Ends iterations and waiting polls, and runs `close`. */
  protected async end(close: () => Promise<void>): Promise<void> {
    this.isClosed = true;
    this.#closing.abort();
    try {
      await close();
    } finally {
      this.session.receivers.delete(this);
      this.#release();
    }
  }

  /** @internal Whether {@link prepare} must precede the next request for records. */
  protected abstract mustPrepare(): boolean;

  /** @internal */
  protected prepare?(): Promise<void>;

  /** @internal */
  protected rebalance?(rebalance: Rebalance): Promise<void>;

  #takeBuffered(): ConsumedRecord | undefined {
    if (this.isClosed || this.#slice.hasEnded || this.mustPrepare()) return undefined;
    const advanced = this.#cursor.advance();
    if (advanced === false) return undefined;
    if (advanced !== true) this.#chunk = new Chunk(advanced);
    return new ConsumedRecord(this.#chunk.next(), this.#group);
  }

  /** Returns no records after the deadline, the signal or `close`, and at the end of a reader. */
  async #take(maxRecords: number | undefined, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]> {
    if (this.#slice.hasEnded) await this.#slice.renew();
    for (;;) {
      if (this.mustPrepare() && !this.isClosed) await this.prepare?.();
      // The signal prevents the poll, which would have done this.
      if (signal?.aborted && !this.isClosed && this.#group !== undefined) callNow(this.handle, "mark_processed");
      const timeoutMs = deadline === Infinity ? undefined : deadline - now();
      const signals = [signal, this.#closing.signal];
      const polled = await callUntil<Buffer[] | Rebalance>(this.handle, "poll", { maxRecords }, timeoutMs, signals);
      if (polled && !Array.isArray(polled)) {
        await this.rebalance?.(polled);
        continue;
      }
      const records = [];
      for (const bytes of polled ?? []) {
        for (const chunk = new Chunk(bytes); !chunk.hasEnded;) {
          records.push(new ConsumedRecord(chunk.next(), this.#group));
        }
      }
      return records;
    }
  }
}
