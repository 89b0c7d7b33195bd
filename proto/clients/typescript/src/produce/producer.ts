// The producer: assigns records to partitions and tracks their outcomes.

import { randomInt } from "node:crypto";
import * as check from "../check.js";
import { amend, closed, createError, FlotillaError, invalid } from "../errors.js";
import { Compression } from "../generated/flotilla/v1/records_pb.js";
import type {
  CallOptions,
  NewRecord,
  ProducerOptions,
  ReadyOptions,
  SendBatchOptions,
  SendOptions,
} from "../options.js";
import type { Data, Receipt } from "../records.js";
import type { Session } from "../session.js";
import { checkDeduplication, checkUsage } from "../topics.js";
import type { Scope } from "../transactions/scope.js";
import { Condition, now, sharedController } from "../waiting.js";
import { Delivery, type Outcome } from "./delivery.js";
import { Failures } from "./outcomes.js";
import { checkPartitioner, type Partitioner, partitionFor } from "./partitioner.js";
import { checkValue, dropInjected, prepare, type Prepared, RECORD_RULES } from "./record.js";
import { BATCH_MAX_RECORDS, DEADLINE_SPREAD_MS, type Entry, Sender, type Shared } from "./sender.js";

const BATCH_MAX_BYTES = 8 << 20;
const BODY_MAX_BYTES = 65 << 20;
/** The part of the buffer that one topic can use, so that a throttled topic does not block the others. */
const TOPIC_SHARE = 7 / 8;
const WARNING_INTERVAL_MS = 10_000;
const CODECS = { none: Compression.UNSPECIFIED, lz4: Compression.LZ4, zstd: Compression.ZSTD };

/** @internal */
export const PRODUCER_RULES: check.Rules<ProducerOptions> = {
  compression: check.oneOf(...Object.keys(CODECS)),
  partitioner: checkPartitioner,
  batchBytes: check.integer(1024, BATCH_MAX_BYTES),
  bufferBytes: check.integer(1024, 2 ** 40),
  deliveryTimeoutMs: check.milliseconds(1, check.DAY_MS),
  schemaId: check.integer(1, 2 ** 31 - 1),
};
const SEND_RULES = { ...RECORD_RULES, partition: check.partition };
const NEW_RECORD_RULES = { value: checkValue, ...RECORD_RULES };

interface TopicState {
  /** Indexed by partition. */
  senders: Sender[];
  /** The entries that wait for the topic's partition count. */
  unrouted: Entry[];
  /** The partition for records without a key, and the bytes that it has received since it was selected. */
  sticky: number;
  stickyBytes: number;
  pendingBytes: number;
}

/** An idempotent producer, which stores the records of each partition once and in the order of the calls. */
export class Producer {
  readonly #session: Session;
  readonly #shared: Shared;
  readonly #partitioner: Partitioner | undefined;
  readonly #bufferBytes: number;
  readonly #deliveryTimeoutMs: number;
  readonly #topics = new Map<string, TopicState>();
  readonly #abandoned = sharedController();
  readonly #progressed = new Condition();
  /** The deliveries without an outcome, by the number of their call, in ascending order. */
  readonly #pending = new Map<number, Delivery>();
  /** The failures whose promises were ignored. */
  readonly #failures = new Failures();
  /** The requests for warnings, by `times/TOPIC` or `ids/TOPIC`. */
  readonly #checks: Map<string, Promise<void>>;
  #calls = 0;
  #pendingBytes = 0;
  #warnedAt = -Infinity;
  #isClosed = false;

