// The entry point `flotilla-client/testing`: helpers for the tests of applications.

import { addon } from "./calls.js";
import * as check from "./check.js";
import { Job } from "./job.js";
import type { Data, RecordOptions } from "./options.js";
import { checkValue, KEY_OPTIONS } from "./outbox.js";

export { type ServerOptions, startServer, type TestServer } from "./testing/server.js";

export interface JobFields extends Omit<RecordOptions, "delayMs" | "expireAfterMs" | "ttlMs"> {
  /** Default `test`. */
  topic?: string | undefined;
  /** Default 0. */
  partition?: number | undefined;
  /** Default 0. */
  offset?: bigint | undefined;
  /** Default 1. */
  attempt?: number | undefined;
  schemaId?: number | undefined;
  /** Becomes `job.signal`. Aborting it also sets `job.leaseLost`. */
  signal?: AbortSignal | undefined;
  /** Becomes `job.cancelSignal`. */
  cancelSignal?: AbortSignal | undefined;
}

/** Creates a job that you can pass to a handler without a cluster. */
export function createJob(value: Data | null, fields: JobFields = {}): Job {
  check.options(fields, `${KEY_OPTIONS} timestampMs topic partition offset attempt schemaId signal cancelSignal`);
  const { topic = "test", partition = 0, offset = 0n, attempt = 1, timestampMs = Date.now() } = fields;
  const { messageId = null, schemaId = null } = fields;
  const { signal = new AbortController().signal, cancelSignal = new AbortController().signal } = fields;
  checkValue(value);
  addon.checkTopic("topic", topic);
  check.range("partition", partition, 0, 9999);
  check.that("offset", offset, typeof offset === "bigint" && offset >= 0n, "a bigint from 0, such as 42n");
  check.range("attempt", attempt, 1, 1000);
  check.range("schemaId", fields.schemaId, 1, 2 ** 31 - 1);
  const [key, bytes, headers] = addon.encodeRecord({ ...fields, value });
  const record = { topic, partition, offset, value: bytes, key, headers, timestampMs, messageId, schemaId };
  const lease = { isLost: () => signal.aborted, signal: () => signal, cancelSignal: () => cancelSignal };
  return new Job(record, attempt, "test", lease);
}
