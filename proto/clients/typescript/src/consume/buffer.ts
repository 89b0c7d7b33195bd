// The cursors of a reader or consumer, which take turns to return records.

import * as check from "../check.js";
import { invalid } from "../errors.js";
import { IsolationLevel } from "../generated/flotilla/v1/records_pb.js";
import type { Routes } from "../net/routes.js";
import type { FetchOptions } from "../options.js";
import { type ConsumedRecord, nameOf, type Position, type TopicPartition } from "../records.js";
import { Condition, sharedController } from "../waiting.js";
import { type Checkpoint, Cursor, type FetchContext } from "./cursor.js";
import { checkPosition, resolveOffset } from "./offsets.js";

/** The total size of one fetch from every partition. A single batch can exceed a partition's share. */
const PREFETCH_BYTES = 16 << 20;
const PARTITION_MAX_BYTES = 1 << 20;

export const FETCH_RULES: check.Rules<FetchOptions> = {
  filter: check.text,
  isolation: check.oneOf("read_committed", "read_uncommitted"),
  outOfRange: check.oneOf("fail", "earliest", "latest"),
  rack: check.text,
};

export class FetchBuffer implements FetchContext {
  readonly isolation;
  readonly outOfRange;
  readonly rack;
  filter;
  /** By partition name. */
  readonly cursors = new Map<string, Cursor>();
  /** The cursors whose position may have changed since the consumer last cleared this set. */
  readonly advanced = new Set<Cursor>();
  readonly ends = new Map<string, bigint>();
  /** Notified whenever a waiting poll has something to check. */
  readonly changed = new Condition();
  readonly #readable = new Set<Cursor>();
  readonly #closing = sharedController();

  constructor(
    readonly routes: Routes,
    options: FetchOptions,
    readonly group: string | undefined,
  ) {
    this.isolation =
      options.isolation === "read_uncommitted" ? IsolationLevel.READ_UNCOMMITTED : IsolationLevel.READ_COMMITTED;
    this.outOfRange = options.outOfRange ?? "fail";
    this.rack = options.rack;
    this.filter = options.filter;
  }

  get signal(): AbortSignal {
    return this.#closing.signal;
  }

  get partitionBytes(): number {
    return Math.min(PARTITION_MAX_BYTES, Math.ceil(PREFETCH_BYTES / this.cursors.size));
  }

  onReadable(cursor: Cursor): void {
    this.#readable.add(cursor);
    this.changed.notify();
  }

  /** Returns the cursor of a partition that the application has specified. */
  cursorOf(source: TopicPartition): Cursor {
    this.signal.throwIfAborted();
    check.rule("an object such as { topic, partition }", check.isPlainObject)("partition", source);
    check.name("topic", source.topic);
    check.partition("partition", source.partition);
    const cursor = this.cursors.get(nameOf(source));
    if (cursor) return cursor;
    throw invalid(
      `partition ${nameOf(source)} is not assigned: pass one from ${this.group ? "assignment()" : "positions()"}`,
    );
  }

  /** Starts to read a partition, and discards what was prefetched from it. */
  start({ topic, partition }: TopicPartition, from: Checkpoint): Cursor {
    this.signal.throwIfAborted();
    const cursor = new Cursor(this, { topic, partition }, from);
    this.remove(cursor.source);
    this.cursors.set(nameOf(cursor.source), cursor);
    return cursor;
  }

  async seek(partition: TopicPartition, to: Position): Promise<Checkpoint> {
    checkPosition("position", to);
    const { source } = this.cursorOf(partition);
    const offset =
      typeof to === "bigint" ? to : await resolveOffset(this.routes, source, to, this.isolation, this.signal);
    // The partition may have been revoked during the lookup. A reader can seek into a recreated topic.
    const { topicId } = this.cursorOf(source).position;
    return this.start(source, { offset, topicId: this.group ? topicId : undefined }).position;
  }

  remove(source: TopicPartition): void {
    const cursor = this.cursors.get(nameOf(source));
    if (!cursor) return;
    cursor.close();
    this.cursors.delete(nameOf(source));
    this.#readable.delete(cursor);
    this.advanced.delete(cursor);
  }

  take(limit: number): ConsumedRecord[] {
    const records = [];
    for (const cursor of this.#readable) {
      this.advanced.add(cursor);
      for (let record; (record = cursor.take());) {
        if (records.push(record) === limit) return records;
      }
      if (cursor.error && records.length > 0) break;
      this.#readable.delete(cursor);
      if (cursor.error) {
        // The error repeats until a seek, but the other partitions come first.
        this.#readable.add(cursor);
        throw cursor.error;
      }
    }
    return records;
  }

  /** Stops fetching. The positions remain readable. */
  close(reason: Error): void {
    this.#closing.abort(reason);
    for (const cursor of this.cursors.values()) cursor.close();
    this.changed.notify();
  }
}
