// Validates a new record and converts it to its message.

import { create } from "@bufbuild/protobuf";
import * as check from "../check.js";
import { createError, invalid } from "../errors.js";
import * as pb from "../generated/flotilla/v1/records_pb.js";
import type { RecordOptions } from "../options.js";
import { type Data, ROUTING_KEY } from "../records.js";
import * as tracing from "../tracing.js";

/** Every topic accepts a record of this size. A higher `maxBatchBytes` raises the limit. */
export const RECORD_MAX_BYTES = 1 << 20;
const LARGE_RECORD_MAX_BYTES = 64 << 20;
const HEADERS_MAX = 1000;
const DELAY_MAX_MS = 3650 * check.DAY_MS;
/** Upper bounds for tags, lengths and times. */
const RECORD_OVERHEAD = 48;
const HEADER_OVERHEAD = 12;

type Header = [string, Buffer];

export interface Prepared {
  wire: pb.Record;
  timestampMs: number;
  /** The size to which the record limit applies. */
  contentBytes: number;
  /** An upper bound for the encoded size. */
  size: number;
  context?: tracing.Context;
  /** The index at which each group of injected headers starts. */
  injected: number[];
}

export const checkValue = check.nullable(check.bytes);
const checkPair = check.rule("a pair of a name and a value", (value) => Array.isArray(value) && value.length === 2);

export const RECORD_RULES: check.Rules<RecordOptions> = {
  key: checkValue,
  headers: check.rule(
    "an object, a Map or an array of [name, value] pairs",
    (value) => check.isPlainObject(value) || (typeof value === "object" && value !== null && Symbol.iterator in value),
  ),
  messageId: check.nullable(check.text),
  routingKey: check.nullable(check.text),
  delayMs: check.milliseconds(0, DELAY_MAX_MS),
  expireAfterMs: check.milliseconds(1, DELAY_MAX_MS),
  ttlMs: check.milliseconds(1, DELAY_MAX_MS),
  timestampMs: check.integer(1, Date.UTC(10_000, 0) - 1),
};

/** Copies all bytes, so that the caller can reuse its buffers. `options` must have passed {@link RECORD_RULES}. */
export function prepare(value: Data | null, options: RecordOptions): Prepared {
  checkValue("value", value);
  const { key = null, messageId, delayMs, ttlMs, expireAfterMs = ttlMs } = options;
  if (ttlMs !== undefined && options.expireAfterMs !== undefined) {
    throw invalid("both expireAfterMs and its other name ttlMs are set: pass only one");
  }
  if (expireAfterMs !== undefined && delayMs !== undefined && expireAfterMs <= delayMs) {
    const name = ttlMs === undefined ? "expireAfterMs" : "ttlMs";
    throw invalid(`invalid ${name} ${expireAfterMs}: pass more than the delayMs of ${delayMs}, because both start now`);
  }
  let headers = headersOf(options);
  const payloadBytes =
    Buffer.byteLength(value ?? "") + Buffer.byteLength(key ?? "") + Buffer.byteLength(messageId ?? "");
  const sizeWith = (list: Header[]) =>
    list.reduce((sum, [name, data]) => sum + Buffer.byteLength(name) + data.length, payloadBytes);
  if (sizeWith(headers) > LARGE_RECORD_MAX_BYTES) {
    throw createError(
      "BATCH_TOO_LARGE",
      `the record has ${sizeWith(headers)} bytes and the limit is ${LARGE_RECORD_MAX_BYTES}: split it, or send a reference to the data`,
    );
  }

  const { parent: context, groups = [] } = tracing.outgoing(headers);
  const injected = [];
  for (const group of groups) {
    const traced = [...headers, ...group.map(([name, text]): Header => [name, Buffer.from(text)])];
    // Tracing must not push a valid record over a limit.
    if (group.length === 0 || traced.length > HEADERS_MAX || sizeWith(traced) > RECORD_MAX_BYTES) continue;
    injected.push(headers.length);
    headers = traced;
  }

  const sentAt = Date.now();
  const after = (start: number, ms?: number) => (ms === undefined ? undefined : BigInt(start + Math.ceil(ms)));
  const wire = create(pb.RecordSchema, {
    value: value === null ? undefined : Buffer.from(value),
    key: key === null ? undefined : Buffer.from(key),
    headers: headers.map(([key, value]) => ({ key, value })),
    messageId: messageId ?? undefined,
    // The node adds the durations to its own time. Version 0.4 reads only the times.
    delayMs: after(0, delayMs),
    expireAfterMs: after(0, expireAfterMs),
    deliverAtMs: after(sentAt, delayMs),
    expireAtMs: after(sentAt, expireAfterMs),
  });
  const contentBytes = sizeWith(headers);
  const size = contentBytes + RECORD_OVERHEAD + HEADER_OVERHEAD * headers.length;
  return { wire, timestampMs: options.timestampMs ?? sentAt, contentBytes, size, context, injected };
}

/** Removes the last group of injected headers from each record. Returns whether there was any. */
export function dropInjected(records: Prepared[]): boolean {
  const traced = records.filter(({ injected }) => injected.length > 0);
  for (const record of traced) {
    for (const { key, value } of record.wire.headers.splice(record.injected.pop() ?? Infinity)) {
      const bytes = Buffer.byteLength(key) + value.length;
      record.contentBytes -= bytes;
      record.size -= bytes + HEADER_OVERHEAD;
    }
  }
  return traced.length > 0;
}

export function headersOf({ headers = [], routingKey }: RecordOptions): Header[] {
  const list: Header[] = [];
  for (const pair of Symbol.iterator in headers ? headers : Object.entries(headers)) {
    checkPair("header", pair);
    const [name, value] = pair;
    check.text("header name", name);
    check.bytes(`header ${name}`, value);
    if (!routingKey || name !== ROUTING_KEY) list.push([name, Buffer.from(value)]);
  }
  if (routingKey) list.push([ROUTING_KEY, Buffer.from(routingKey)]);
  if (list.length > HEADERS_MAX) {
    throw invalid(`the record has ${list.length} headers and the limit is ${HEADERS_MAX}: move some into the value`);
  }
  return list;
}
