// Sends the records of a producer or a transaction, and tracks them until they are stored or have failed.

import { call, hold, nextId, wakers } from "./calls.js";
import * as check from "./check.js";
import { Delivery, HandlerSends } from "./delivery.js";
import { closed, FlotillaError } from "./errors.js";
import type { Handle, NativeOutbox } from "./native.js";
import type * as api from "./index.js";
import type { Session } from "./session.js";
import { traceHeaders } from "./tracing.js";
import { Condition, now } from "./waiting.js";

export const PRODUCER_OPTIONS = "compression partitioner batchBytes bufferBytes deliveryTimeoutMs schemaId";
export const KEY_OPTIONS = "key headers messageId routingKey";
const RECORD_OPTIONS = `${KEY_OPTIONS} delayMs expireAfterMs ttlMs timestampMs`;
const SEND_OPTIONS = `${RECORD_OPTIONS} partition` as const;
/** The part of the buffer that one topic can use, so that a throttled topic does not block the others. */
const TOPIC_SHARE = 7 / 8;
/** What a record takes besides its key and value. */
const RECORD_OVERHEAD = 48;
/** A loop that awaits only `ready` does not return to the event loop, so it polls after this many records. */
const POLL_INTERVAL = 256;
const REFUSED_MAX = 1000;
const WARNING_INTERVAL_MS = 10_000;

/** `send` never waits, so `ready` applies `bufferBytes`, and the Rust client gets its largest buffer. */
export function producerArguments(options: api.ProducerOptions): object {
  check.range("bufferBytes", options.bufferBytes, 1024, 2 ** 40);
  return { ...options, bufferBytes: 2 ** 31 };
}

export class Outbox {
  readonly #id = nextId();
  readonly #native: NativeOutbox;
  readonly #bufferBytes: number;
  /** By number, in ascending order. */
  readonly #pending = new Map<number, Delivery>();
  readonly #topics = new Map<string, { bytes: number }>();
  readonly #progressed = new Condition();
  #bytes = 0;
  #unpolled = 0;
  /** The number of the oldest record that has not joined a batch. */
  #oldestWaiting = Infinity;
  #hasIgnoredFailure = false;
  #warnedAt = -Infinity;
  #isClosed = false;
  #release: (() => void) | undefined;

  /** A transaction passes `onFailure`. Its records are not lost if they fail, because its commit then fails too. */
  constructor(
    readonly session: Session,
    private readonly handle: Handle,
    options: api.ProducerOptions,
    private readonly onFailure?: (error: FlotillaError) => void,
  ) {
    this.#native = handle.outbox(this.#id);
    this.#bufferBytes = options.bufferBytes ?? 32 << 20;
  }

  send(topic: string, value: api.Data | null, options: api.SendOptions | undefined): Delivery {
    this.#checkOpen();
    checkValue(value);
    let key, others;
    if (options !== undefined) {
      check.options(options, SEND_OPTIONS);
      key = options.key;
      // Reading an object in the addon is slow.
      for (const name in options) if (name !== "key") others = { ...options, key: undefined };
    }
    const delivery = new Delivery(this, topic, sizeOf(value, key));
    return this.#add(delivery, this.#native.send(delivery.number, topic, value, key, traced(others)));
  }

  sendBatch(topic: string, records: readonly (api.NewRecord | api.Data)[], options: api.SendBatchOptions): Delivery {
    this.#checkOpen();
    check.options(options, "partition expectedOffset");
    check.that("records", records, Array.isArray(records), "an array");
    const all = Array.from(records, (record) => {
      const fields = (check.isPlainObject(record) ? record : { value: record }) as api.NewRecord;
      check.options(fields, `value ${RECORD_OPTIONS}`);
      checkValue(fields.value);
      return fields;
    });
    const bytes = all.reduce((sum, { value, key }) => sum + sizeOf(value, key), 0);
    const args = { ...options, topic, records: all.map(traced) };
    const delivery = new Delivery(this, topic, bytes);
    return this.#add(delivery, this.#native.sendBatch(delivery.number, topic, args));
  }

