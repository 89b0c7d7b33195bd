// Reads one partition from one position. A seek replaces the cursor.

import { decodeBatch, Log } from "../codec/batch.js";
import { loadZstd } from "../codec/compression.js";
import {
  amend,
  createError,
  type FlotillaError,
  NotFoundError,
  OffsetOutOfRangeError,
  unavailable,
} from "../errors.js";
import type { Leader as Replica } from "../generated/flotilla/v1/errors_pb.js";
import type { FetchedPartition } from "../generated/flotilla/v1/log_pb.js";
import { Compression, IsolationLevel } from "../generated/flotilla/v1/records_pb.js";
import { ATTEMPT_TIMEOUT_MS } from "../net/retry.js";
import type { Leader, Routes } from "../net/routes.js";
import { fromWire } from "../net/status.js";
import { ConsumedRecord, nameOf, type TopicPartition } from "../records.js";
import { Condition, now, sleep } from "../waiting.js";
import { resolveOffset } from "./offsets.js";

const MAX_WAIT_MS = 5000;
/** After a follower has failed, the rack is not sent for this long. The leader may reach one that this client cannot. */
const FOLLOWER_BACKOFF_MS = 30_000;
const REDIRECTS: readonly string[] = ["NOT_LEADER", "FENCED_LEADER_EPOCH", "LEADER_NOT_AVAILABLE"];

/** The next offset to read, with what identifies the log that it refers to. */
export interface Checkpoint {
  readonly offset: bigint | "earliest" | "latest";
  readonly leaderEpoch?: bigint;
  readonly topicId?: string;
  /** If set, the checkpoint is a placeholder for the result of this lookup. */
  readonly locate?: (signal: AbortSignal) => Promise<Checkpoint>;
}

/** What the cursors of a reader or consumer share. */
export interface FetchContext {
  readonly routes: Routes;
  readonly group: string | undefined;
  readonly isolation: IsolationLevel;
  readonly outOfRange: "fail" | "earliest" | "latest";
  readonly filter: string | undefined;
  readonly rack: string | undefined;
  readonly partitionBytes: number;
  /** The offsets at which partitions stop, by name, if there are any. Compaction can raise them. */
  readonly ends: Map<string, bigint>;
  onReadable(cursor: Cursor): void;
}

export class Cursor {
  /** Set after the last record before a permanent error has been taken. */
  error: FlotillaError | undefined;
  /** The position when the application last requested records or committed. */
  processed: Checkpoint;
  readonly #closing = new AbortController();
  readonly #drained = new Condition();
  /** The response that the application is reading. One more is fetched meanwhile. */
  #records: Generator<ConsumedRecord, undefined> | undefined;
  #fetchFrom: Checkpoint;
  #throttleMs = 0;
  #follower: Replica | undefined;
  #omitRackUntil = 0;

  /** `position` follows the records that `take` returns. */
  constructor(
    private readonly context: FetchContext,
    readonly source: TopicPartition,
    public position: Checkpoint,
  ) {
    this.#fetchFrom = this.processed = position;
    void this.#run();
  }

  take(): ConsumedRecord | undefined {
    try {
      const record = this.#records?.next().value;
      if (record) return record;
    } catch (error) {
      this.error = amend(error);
      this.close();
    }
    this.#records = undefined;
    this.#drained.notify();
    return undefined;
  }

  close(): void {
    this.#closing.abort();
  }

