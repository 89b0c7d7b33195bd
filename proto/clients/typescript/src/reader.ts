// Reads a topic without a group.

import { types } from "node:util";
import { call, callNow } from "./calls.js";
import * as check from "./check.js";
import { invalid } from "./errors.js";
import { offsetsOf } from "./json.js";
import type { ReaderOptions } from "./options.js";
import { FETCH_OPTIONS, Poller } from "./poller.js";
import type { Position } from "./records.js";
import type { Session } from "./session.js";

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

  /** @internal */
  protected mustPrepare(): boolean {
    return false;
  }
}
