// The producer, and the mapping of keys to partitions.

import { addon, call, callNow } from "./calls.js";
import * as check from "./check.js";
import type * as api from "./index.js";
import type { Data, Receipt } from "./index.js";
import type { Handle } from "./native.js";
import { Outbox, PRODUCER_OPTIONS, producerArguments } from "./outbox.js";
import type { Session } from "./session.js";

/** Returns the partition of a key or message ID in a topic with `partitions` partitions. */
export function partitionFor(key: Data, partitions: number, partitioner: api.Partitioner = "murmur2"): number {
  return addon.partitionFor({ key, partitions, partitioner });
}

/** An idempotent producer, which stores the records of each partition once and in the order of the calls. */
export class Producer {
  readonly #handle: Handle;
  readonly #outbox: Outbox;

  /** @internal With `sendsJobs`, it takes the names of queues in place of topics, and values as JSON. */
  constructor(session: Session, options: api.ProducerOptions, sendsJobs = false) {
    check.options(options, PRODUCER_OPTIONS);
    const args = { ...producerArguments(options), sendsJobs };
    this.#handle = callNow(session.handle, "producer", args);
    this.#outbox = new Outbox(session, this.#handle, options);
  }

  /** @internal Returns the topic of a queue's jobs. After a send, this needs no request. */
  topicOf(queue: string): Promise<string> {
    return call(this.#handle, "queue_topic", { name: queue });
  }

  /**
   * Buffers a record, and resolves when a majority of the replicas has stored it. A `null` value is a tombstone. The
   * record carries the caller's OpenTelemetry context. Invalid arguments throw synchronously. A record above 1 MiB
   * rejects if it exceeds the topic's `maxBatchBytes`.
   *
   * For high throughput, await {@link ready} instead of each record. If you ignore the promise, {@link flush} or
   * {@link close} reports its failure, or else the process exits with code 1.
   */
  send(topic: string, value: Data | null, options?: api.SendOptions): Promise<Receipt> {
    return this.#outbox.send(topic, value, options);
  }

  /** Like {@link send}, but stores the records atomically, at consecutive offsets. Returns the receipt of the first. */
  sendBatch(
    topic: string,
    records: readonly (api.NewRecord | Data)[],
    options: api.SendBatchOptions,
  ): Promise<Receipt> {
    return this.#outbox.sendBatch(topic, records, options);
  }

  /**
   * Waits until fewer than `bufferBytes` are unacknowledged, and fewer than seven eighths of them in `topic`. As with a
   * writable stream, `send` itself never waits.
   */
  ready(options?: api.ReadyOptions): Promise<void> {
    return this.#outbox.ready(options);
  }

  /** Waits for all records sent so far, and rejects with the first failure whose promise was ignored. */
  async flush(options: api.CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await this.#outbox.flush(options);
  }

  /** Flushes the producer and rejects further records. If `signal` is aborted, the remaining records fail. */
  async close(options: api.CallOptions = {}): Promise<void> {
    check.options(options, "signal");
    await this.#outbox.close(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
