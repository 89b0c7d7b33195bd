// Polling and iteration, which readers and group consumers share.

import { setImmediate } from "node:timers/promises";
import * as check from "../check.js";
import { closed } from "../errors.js";
import type { PollOptions } from "../options.js";
import type { ConsumedRecord } from "../records.js";
import { now, TIME_SLICE_MS } from "../waiting.js";

const RULES: check.Rules<PollOptions> = {
  timeoutMs: check.milliseconds(0, check.DAY_MS),
  maxRecords: check.integer(1, 1_000_000),
  signal: check.signal,
};

export abstract class Poller implements AsyncIterable<ConsumedRecord> {
  /** @internal */
  protected isClosed = false;
  #yieldedAt = 0;

  /** Returns records as soon as there are any, or an empty array after `timeoutMs`. Transient errors are retried. */
  async poll(options: PollOptions = {}): Promise<ConsumedRecord[]> {
    check.options(options, RULES);
    if (this.isClosed) throw closed(this.constructor.name.toLowerCase());
    const { maxRecords = 500, timeoutMs = Infinity, signal } = options;
    const records = await this.#next(maxRecords, now() + timeoutMs, signal);
    if (records.length === 0) signal?.throwIfAborted();
    return records;
  }

  /** Iterates over the records. The iteration waits for new ones, and ends without an error on `close`, `signal` or `untilEnd`. */
  async *records(options: { signal?: AbortSignal | undefined } = {}): AsyncIterableIterator<ConsumedRecord> {
    check.options(options, { signal: check.signal });
    for (;;) {
      const [record] = await this.#next(1, Infinity, options.signal);
      if (!record) return;
      yield record;
    }
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumedRecord> {
    return this.records();
  }

  abstract close(): Promise<void>;

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Returns no records after the deadline, the signal or `close`. */
  protected abstract take(limit: number, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]>;

  async #next(limit: number, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]> {
    // A loop over buffered records runs only microtasks, which would starve heartbeats and fetches.
    if (now() > this.#yieldedAt + TIME_SLICE_MS) {
      await setImmediate();
      this.#yieldedAt = now();
    }
    return this.take(limit, deadline, signal);
  }
}
