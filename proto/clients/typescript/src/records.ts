// The values that the application receives.

import * as check from "./check.js";
import { describe, invalid } from "./errors.js";
import type * as pb from "./generated/flotilla/v1/records_pb.js";
import { toJson } from "./json.js";
import { inProcessSpan } from "./tracing.js";

export const ROUTING_KEY = "routing-key";
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Bytes, or text that is sent as UTF-8. */
export type Data = string | Uint8Array;

/** An end of a partition, an offset, or the first record that was appended at or after a time. */
export type Position = "earliest" | "latest" | bigint | Date;

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

export interface TopicPartitionOffset extends TopicPartition {
  readonly offset: bigint;
}

/** Where a record is stored. */
export interface Receipt extends TopicPartitionOffset {
  /** Whether an earlier attempt, or a record with the same message ID, had already been stored there. */
  readonly duplicate: boolean;
}

/** @internal */
export interface WireRecord extends TopicPartitionOffset {
  timestampMs: bigint;
  schemaId?: number;
  record?: pb.Record;
}

/** A stored record. */
export class ConsumedRecord implements TopicPartitionOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
  /** The payload, or `null` for a tombstone. */
  readonly value: Buffer | null;
  readonly key: Buffer | null;
  readonly headers: readonly (readonly [string, Buffer])[];
  /** The producer's time, in milliseconds since the Unix epoch. */
  readonly timestampMs: number;
  readonly messageId: string | null;
  readonly schemaId: number | null;
  readonly #group: string | undefined;

  /** @internal */
  constructor(wire: WireRecord, group: string | undefined) {
    const { record } = wire;
    this.topic = wire.topic;
    this.partition = wire.partition;
    this.offset = wire.offset;
    // These are copies, because a view would keep the whole response in memory.
    this.value = record?.value ? Buffer.from(record.value) : null;
    this.key = record?.key ? Buffer.from(record.key) : null;
    this.headers = record?.headers.map(({ key, value }) => [key, Buffer.from(value)]) ?? [];
    this.timestampMs = Number(wire.timestampMs);
    this.messageId = record?.messageId ?? null;
    this.schemaId = wire.schemaId ?? null;
    this.#group = group;
  }

  /** The topic, partition and offset, such as `emails/0@3`. */
  get address(): string {
    return addressOf(this);
  }

  get routingKey(): string | null {
    return this.header(ROUTING_KEY)?.toString() ?? null;
  }

  /** Returns the last value of a header. */
  header(name: string): Buffer | null {
    return this.headers.findLast(([key]) => key === name)?.[1] ?? null;
  }

  /** Decodes the value as JSON, or throws `InvalidArgumentError`. Like `JSON.parse`, it does not check the type. */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  json(): any {
    try {
      return JSON.parse(UTF8.decode(this.value ?? undefined));
    } catch (error) {
      throw invalid(
        `the value of ${this.address} is not JSON: ${this.value?.length ? describe(error) : "it is empty"}`,
      );
    }
  }

  /** For `JSON.stringify`. Offsets become decimal strings, and bytes have the usual form of a `Buffer`. */
  toJSON(): Record<string, unknown> {
    return toJson(this);
  }

  /** Runs `callback` in a `process` span, in the record's OpenTelemetry context. A worker does this for its handler. */
  async withSpan<T>(callback: () => T | PromiseLike<T>): Promise<T> {
    check.callback("callback", callback);
    return inProcessSpan(this, this.#group, callback);
  }
}

/** Returns `topic/partition`, for messages and as a map key. */
export function nameOf({ topic, partition }: TopicPartition): string {
  return `${topic}/${partition}`;
}

export function addressOf(position: TopicPartitionOffset): string {
  return `${nameOf(position)}@${position.offset}`;
}
