// The values that the application receives.

import * as check from "./check.js";
import { describe, invalid } from "./errors.js";
import type { Handle } from "./native.js";
import type { JsonValue, TopicPartitionOffset } from "./options.js";
import { inProcessSpan } from "./tracing.js";

const ROUTING_KEY = "routing-key";
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** @internal */
export type Fields = Pick<
  ConsumedRecord,
  "topic" | "partition" | "offset" | "value" | "key" | "headers" | "timestampMs" | "messageId" | "schemaId"
> & { readonly schemas?: Schemas | undefined };

/** @internal Any handle of the client that has received a record. */
type Schemas = Pick<Handle, "toJson">;

/** @internal Reads records in the format of native/records.rs. Their bytes are views of the chunk. */
export class Chunk {
  readonly #bytes: Buffer;
  readonly #view: DataView;
  readonly #schemas: Schemas;
  #at = 0;
  #topic = "";

  constructor(bytes: Buffer, schemas: Schemas) {
    this.#schemas = schemas;
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  get hasEnded(): boolean {
    return this.#at === this.#bytes.length;
  }

  next(): Fields {
    const topic = (this.#topic = this.#text() ?? this.#topic);
    const partition = this.#integer();
    const offset = this.#view.getBigUint64(this.#at, true);
    const timestampMs = this.#view.getFloat64(this.#at + 8, true);
    this.#at += 16;
    const value = this.#data();
    const key = this.#data();
    const headers: [string, Buffer][] = [];
    for (let left = this.#integer(); left > 0; left--) {
      headers.push([this.#text() ?? "", this.#data() ?? Buffer.alloc(0)]);
    }
    const messageId = this.#text();
    const schemaId = this.#integer();
    return {
      topic,
      partition,
      offset,
      value,
      key,
      headers,
      timestampMs,
      messageId,
      schemaId: schemaId < 0 ? null : schemaId,
      schemas: this.#bytes[this.#at++] === 1 ? this.#schemas : undefined,
    };
  }

  #integer(): number {
    return this.#view.getInt32((this.#at += 4) - 4, true);
  }

  #data(): Buffer | null {
    const length = this.#integer();
    return length < 0 ? null : this.#bytes.subarray(this.#at, (this.#at += length));
  }

  #text(): string | null {
    const length = this.#integer();
    return length < 0 ? null : this.#bytes.toString("utf8", this.#at, (this.#at += length));
  }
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
  /** Set if the value has a schema. It is converted on demand, because the application may have its own deserializer. */
  readonly #schemas: Schemas | undefined;

  /** @internal */
  constructor(fields: Fields, group: string | undefined) {
    this.topic = fields.topic;
    this.partition = fields.partition;
    this.offset = fields.offset;
    this.value = fields.value;
    this.key = fields.key;
    this.headers = fields.headers;
    this.timestampMs = fields.timestampMs;
    this.messageId = fields.messageId;
    this.schemaId = fields.schemaId;
    this.#group = group;
    this.#schemas = fields.schemas;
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

  /** Decodes the value as JSON, with its schema if it has one, or throws `InvalidArgumentError`. */
  json(): JsonValue {
    try {
      const text = this.value && this.#schemas?.toJson(this.topic, this.value, this.schemaId, this.headers);
      return JSON.parse(text ?? UTF8.decode(this.value ?? undefined));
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

/** A job that a queue group has dead-lettered. Its topic, partition and offset are those of the original record. */
export class DeadLetter extends ConsumedRecord {
  /** Newer clusters can add causes, which appear as `UNSPECIFIED`. */
  readonly cause: "MAX_DELIVERIES" | "REJECTED" | "EXPIRED" | "INVALID_RECORD" | "UNSPECIFIED";
  /** The failure that the last worker reported. */
  readonly reason: string;
  /** Where the last attempt failed, innermost frame first. */
  readonly stack: string | null;
  /** The number of failed attempts. */
  readonly attempts: number;
  /** The offset in the dead-letter topic, which selects this dead letter for a replay or purge. */
  readonly storedOffset: bigint;
  /** Milliseconds since the Unix epoch. */
  readonly firstDeliveryMs: number | null;
  readonly deadLetteredMs: number | null;
  readonly traceId: string | null;
  /** If false, `key` and `value` are `null` because only a reference to the record was stored. */
  readonly hasContent: boolean;

  /** @internal */
  constructor(native: NativeDeadLetter, schemas: Schemas) {
    super(new Chunk(native.record, schemas).next(), native.group);
    this.cause = native.cause;
    this.reason = native.reason;
    this.stack = native.stack || null;
    this.attempts = native.attempts;
    this.storedOffset = native.storedOffset;
    this.firstDeliveryMs = native.firstDelivery?.getTime() || null;
    this.deadLetteredMs = native.deadLetteredAt.getTime() || null;
    this.traceId = native.traceId;
    this.hasContent = native.hasContent;
  }
}

/** @internal */
export interface NativeDeadLetter extends DeadLetter {
  record: Buffer;
  group: string;
  firstDelivery: Date | null;
  deadLetteredAt: Date;
}

export function addressOf({ topic, partition, offset }: TopicPartitionOffset): string {
  return `${topic}/${partition}@${offset}`;
}

/** Not enumerable, so that the object is still deeply equal to a literal. */
const TO_JSON: PropertyDescriptor = {
  configurable: true,
  writable: true,
  value(this: object) {
    return toJson(this);
  },
};

/** Adds `toJSON` to a plain object or a Map. */
export function withJson<T extends object>(value: T): T {
  return Object.defineProperty(value, "toJSON", TO_JSON);
}

/** `JSON.stringify` throws for a bigint. It becomes a decimal string, because a number could lose precision. */
function toJson(value: object): Record<string, unknown> {
  const entries = value instanceof Map ? [...(value as Map<number, unknown>)] : Object.entries(value);
  return Object.fromEntries(entries.map(([key, field]) => [key, typeof field === "bigint" ? String(field) : field]));
}

/** Converts the addon's offsets by partition. */
export function offsetsOf(offsets: Record<number, bigint>): Map<number, bigint> {
  return withJson(new Map(Object.entries(offsets).map(([partition, offset]) => [Number(partition), offset])));
}
