// Jobs for the unit tests of handlers.

import { create } from "@bufbuild/protobuf";
import * as check from "../check.js";
import { DeliverySchema } from "../generated/flotilla/v1/queue_pb.js";
import type { RecordOptions } from "../options.js";
import { prepare, RECORD_RULES } from "../produce/record.js";
import { Job } from "../queue/job.js";
import type { Data } from "../records.js";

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

const { key, headers, messageId, routingKey, timestampMs } = RECORD_RULES;
const RULES: check.Rules<JobFields> = {
  ...{ key, headers, messageId, routingKey, timestampMs },
  topic: check.name,
  partition: check.partition,
  offset: check.offset,
  attempt: check.integer(1, 1000),
  schemaId: check.integer(1, 2 ** 31 - 1),
  signal: check.signal,
  cancelSignal: check.signal,
};

/** Creates a job that you can pass to a handler without a cluster. */
export function createJob(value: Data | null, fields: JobFields = {}): Job {
  check.options(fields, RULES);
  const { topic = "test", partition, offset, attempt = 1, schemaId, signal = new AbortController().signal } = fields;
  const { cancelSignal = new AbortController().signal } = fields;
  const { wire: record, timestampMs } = prepare(value, fields);
  const delivery = create(DeliverySchema, {
    topic,
    partition,
    offset,
    record,
    schemaId,
    timestampMs: BigInt(timestampMs),
    deliveryCount: attempt,
  });
  return new Job(delivery, "test", {
    controller: { signal },
    isLost: () => signal.aborted,
    cancelSignal: () => cancelSignal,
  });
}
