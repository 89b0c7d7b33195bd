// Appends batches to one partition exactly once. One batch is in flight at a time, so a failure never affects the
// sequence number of another batch.

import { setImmediate } from "node:timers/promises";
import { checksum, encodeBatch, Log } from "../codec/batch.js";
import { loadZstd } from "../codec/compression.js";
import { amend, createError, FlotillaError } from "../errors.js";
import { Admin } from "../generated/flotilla/v1/admin_pb.js";
import type { ProduceResponse } from "../generated/flotilla/v1/log_pb.js";
import { Compression, type RecordBatch } from "../generated/flotilla/v1/records_pb.js";
import { type InitProducerResponse, Transactions } from "../generated/flotilla/v1/transactions_pb.js";
import type { Routes } from "../net/routes.js";
import { fromWire } from "../net/status.js";
import { nameOf, type TopicPartition } from "../records.js";
import { type Carrier, inSendSpan } from "../tracing.js";
import type { Scope } from "../transactions/scope.js";
import { now, sleep } from "../waiting.js";
import type { Outcome } from "./delivery.js";
import { dropInjected, type Prepared, RECORD_MAX_BYTES } from "./record.js";

export const BATCH_MAX_RECORDS = 10_000;
/** A partition can discard an idle producer's state after five minutes, and would then store a retry again. */
const RETRY_WINDOW_MS = 240_000;
/** The records of a batch share its last deadline, so their deadlines may differ by at most this much. */
export const DEADLINE_SPREAD_MS = 1000;
const IDENTITY_LOST = ["PRODUCER_STATE_EXPIRED", "INVALID_PRODUCER_EPOCH", "PRODUCER_FENCED", "OUT_OF_ORDER_SEQUENCE"];

/** One call of `send`, or of `sendBatch` if `isAtomic`. */
export interface Entry {
  records: Prepared[];
  size: number;
  deadline: number;
  partition?: number;
  isAtomic?: boolean;
  expectedOffset?: bigint;
  settle: (outcome: Outcome) => void;
  /** Later entries of the same batch with the same message ID. They share this entry's outcome. */
  repeats?: Entry[];
}

/** What all partitions of a producer share. */
export interface Shared {
  readonly routes: Routes;
  /** The client's partitions that `max_backlog` throttles. */
  readonly backlogged: Set<TopicPartition>;
  readonly compression: Compression;
  readonly batchBytes: number;
  readonly schemaId: number | undefined;
  readonly signal: AbortSignal;
  /** The transaction of all records, which supplies the producer ID and epoch. */
  readonly scope: Scope | undefined;
  sendsJobs?: boolean;
  throttledUntil: number;
  identity?: Promise<InitProducerResponse>;
}

export class Sender {
  #queue: Entry[] = [];
  #isRunning = false;
  /** Lowered when the topic rejects a batch for its size. */
  #batchBytes: number;
  /** The last known size limit of a record. A larger record causes a lookup. */
  #recordBytes = RECORD_MAX_BYTES;
  #topicId = "";
  #identity: Shared["identity"];
  #stamp: { producerId: bigint; producerEpoch: bigint; baseSequence: bigint };
  /** The start of the first attempt that may have stored the batch. Only the wall clock advances during a suspend. */
  #uncertainSince: { monotonic: number; wall: number } | undefined;

  constructor(
    private readonly shared: Shared,
    private readonly target: TopicPartition,
  ) {
    this.#batchBytes = shared.batchBytes;
    const { producerId = 0n, producerEpoch = 0n } = shared.scope?.identity ?? {};
    this.#stamp = { producerId, producerEpoch, baseSequence: 0n };
  }

  get hasQueued(): boolean {
    return this.#queue.length > 0;
  }

  add(entry: Entry): void {
    this.#queue.push(entry);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Records that are sent in the same turn of the event loop share a batch.
    await setImmediate();
    while (this.hasQueued) {
      let entries = this.#takeBatch();
      if (entries.some((entry) => largestRecord(entry) > this.#recordBytes)) {
        entries = await this.#failOversized(entries);
      }
      if (entries.length === 0) continue;
      try {
        const rest = await this.#send(entries);
        if (rest.length > 0) this.#queue = rest.concat(this.#queue);
      } catch (cause) {
        const error = amend(cause, { outcomeUnknown: this.#uncertainSince !== undefined });
        for (const entry of entries) settle(entry, error);
        if (error.outcomeUnknown) this.#nextEpoch();
      }
      this.shared.backlogged.delete(this.target);
    }
    this.#isRunning = false;
  }

  #takeBatch(): Entry[] {
    const [first] = this.#queue;
    let bytes = 0;
    const end = this.#queue.findIndex((entry, index) => {
      bytes += entry.size;
      if (!first || index === 0) return false;
      const isFull = bytes > this.#batchBytes || index === BATCH_MAX_RECORDS;
      return isFull || entry.deadline > first.deadline + DEADLINE_SPREAD_MS || (first.isAtomic ?? entry.isAtomic);
    });
    return this.#queue.splice(0, end === -1 ? Infinity : end);
  }

