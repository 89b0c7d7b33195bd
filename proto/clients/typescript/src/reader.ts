// The reader, and the polling and iteration that it shares with the group consumer.

import { types } from "node:util";
import { call, callNow, callUntil, hold } from "./calls.js";
import * as check from "./check.js";
import { closed, invalid } from "./errors.js";
import type { Handle } from "./native.js";
import type { PollOptions, Position, ReaderOptions, TopicPartition } from "./options.js";
import { Chunk, ConsumedRecord, offsetsOf } from "./records.js";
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
  #chunk: Chunk;

  /** @internal */
  constructor(session: Session, handle: Handle, group?: string) {
    this.session = session;
    this.handle = handle;
    this.#group = group;
    this.#cursor = handle.cursor();
    this.#chunk = new Chunk(Buffer.alloc(0), session.handle);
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
  protected mustPrepare?(): boolean;

  /** @internal */
  protected prepare?(): Promise<void>;

  /** @internal */
  protected rebalance?(rebalance: Rebalance): Promise<void>;

  #takeBuffered(): ConsumedRecord | undefined {
    if (this.isClosed || this.#slice.hasEnded || this.mustPrepare?.()) return undefined;
    const advanced = this.#cursor.advance();
    if (advanced === false) return undefined;
    if (advanced !== true) this.#chunk = new Chunk(advanced, this.session.handle);
    return new ConsumedRecord(this.#chunk.next(), this.#group);
  }

  /** Returns no records after the deadline, the signal or `close`, and at the end of a reader. */
  async #take(maxRecords: number | undefined, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]> {
    if (this.#slice.hasEnded) await this.#slice.renew();
    for (;;) {
      if (this.mustPrepare?.() && !this.isClosed) await this.prepare?.();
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
        for (const chunk = new Chunk(bytes, this.session.handle); !chunk.hasEnded;) {
          records.push(new ConsumedRecord(chunk.next(), this.#group));
        }
      }
      return records;
    }
  }
}

/** Reads each partition of a topic in order. It keeps the process running until it is closed. */
export class Reader extends Poller {
  /** The state at the time of `close`. */
  #last: { positions: Record<number, bigint>; isAtEnd: boolean } | undefined;

  /** @internal */
  static async open(session: Session, topic: string, options: ReaderOptions): Promise<Reader> {
    check.options(options, `partitions start untilEnd ${FETCH_OPTIONS}`);
    const { partitions, start } = options;
    const unread =
      types.isMap(start) && Array.isArray(partitions) && [...start.keys()].filter((it) => !partitions.includes(it));
    if (unread && unread.length > 0) {
      throw invalid(`start has partition ${unread.join()}: remove it, or add it to partitions`);
    }
    const reader = new Reader(session, callNow(session.handle, "reader", { ...options, topic }));
    try {
      await call(reader.handle, "open");
    } catch (error) {
      await reader.close();
      throw error;
    }
    return reader;
  }

  /** Continues a partition at another position. */
  async seek(partition: number, to: Position): Promise<void> {
    await call(this.handle, "seek", { partition, to });
  }

  /** Returns the next offset of each partition, which can be the `start` of a later reader. */
  positions(): Map<number, bigint> {
    return offsetsOf(this.#last?.positions ?? callNow(this.handle, "positions"));
  }

  /** Returns whether a reader with `untilEnd` has returned all its records. `poll` then no longer waits. */
  atEnd(): boolean {
    return this.#last?.isAtEnd ?? callNow(this.handle, "at_end");
  }

  /** Stops fetching, and ends iterations and waiting polls. */
  async close(): Promise<void> {
    if (this.isClosed) return;
    await this.end(() => {
      this.#last = { positions: callNow(this.handle, "positions"), isAtEnd: this.atEnd() };
      return call(this.handle, "close");
    });
  }
}
