// Converts the arguments and results of administrative calls that differ from those of the addon.

import * as check from "./check.js";
import type { QueueGroupOptions, SelectJobsOptions } from "./options.js";
import { addressOf, withJson } from "./records.js";
import type { JobCounts, JobStatus } from "./results.js";

// The names of options.
export const CHANGE = "dryRun confirm signal";
export const SELECTION = "group key messageId filter positions signal";
export const CANCEL = `${SELECTION} dryRun revokeLeases`;
export const TOPIC =
  "partitions replicationFactor retentionMs retentionBytes maxBatchBytes dedupWindowMs cleanup labels";
const RETRIES =
  "maxDeliveries backoffMs backoffMaxMs backoffMultiplier backoffJitter deadLetterTopic deadLetterCopyValue";
const FLOW = "maxInFlight order filter maxRate canaryPercent priorityBy fairBy maxInFlightPerTenant";
export const POLICY = `start leaseMs ${RETRIES} ${FLOW} settings`;

/** The names of the options must have been validated. */
export function argumentsOf(options: QueueGroupOptions & Pick<SelectJobsOptions, "positions">): object {
  const { maxRate, confirm, positions } = options;
  const args: Record<string, unknown> = { ...options };
  if (maxRate !== undefined && maxRate !== null) {
    check.that("maxRate", maxRate, check.isPlainObject(maxRate), "an object such as { records, periodMs }");
    check.options(maxRate, "records periodMs");
    args.maxRate = [maxRate.records, maxRate.periodMs];
  }
  if (Array.isArray(confirm)) {
    const ids = confirm.map((effect: unknown) => check.isPlainObject(effect) && effect.id);
    check.that("confirm", confirm, ids.every(Boolean), "a boolean or the effects of a dry run");
    args.confirm = ids;
  }
  return { ...args, positions: Array.isArray(positions) ? positions.map(positionOf) : positions };
}

export function positionOf(given: unknown): unknown {
  if (!check.isPlainObject(given)) return given;
  const { topic, partition, offset } = given;
  const hasAddress = typeof topic === "string" && typeof partition === "number" && typeof offset === "bigint";
  return hasAddress ? addressOf({ topic, partition, offset }) : [partition, offset];
}

export function statusOf(job: JobStatus): JobStatus {
  return withJson({ ...job, address: addressOf(job) });
}

/** The addon counts the jobs in transactions separately, and returns no sums. */
export function countsOf<T extends JobCounts>(native: T): T {
  const { inTransaction, ...counts } = native as T & { inTransaction: number };
  const blocked = counts.blocked + inTransaction;
  const depth = counts.available + counts.acquired + counts.delayed + blocked + counts.archiving;
  return { ...(counts as unknown as T), blocked, depth, unsettled: depth };
}
