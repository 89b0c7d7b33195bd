// Reads a topic without a group.

import { types } from "node:util";
import * as check from "../check.js";
import { closed, invalid } from "../errors.js";
import { withJson } from "../json.js";
import type { ReaderOptions } from "../options.js";
import { type ConsumedRecord, nameOf, type Position } from "../records.js";
import type { Session } from "../session.js";
import { checkUsage } from "../topics.js";
import { now } from "../waiting.js";
import { FETCH_RULES, FetchBuffer } from "./buffer.js";
import { checkPosition, resolveOffset } from "./offsets.js";
import { Poller } from "./poller.js";

const RULES: check.Rules<ReaderOptions> = {
  partitions: check.listOf(check.partition),
  start: (name, value) => {
    for (const [partition, position] of types.isMap(value) ? value : [[0, value]]) {
      check.partition(`partition in ${name}`, partition);
      checkPosition(name, position);
    }
  },
  untilEnd: check.boolean,
  ...FETCH_RULES,
};

/** Reads each partition of a topic in order. It keeps the process running until it is closed. */
export class Reader extends Poller {
  readonly #session: Session;
  readonly #topic: string;
  readonly #buffer: FetchBuffer;

  private constructor(session: Session, topic: string, options: ReaderOptions) {
    super();
    this.#session = session;
    this.#topic = topic;
    this.#buffer = new FetchBuffer(session.routes, options, undefined);
    session.receivers.add(this);
  }

  /** @internal */
  static async open(session: Session, topic: string, options: ReaderOptions): Promise<Reader> {
    check.name("topic", topic);
    check.options(options, RULES);
    const reader = new Reader(session, topic, options);
    try {
      await reader.#start(options);
      await checkUsage(session, topic, { filter: options.filter });
    } catch (error) {
      await reader.close();
      throw error;
    }
    return reader;
  }

  /** Continues a partition at another position. */
  async seek(partition: number, to: Position): Promise<void> {
    await this.#buffer.seek({ topic: this.#topic, partition }, to);
  }

  /** Returns the next offset of each partition, which can be the `start` of a later reader. */
  positions(): Map<number, bigint> {
    const cursors = [...this.#buffer.cursors.values()].sort((a, b) => a.source.partition - b.source.partition);
    const positions = cursors.flatMap(({ source, position: { offset } }) =>
      typeof offset === "bigint" ? [[source.partition, offset] as const] : [],
    );
    return withJson(new Map(positions));
  }

  /** Returns whether a reader with `untilEnd` has returned all its records. `poll` then no longer waits. */
  atEnd(): boolean {
    const { ends, cursors } = this.#buffer;
    return ends.size > 0 && [...cursors.values()].every((cursor) => cursor.hasEnded());
  }

  /** Stops fetching, and ends iterations and waiting polls. */
  close(): Promise<void> {
    this.isClosed = true;
    this.#buffer.close(closed("reader"));
    this.#session.receivers.delete(this);
    return Promise.resolve();
  }

  /** @internal */
  protected async take(limit: number, deadline: number, signal?: AbortSignal): Promise<ConsumedRecord[]> {
    while (!this.isClosed && !signal?.aborted) {
      const records = this.#buffer.take(limit);
      if (records.length > 0 || now() >= deadline || this.atEnd()) return records;
      await this.#buffer.changed.wait(deadline - now(), signal);
    }
    return [];
  }

  async #start({ partitions, start = "earliest", untilEnd }: ReaderOptions): Promise<void> {
    const topic = this.#topic;
    const { routes, isolation, signal } = this.#buffer;
    const isMap = typeof start === "object" && "get" in start;
    const listed = isMap ? [...start.keys()] : [];
    const unread = listed.find((partition) => partitions && !partitions.includes(partition));
    if (unread !== undefined) throw invalid(`start has partition ${unread}: remove it, or add it to partitions`);
    const count = await routes.lookup(topic, {
      partition: Math.max(0, ...(partitions ?? listed)),
      fresh: true,
      signal,
    });
    const starting = Array.from(new Set(partitions ?? Array(count).keys()), async (partition) => {
      const at = isMap ? (start.get(partition) ?? "earliest") : start;
      const source = { topic, partition };
      const offset = await resolveOffset(routes, source, at, isolation, signal);
      if (untilEnd) {
        this.#buffer.ends.set(nameOf(source), await resolveOffset(routes, source, "latest", isolation, signal));
      }
      this.#buffer.start(source, { offset });
    });
    await Promise.all(starting);
    if (!partitions && !untilEnd) void this.#followPartitions(count);
  }

  async #followPartitions(known: number): Promise<void> {
    const topic = this.#topic;
    const { routes, signal } = this.#buffer;
    while (!signal.aborted) {
      const count = routes.partitionCount(topic) || known;
      while (known < count) this.#buffer.start({ topic, partition: known++ }, { offset: "earliest" });
      // The topic was recreated with fewer partitions.
      while (known > count) this.#buffer.remove({ topic, partition: --known });
      await routes.refreshed.wait(Infinity, signal);
    }
  }
}