  /** @internal Each transaction has its own producer, which inherits the quota and warnings of the previous one. */
  constructor(session: Session, options: ProducerOptions, scope?: Scope, previous?: Producer) {
    check.options(options, PRODUCER_RULES);
    this.#checks = previous ? previous.#checks : new Map<string, Promise<void>>();
    this.#session = session;
    this.#partitioner = options.partitioner;
    this.#bufferBytes = options.bufferBytes ?? 32 << 20;
    this.#deliveryTimeoutMs = options.deliveryTimeoutMs ?? 120_000;
    this.#shared = {
      routes: session.routes,
      backlogged: session.outcomes.throttled,
      compression: CODECS[options.compression ?? "lz4"],
      batchBytes: options.batchBytes ?? 1 << 20,
      schemaId: options.schemaId,
      signal: scope?.signal ?? this.#abandoned.signal,
      scope,
      throttledUntil: previous ? previous.#shared.throttledUntil : 0,
    };
  }

  /** @internal Lets the node create the queue group of a topic that has none. */
  forJobs(): this {
    this.#shared.sendsJobs = true;
    return this;
  }

  /**
   * Buffers a record, and resolves when a majority of the replicas has stored it. A `null` value is a tombstone. The
   * record carries the caller's OpenTelemetry context. Invalid arguments throw synchronously. A record above 1 MiB
   * rejects if it exceeds the topic's `maxBatchBytes`.
   *
   * For high throughput, await {@link ready} instead of each record. If you ignore the promise, {@link flush} or
   * {@link close} reports its failure, or else the process exits with code 1.
   */
  send(topic: string, value: Data | null, options: SendOptions = {}): Promise<Receipt> {
    check.name("topic", topic);
    check.options(options, SEND_RULES);
    return this.#enqueue(topic, [prepare(value, options)], { partition: options.partition });
  }

  /** Like {@link send}, but stores the records atomically, at consecutive offsets. Returns the receipt of the first. */
  sendBatch(topic: string, records: readonly (NewRecord | Data)[], options: SendBatchOptions): Promise<Receipt> {
    check.name("topic", topic);
    check.options(options, { partition: check.partition, expectedOffset: check.offset }, ["partition"]);
    check.list("records", records);
    if (records.length > BATCH_MAX_RECORDS) {
      throw invalid(`the batch has ${records.length} records and the limit is ${BATCH_MAX_RECORDS}: split it`);
    }
    const prepared = Array.from(records, (record) => {
      const fields = (check.isPlainObject(record) ? record : { value: record }) as NewRecord;
      check.options(fields, NEW_RECORD_RULES);
      return prepare(fields.value, fields);
    });
    return this.#enqueue(topic, prepared, { ...options, isAtomic: true });
  }

  /**
   * Waits until fewer than `bufferBytes` are unacknowledged, and fewer than seven eighths of them in `topic`. As with a
   * writable stream, `send` itself never waits.
   */
  async ready(options: ReadyOptions = {}): Promise<void> {
    check.options(options, { topic: check.name, signal: check.signal });
    const { topic, signal } = options;
    const topicBytes = () => (topic === undefined ? 0 : (this.#topics.get(topic)?.pendingBytes ?? 0));
    const hasSpace = () => this.#pendingBytes < this.#bufferBytes && topicBytes() < this.#bufferBytes * TOPIC_SHARE;
    await this.#until(hasSpace, { signal });
  }

  /** Waits for all records sent so far, and rejects with the first failure whose promise was ignored. */
  async flush(options: CallOptions = {}): Promise<void> {
    const last = this.#calls;
    await this.#until(() => (this.#pending.keys().next().value ?? Infinity) > last, options);
    if (this.#checks.size > 0) await Promise.all(this.#checks.values());
    const error = this.#failures.report();
    this.#unregisterIfIdle();
    if (error) throw error;
  }

  /** Flushes the producer and rejects further records. If `signal` is aborted, the remaining records fail. */
  async close(options: CallOptions = {}): Promise<void> {
    check.options(options, { signal: check.signal });
    this.#isClosed = true;
    try {
      await this.flush(options);
    } catch (error) {
      // The caller receives this error for all the records.
      this.#failures.report();
      for (const delivery of this.#pending.values()) delivery.markReported();
      throw error;
    } finally {
      this.#abandoned.abort(createError("CLOSED", "the producer was closed before the record was acknowledged"));
      this.#session.producers.delete(this);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #until(isMet: () => boolean, options: CallOptions): Promise<void> {
    check.options(options, { signal: check.signal });
    if (!isMet() && !(await this.#progressed.until(isMet, Infinity, options.signal))) options.signal?.throwIfAborted();
  }

  #checkTimes(topic: string, records: Prepared[]): void {
    const timed = records.find(({ wire }) => wire.deliverAtMs ?? wire.expireAtMs);
    if (!timed || this.#checks.has(`times/${topic}`)) return;
    const seconds = Math.max(0, Math.round((Number(timed.wire.deliverAtMs ?? 0) - Date.now()) / 1000));
    this.#checks.set(`times/${topic}`, checkUsage(this.#session, topic, { delayMs: 1000 * seconds }));
  }

  #checkIds(topic: string, records: Prepared[]): void {
    if (!records.some(({ wire }) => wire.messageId) || this.#checks.has(`ids/${topic}`)) return;
    this.#checks.set(`ids/${topic}`, checkDeduplication(this.#session, topic));
  }

  #enqueue(
    topic: string,
    records: Prepared[],
    placement: Pick<Entry, "partition" | "isAtomic" | "expectedOffset">,
  ): Delivery {
    if (this.#isClosed) throw closed("producer");
    this.#session.transport.signal.throwIfAborted();
    const size = records.reduce((sum, record) => sum + record.size, 0);
    if (size > BODY_MAX_BYTES) {
      if (dropInjected(records)) return this.#enqueue(topic, records, placement);
      throw createError(
        "BATCH_TOO_LARGE",
        `the batch has about ${size} bytes and the limit is ${BODY_MAX_BYTES}: split it`,
      );
    }
    this.#checkTimes(topic, records);
    this.#checkIds(topic, records);
    const delivery = new Delivery(topic);
    const number = ++this.#calls;
    this.#pending.set(number, delivery);
    const state = this.#stateOf(topic);
    state.pendingBytes += size;
    this.#pendingBytes += size;
    // The records of a transaction are not lost if they fail, because its commit then fails too.
    const { scope } = this.#shared;
    if (!scope) {
      this.#session.outcomes.add(delivery);
      this.#session.producers.add(this);
    }
    const settle = (outcome: Outcome) => {
      this.#pending.delete(number);
      state.pendingBytes -= size;
      this.#pendingBytes -= size;
      delivery.settle(outcome);
      if (!scope) this.#session.outcomes.settled(delivery);
      if (outcome instanceof FlotillaError) {
        if (scope) scope.fail(outcome);
        else if (!delivery.isObserved) this.#keepFailure(delivery, outcome);
      }
      this.#unregisterIfIdle();
      this.#progressed.notify();
    };
    this.#route(topic, { records, size, deadline: now() + this.#deliveryTimeoutMs, settle, ...placement });
    return delivery;
  }

  #stateOf(topic: string): TopicState {
    let state = this.#topics.get(topic);
    if (!state) {
      state = { senders: [], unrouted: [], sticky: randomInt(1 << 30), stickyBytes: 0, pendingBytes: 0 };
      this.#topics.set(topic, state);
    }
    return state;
  }

  #route(topic: string, entry: Entry): void {
    const state = this.#stateOf(topic);
    const count = this.#session.routes.partitionCount(topic);
    if (count === 0 || state.unrouted.length > 0) {
      if (state.unrouted.push(entry) === 1) void this.#lookUp(topic, state, entry.deadline);
      return;
    }
    const partition = entry.partition ?? this.#selectPartition(state, entry, count);
    (state.senders[partition] ??= new Sender(this.#shared, { topic, partition })).add(entry);
  }

  async #lookUp(topic: string, state: TopicState, deadline: number): Promise<void> {
    let error: FlotillaError | undefined;
    try {
      await this.#session.routes.lookup(topic, { timeoutMs: deadline - now(), signal: this.#shared.signal });
    } catch (cause) {
      error = amend(cause);
    }
    for (const entry of state.unrouted.splice(0)) {
      if (error && (!error.retriable || entry.deadline <= deadline + DEADLINE_SPREAD_MS)) entry.settle(error);
      else this.#route(topic, entry);
    }
  }

  #selectPartition(state: TopicState, { records: [record], size }: Entry, count: number): number {
    const key = record?.wire.key ?? record?.wire.messageId;
    if (key !== undefined) return partitionFor(key, count, this.#partitioner);
    state.stickyBytes += size;
    if (state.stickyBytes > this.#shared.batchBytes || !state.senders[state.sticky % count]?.hasQueued) {
      state.sticky++;
      state.stickyBytes = size;
    }
    return state.sticky % count;
  }

  #keepFailure(delivery: Delivery, error: FlotillaError): void {
    this.#failures.add(delivery);
    if (now() < this.#warnedAt + WARNING_INTERVAL_MS) return;
    this.#warnedAt = now();
    this.#session.warn(`a send that is not awaited yet has failed: ${error.message}`);
  }

  /** Allows an unclosed producer to be garbage collected. */
  #unregisterIfIdle(): void {
    if (this.#pending.size === 0 && !this.#failures.unseen()) this.#session.producers.delete(this);
  }
}