  /** Fails the entries with a record above the topic's current limit, and returns the others. */
  async #failOversized(entries: Entry[]): Promise<Entry[]> {
    const { routes, signal } = this.shared;
    const { topic } = this.target;
    const options = { timeoutMs: (entries.at(-1)?.deadline ?? 0) - now(), signal };
    let failure: FlotillaError | undefined;
    try {
      const { config } = await routes.transport.callAny(
        `describe topic ${topic}`,
        Admin.method.getTopic,
        { topic },
        options,
      );
      this.#recordBytes = Math.max(RECORD_MAX_BYTES, config?.maxBatchBytes ?? 0);
    } catch (cause) {
      failure = amend(cause, { outcomeUnknown: false });
    }
    const remedy = `split it, or raise maxBatchBytes of topic ${topic}`;
    const allowed = [];
    for (const entry of entries) {
      const bytes = largestRecord(entry);
      if (bytes <= this.#recordBytes) {
        allowed.push(entry);
      } else {
        const message = `the record has ${bytes} bytes and the limit is ${this.#recordBytes}: ${remedy}`;
        settle(entry, failure ?? createError("BATCH_TOO_LARGE", message));
      }
    }
    return allowed;
  }

  /** Retries the entries as one batch. Returns those that must be sent in another batch. */
  async #send(entries: Entry[]): Promise<Entry[]> {
    const { routes, compression, signal } = this.shared;
    const deadline = entries.at(-1)?.deadline ?? 0;
    const records = entries.flatMap((entry) => entry.records);
    const base = records[0]?.timestampMs ?? 0;
    for (const { wire, timestampMs } of records) wire.timestampDelta = BigInt(timestampMs - base);
    if (compression === Compression.ZSTD) await loadZstd();
    const batch = encodeBatch(
      records.map(({ wire }) => wire),
      BigInt(base),
      compression,
    );
    batch.schemaId = this.shared.schemaId;
    batch.transactional = this.shared.scope !== undefined;
    const options = {
      timeoutMs: deadline - now(),
      signal,
      shouldRetry: (error: FlotillaError) => this.#recover(error),
    };
    return inSendSpan(this.target, records, (carrier) =>
      routes.transport.retry(`produce to ${nameOf(this.target)}`, options, async (timeoutMs) => {
        await this.#prepare(deadline, timeoutMs);
        return this.#attempt(entries, batch, carrier, Math.min(timeoutMs, deadline - now()));
      }),
    );
  }

  /** Waits for the quota and a producer ID. */
  async #prepare(deadline: number, timeoutMs: number): Promise<void> {
    const { shared } = this;
    const {
      throttledUntil,
      routes: { transport },
    } = shared;
    if (throttledUntil > now()) await sleep(Math.min(throttledUntil, deadline) - now(), shared.signal);
    if (throttledUntil >= deadline) {
      throw createError("QUOTA_EXCEEDED", "the producer is throttled", { action: "RETRY" });
    }
    if (now() >= deadline) throw createError("REQUEST_TIMED_OUT", "the record was still queued", { action: "RETRY" });
    if (this.#identity || shared.scope) return;
    this.#identity = shared.identity ??= transport.call(
      transport.preferred,
      Transactions.method.initProducer,
      {},
      timeoutMs,
      shared.signal,
    );
    try {
      const { producerId, producerEpoch } = await this.#identity;
      this.#stamp = { producerId, producerEpoch, baseSequence: 0n };
    } catch (error) {
      this.#discardIdentity();
      throw error;
    }
  }

  #attempt(entries: Entry[], batch: RecordBatch, carrier: Carrier, timeoutMs: number): Promise<Entry[]> {
    const { routes, scope } = this.shared;
    return routes.atLeader(this.target, timeoutMs, this.shared.signal, async ({ endpoint, topicId }, signal) => {
      if (this.#topicId && this.#topicId !== topicId) {
        if (scope) throw createError("TRANSACTION_ABORTABLE", `topic ${this.target.topic} was deleted and recreated`);
        this.#nextEpoch();
      }
      this.#topicId = topicId;
      const earlier = this.#uncertainSince;
      if (earlier && Math.max(now() - earlier.monotonic, Date.now() - earlier.wall) >= RETRY_WINDOW_MS) {
        throw createError(
          "REQUEST_TIMED_OUT",
          `${nameOf(this.target)} did not confirm the batch within four minutes, and a later retry could store it twice`,
        );
      }
      Object.assign(batch, this.#stamp);
      batch.crc32c = checksum(batch);
      // The node times out first, because its error is more specific.
      const nodeTimeoutMs = Math.max(1, Math.floor(0.9 * timeoutMs));
      const request = {
        ...this.target,
        ...carrier,
        topicId,
        batch,
        timeoutMs: nodeTimeoutMs,
        expectedOffset: entries[0]?.expectedOffset,
        jobs: this.shared.sendsJobs,
        transactionalId: scope?.identity.transactionalId,
      };
      signal.throwIfAborted();
      scope?.touch();
      this.#uncertainSince ??= { monotonic: now(), wall: Date.now() };
      const response = await routes.transport
        .call(endpoint, Log.method.produce, request, timeoutMs, signal)
        .catch((error: unknown) => {
          if (error instanceof FlotillaError && !error.outcomeUnknown && error.reason !== "CLOSED") {
            this.#uncertainSince = earlier;
          }
          throw error;
        });
      if (response.throttleTimeMs) this.shared.throttledUntil = now() + Number(response.throttleTimeMs);
      if (response.error) {
        if (!response.error.outcomeUnknown) this.#uncertainSince = earlier;
        return this.#split(entries, fromWire(response.error), response);
      }
      this.#uncertainSince = undefined;
      this.#stamp.baseSequence += BigInt(batch.recordCount);
      return this.#acknowledge(entries, response, earlier !== undefined);
    });
  }

  #acknowledge(entries: Entry[], { baseOffset, duplicate }: ProduceResponse, wasRetried: boolean): Entry[] {
    // If only the message IDs matched an earlier batch, the records without an ID were not stored.
    const coversOnlyIds = duplicate && !wasRetried && entries.some(messageIdOf);
    const rest = [];
    for (const [index, entry] of entries.entries()) {
      if (coversOnlyIds && !messageIdOf(entry)) rest.push(entry);
      else settle(entry, { ...this.target, offset: baseOffset + BigInt(index), duplicate });
    }
    return rest;
  }

  /** Returns the entries that a rejection does not concern, or throws it if it concerns all. */
  #split(entries: Entry[], error: FlotillaError, { recordErrors }: ProduceResponse): Entry[] {
    if (error.reason === "BATCH_TOO_LARGE" && entries.length === 1) {
      if (!this.#uncertainSince && dropInjected(entries.flatMap(({ records }) => records))) return entries;
      const remedy = `send less at once, or raise maxBatchBytes of topic ${this.target.topic}`;
      throw amend(error, { message: `${error.message}; ${remedy}` });
    }
    const isForIds =
      recordErrors.length > 0 && ["ALREADY_EXISTS", "INVALID_RECORD"].includes(error.reason) && !error.metadata.subject;
    // The partition checks the sequence number before the IDs, so no earlier attempt was stored.
    if (isForIds) this.#uncertainSince = undefined;
    if (this.#uncertainSince || entries[0]?.isAtomic || error.retriable) throw error;
    if (isForIds && error.reason === "INVALID_RECORD") {
      const unique = mergeRepeats(entries);
      if (unique.length < entries.length) return unique;
    }
    const rest = new Set(entries);
    for (const { index, error: wire } of recordErrors) {
      const entry = entries[index];
      if (!entry || !rest.delete(entry)) continue;
      const cause = wire ? fromWire(wire) : error;
      const offset = cause.reason === "ALREADY_EXISTS" && cause.metadata.offset;
      settle(entry, offset ? { ...this.target, offset: BigInt(offset), duplicate: true } : cause);
    }
    if (rest.size < entries.length) return [...rest];
    if (error.reason !== "BATCH_TOO_LARGE") throw error;
    const bytes = entries.reduce((sum, { size }) => sum + size, 0);
    const limit = Number(error.metadata.limit);
    this.#batchBytes = limit < bytes ? limit : bytes / 2;
    return entries;
  }

  /** Prepares the next attempt, and returns whether it is safe. */
  #recover(error: FlotillaError): boolean {
    if ("max_backlog" in error.metadata) this.shared.backlogged.add(this.target);
    else this.shared.backlogged.delete(this.target);
    if (!IDENTITY_LOST.includes(error.reason) && error.action !== "REINIT_PRODUCER") {
      return error.retriable || error.outcomeUnknown;
    }
    if (this.shared.scope) return false;
    this.#discardIdentity();
    // A new ID would defeat deduplication, or hide that the partition has lost acknowledged records.
    return !this.#uncertainSince && error.reason !== "OUT_OF_ORDER_SEQUENCE";
  }

  #discardIdentity(): void {
    if (this.shared.identity === this.#identity) this.shared.identity = undefined;
    this.#identity = undefined;
  }

  /** Fences earlier attempts, so that a delayed one cannot be stored after later records. */
  #nextEpoch(): void {
    this.#stamp.producerEpoch++;
    this.#stamp.baseSequence = 0n;
    this.#uncertainSince = undefined;
  }
}

function largestRecord({ records }: Entry): number {
  return records.reduce((largest, { contentBytes }) => Math.max(largest, contentBytes), 0);
}

function messageIdOf(entry: Entry): string | undefined {
  return entry.records[0]?.wire.messageId;
}

function settle(entry: Entry, outcome: Outcome): void {
  entry.settle(outcome);
  for (const repeat of entry.repeats ?? []) {
    settle(repeat, outcome instanceof FlotillaError ? outcome : { ...outcome, duplicate: true });
  }
}

function mergeRepeats(entries: Entry[]): Entry[] {
  const unique = new Map<string | Entry, Entry>();
  for (const entry of entries) {
    const key = messageIdOf(entry) ?? entry;
    const first = unique.get(key);
    if (first) (first.repeats ??= []).push(entry);
    else unique.set(key, entry);
  }
  return [...unique.values()];
}