  async ready(options: api.ReadyOptions = {}): Promise<void> {
    check.options(options, "topic signal");
    const { topic, signal } = options;
    check.that("topic", topic, topic === undefined || typeof topic === "string", "a string");
    if (!this.#hasSpace(topic)) await this.until(() => this.#hasSpace(topic), signal);
  }

  async batched(signal?: AbortSignal): Promise<void> {
    const { last } = Delivery;
    await this.until(() => this.#oldestWaiting > last, signal);
  }

  async flush(options: api.CallOptions): Promise<void> {
    const { last } = Delivery;
    await this.until(() => (this.#pending.keys().next().value ?? Infinity) > last, options.signal);
    await this.#report();
  }

  async close(options: api.CallOptions): Promise<void> {
    this.#isClosed = true;
    try {
      await this.flush(options);
    } catch (error) {
      // The caller receives this error for all the records.
      await call(this.handle, "abort");
      await this.until(() => this.#pending.size === 0);
      await this.#report().catch(() => undefined);
      throw error;
    }
  }

  async until(isMet: () => boolean, signal?: AbortSignal): Promise<void> {
    if (!(await this.#progressed.until(isMet, Infinity, signal))) signal?.throwIfAborted();
  }

  hasIgnored(): boolean {
    return [...this.#pending.values()].some(({ isObserved }) => !isObserved);
  }

  poll(): void {
    const [buffer, failed, oldestWaiting] = this.#native.poll();
    const stored = new Float64Array(buffer.buffer, buffer.byteOffset, buffer.length / 8);
    for (let at = 0; at < stored.length; at += 4) {
      this.#remove(stored[at] ?? 0)?.store(stored[at + 1] ?? 0, stored[at + 2] ?? 0, stored[at + 3] === 1);
    }
    for (const [number, failure] of failed) {
      const delivery = this.#remove(number);
      delivery?.fail(failure);
      if (delivery && this.onFailure) this.onFailure(delivery.reveal());
      else if (delivery && !delivery.isObserved) this.#keepFailure(delivery);
    }
    this.#unpolled = 0;
    this.#oldestWaiting = oldestWaiting;
    if (oldestWaiting === Infinity) this.session.waiting.delete(this);
    this.#releaseIfIdle();
    this.#progressed.notify();
  }

  #checkOpen(): void {
    if (this.#isClosed) throw closed("producer");
    this.session.checkOpen();
  }

  #hasSpace(topic: string | undefined): boolean {
    const topicBytes = topic === undefined ? 0 : (this.#topics.get(topic)?.bytes ?? 0);
    return this.#bytes < this.#bufferBytes && topicBytes < this.#bufferBytes * TOPIC_SHARE;
  }

  #add(delivery: Delivery, isBatched: boolean): Delivery {
    this.#pending.set(delivery.number, delivery);
    let topic = this.#topics.get(delivery.topic);
    if (!topic) this.#topics.set(delivery.topic, (topic = { bytes: 0 }));
    topic.bytes += delivery.bytes;
    this.#bytes += delivery.bytes;
    if (!isBatched) this.#oldestWaiting = Math.min(this.#oldestWaiting, delivery.number);
    if (!this.#release) {
      this.#release = hold();
      wakers.set(this.#id, () => this.poll());
    }
    if (!this.onFailure) {
      if (this.#pending.size === 1) this.session.outboxes.add(this);
      if (!isBatched) this.session.waiting.add(this);
      HandlerSends.add(delivery);
    }
    if (++this.#unpolled >= POLL_INTERVAL) this.poll();
    return delivery;
  }

  #remove(number: number): Delivery | undefined {
    const delivery = this.#pending.get(number);
    const topic = delivery && this.#topics.get(delivery.topic);
    if (!topic) return undefined;
    this.#pending.delete(number);
    topic.bytes -= delivery.bytes;
    this.#bytes -= delivery.bytes;
    return delivery;
  }

  /** The Rust client keeps the failures of batches. */
  #keepFailure(delivery: Delivery): void {
    const { session } = this;
    const refusal = delivery.failure instanceof FlotillaError ? delivery.failure : undefined;
    this.#hasIgnoredFailure = true;
    if (refusal && session.refused.size < REFUSED_MAX) session.refused.add(delivery);
    if (this.#isClosed || now() < this.#warnedAt + WARNING_INTERVAL_MS) return;
    this.#warnedAt = now();
    const error = refusal ?? session.handle.unseenFailure();
    if (error) session.warn(`a send that is not awaited yet has failed: ${error.message}`);
  }

  /** Throws the first failure that the application has not seen. */
  async #report(): Promise<void> {
    if (!this.#hasIgnoredFailure) return;
    this.#hasIgnoredFailure = false;
    const refusal = this.session.reportRefused(({ outbox }) => outbox === this);
    try {
      await call(this.handle, "flush");
    } finally {
      this.#releaseIfIdle();
    }
    if (refusal) throw refusal;
  }

  /** Lets the process exit, and an unclosed producer be garbage collected. */
  #releaseIfIdle(): void {
    if (this.#pending.size > 0) return;
    this.#release?.();
    this.#release = undefined;
    wakers.delete(this.#id);
    if (!this.#hasIgnoredFailure) this.session.outboxes.delete(this);
  }
}

/** The addon would take a missing value for a tombstone. */
export function checkValue(value: unknown): void {
  check.that("value", value, value !== undefined, "bytes, a string or null");
}

/** An estimate. The addon has not validated the types yet. */
function sizeOf(value: api.Data | null, key: api.Data | null | undefined): number {
  return RECORD_OVERHEAD + (value?.length ?? 0) + (key?.length ?? 0);
}

/** Adds the headers of the caller's OpenTelemetry context. */
function traced(fields: api.SendOptions | undefined): object | undefined {
  const groups = traceHeaders();
  if (groups.length === 0) return fields;
  const given: unknown = fields?.headers ?? [];
  const isIterable = typeof given === "object" && given !== null && Symbol.iterator in given;
  const headers = isIterable ? [...(given as Iterable<unknown>)] : check.isPlainObject(given) && Object.entries(given);
  if (!headers) return fields;
  const own = new Set(headers.map((pair) => (Array.isArray(pair) ? (pair[0] as unknown) : undefined)));
  // Further headers would mix two contexts.
  if (own.has("traceparent")) return { ...fields, headers };
  return { ...fields, headers, traceHeaders: groups.map((group) => group.filter(([name]) => !own.has(name))) };
}