  /** Whether the partition has an end that `position` has reached. */
  hasEnded({ offset }: Checkpoint = this.position): boolean {
    const end = this.context.ends.get(nameOf(this.source));
    return end !== undefined && typeof offset === "bigint" && offset >= end;
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    const { routes, group } = this.context;
    // The coordinator revokes the partitions of a deleted topic.
    const shouldRetry = (error: FlotillaError) =>
      error instanceof OffsetOutOfRangeError
        ? this.#reset(error)
        : error.retriable || (group !== undefined && error instanceof NotFoundError);
    while (!this.error && !this.hasEnded(this.#fetchFrom)) {
      let records, error;
      try {
        records = await routes.transport.retry(
          `fetch from ${nameOf(this.source)}`,
          { timeoutMs: Infinity, signal, shouldRetry },
          () => this.#fetch(signal),
        );
      } catch (cause) {
        error = this.#explain(amend(cause));
      }
      await this.#drained.until(() => !this.#records, Infinity, signal);
      if (signal.aborted) return;
      this.#records = records;
      this.error = error;
      this.context.onReadable(this);
    }
  }

  async #fetch(signal: AbortSignal) {
    const { routes, isolation } = this.context;
    if (this.#throttleMs > 0) await sleep(this.#throttleMs, signal);
    if (this.#fetchFrom.locate) this.#fetchFrom = await this.#fetchFrom.locate(signal);
    const offset = await resolveOffset(routes, this.source, this.#fetchFrom.offset, isolation, signal);
    this.#fetchFrom = { ...this.#fetchFrom, offset };
    const fetched = await routes.atLeader(this.source, ATTEMPT_TIMEOUT_MS, signal, (leader, signal) =>
      this.#attempt(leader, offset, signal),
    );
    if (fetched.batches.some((batch) => batch.compression === Compression.ZSTD)) await loadZstd();
    this.#fetchFrom = { ...this.#fetchFrom, offset: fetched.nextOffset, leaderEpoch: fetched.leaderEpoch };
    const { ends } = this.context;
    const until = ends.get(nameOf(this.source));
    // The records that replace the removed ones can be beyond the end.
    if (until !== undefined && fetched.compacted && fetched.lastStableOffset > until) {
      ends.set(nameOf(this.source), fetched.lastStableOffset);
    }
    return this.#decode(fetched, offset, this.#fetchFrom, ends.get(nameOf(this.source)));
  }

  async #attempt(
    { endpoint, epoch, topicId }: Leader,
    fetchOffset: bigint,
    signal: AbortSignal,
  ): Promise<FetchedPartition> {
    const { routes, group, isolation, filter, partitionBytes } = this.context;
    if ((this.#fetchFrom.topicId ?? topicId) !== topicId) {
      const reason = group ? "UNKNOWN_TOPIC_OR_PARTITION" : "OFFSET_OUT_OF_RANGE";
      throw createError(reason, `topic ${this.source.topic} was deleted and recreated`, {
        metadata: { new_topic_id: topicId },
      });
    }
    this.#fetchFrom = { ...this.#fetchFrom, topicId };
    const lastFetchedEpoch = this.#fetchFrom.leaderEpoch;
    const request = {
      partitions: [
        { ...this.source, topicId, fetchOffset, currentLeaderEpoch: epoch, lastFetchedEpoch, maxBytes: partitionBytes },
      ],
      minBytes: 1,
      maxWaitMs: MAX_WAIT_MS,
      isolationLevel: isolation,
      filter: filter ? { expression: filter } : undefined,
      sparse: true,
    };
    const fetched = await this.#followRedirects(endpoint, epoch, signal, async (at, rackId) => {
      const timeoutMs = MAX_WAIT_MS + ATTEMPT_TIMEOUT_MS;
      const response = await routes.transport.call(at, Log.method.fetch, { ...request, rackId }, timeoutMs, signal);
      this.#throttleMs = Number(response.throttleTimeMs);
      const [partition] = response.partitions;
      if (!partition) throw unavailable(`${at} returned no partition`);
      return partition;
    });
    if (fetched.divergingOffset !== undefined) {
      const message = `a forced recovery has lost the records from offset ${fetched.divergingOffset}`;
      throw createError("OFFSET_OUT_OF_RANGE", message, {
        metadata: { diverging_offset: String(fetched.divergingOffset) },
      });
    }
    if (fetched.error) throw fromWire(fetched.error);
    return fetched;
  }

  /** Fetches from the follower that the leader has named. Errors come only from the leader. */
  async #followRedirects(
    leader: string,
    epoch: bigint,
    signal: AbortSignal,
    call: (endpoint: string, rack: string) => Promise<FetchedPartition>,
  ): Promise<FetchedPartition> {
    for (;;) {
      const rack = now() >= this.#omitRackUntil ? (this.context.rack ?? "") : "";
      if (this.#follower?.leaderEpoch !== epoch) {
        const fetched = await call(leader, rack);
        if (!fetched.preferredReadReplica) return fetched;
        this.#follower = fetched.preferredReadReplica;
      }
      const fetched = await call(this.#follower.endpoint, rack).catch(() => signal.throwIfAborted());
      if (fetched && !fetched.error) return fetched;
      this.#follower = undefined;
      const isRedirect = fetched?.error && REDIRECTS.includes(fromWire(fetched.error).reason);
      if (!isRedirect) this.#omitRackUntil = now() + FOLLOWER_BACKOFF_MS;
    }
  }

  /** Decodes one batch at a time, which bounds the memory for decompressed records. */
  *#decode(
    fetched: FetchedPartition,
    from: bigint,
    end: Checkpoint,
    until?: bigint,
  ): Generator<ConsumedRecord, undefined> {
    const { topic, partition } = this.source;
    const allowsGaps = fetched.sparse || this.context.isolation === IsolationLevel.READ_COMMITTED;
    let next = from;
    const checkGap = (offset: bigint) => {
      if (allowsGaps || offset <= next) return;
      throw createError("CORRUPT_BATCH", `offsets ${next} to ${offset - 1n} of ${nameOf(this.source)} are missing`);
    };
    for (const batch of fetched.batches) {
      for (const [index, record] of decodeBatch(batch, nameOf(this.source)).entries()) {
        const offset = batch.baseOffset + (record.offsetDelta ?? BigInt(index));
        if (offset < next) continue;
        checkGap(offset);
        if (until !== undefined && offset >= until) {
          this.position = { ...end, offset: next > until ? next : until };
          return;
        }
        next = offset + 1n;
        this.position = { ...end, offset: next };
        const timestampMs = batch.baseTimestamp + record.timestampDelta;
        yield new ConsumedRecord(
          { topic, partition, offset, timestampMs, record, schemaId: batch.schemaId },
          this.context.group,
        );
      }
    }
    checkGap(fetched.nextOffset);
    this.position = end;
  }

  /** Applies the `outOfRange` option, and returns whether to continue. */
  #reset({ message, metadata }: FlotillaError): boolean {
    const { outOfRange, routes } = this.context;
    if (outOfRange === "fail") return false;
    const offset = metadata.diverging_offset ? BigInt(metadata.diverging_offset) : outOfRange;
    this.#fetchFrom = metadata.new_topic_id ? { offset: "earliest" } : { offset, topicId: this.#fetchFrom.topicId };
    const next = this.#fetchFrom.offset;
    const position = typeof next === "string" ? `the ${next} offset` : `offset ${next}`;
    routes.transport.warn(`${message}; ${nameOf(this.source)} continues at ${position}`);
    return true;
  }

  #explain(error: FlotillaError): FlotillaError {
    if (!(error instanceof OffsetOutOfRangeError)) return error;
    return amend(error, {
      message: `${error.message}; seek in ${nameOf(this.source)}, or set outOfRange to "earliest" or "latest"`,
      metadata: { ...error.metadata, topic: this.source.topic, partition: String(this.source.partition) },
    });
  }
}
