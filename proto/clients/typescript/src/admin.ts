// The administrative calls whose arguments or results differ from those of the addon.

import { call } from "./calls.js";
import * as check from "./check.js";
import { withJson } from "./json.js";
import type {
  ChangeOptions,
  GetJobOptions,
  JobPosition,
  ListJobsOptions,
  QueueDepthOptions,
  QueueGroupOptions,
  SelectJobsOptions,
} from "./options.js";
import { addressOf } from "./records.js";
import type { JobCounts, JobStatus, QueueDepth } from "./results.js";
import type { Session } from "./session.js";

// The names of options.
export const CHANGE = "dryRun confirm signal";
export const SELECTION = "group key messageId filter positions signal";
export const TOPIC =
  "partitions replicationFactor retentionMs retentionBytes maxBatchBytes dedupWindowMs cleanup labels";
const RETRIES =
  "maxDeliveries backoffMs backoffMaxMs backoffMultiplier backoffJitter deadLetterTopic deadLetterCopyValue";
const FLOW = "maxInFlight order filter maxRate canaryPercent priorityBy fairBy maxInFlightPerTenant";
export const POLICY = `leaseMs ${RETRIES} ${FLOW} settings`;

export function change(options: ChangeOptions): object {
  const { confirm } = options;
  if (!Array.isArray(confirm)) return options;
  const ids = confirm.map((effect: unknown) => check.isPlainObject(effect) && effect.id);
  check.that("confirm", confirm, ids.every(Boolean), "a boolean or the effects of a dry run");
  return { ...options, confirm: ids };
}

export function policy(options: Omit<QueueGroupOptions, "group">): object {
  const { maxRate } = options;
  if (maxRate === undefined || maxRate === null) return change(options);
  check.that("maxRate", maxRate, check.isPlainObject(maxRate), "an object such as { records, periodMs }");
  check.options(maxRate, "records periodMs");
  return { ...change(options), maxRate: [maxRate.records, maxRate.periodMs] };
}

export function selection(topic: string, options: SelectJobsOptions): Record<string, unknown> {
  const { positions } = options;
  return { ...options, topic, positions: Array.isArray(positions) ? positions.map(positionOf) : positions };
}

export async function queueDepth({ handle }: Session, group: string, options: QueueDepthOptions): Promise<QueueDepth> {
  check.options(options, "topic signal");
  type Native<T> = T & { inTransaction: number };
  const complete = <T extends JobCounts>({ inTransaction, ...counts }: Native<T>) => {
    const blocked = counts.blocked + inTransaction;
    const depth = counts.available + counts.acquired + counts.delayed + blocked + counts.archiving;
    return { ...counts, blocked, depth, unsettled: depth };
  };
  const total = await call<Native<QueueDepth>>(handle, "queue_depth", { ...options, group });
  const partitions = total.partitions as Native<QueueDepth["partitions"][number]>[];
  return { ...complete(total), partitions: partitions.map(complete) };
}

export async function getJob(
  { handle }: Session,
  topic: string,
  position: string | JobPosition,
  options: GetJobOptions,
): Promise<JobStatus> {
  check.options(options, "group signal");
  return statusOf(await call(handle, "get_job", { ...options, topic, position: positionOf(position) }));
}

export async function retryJob(
  { handle }: Session,
  topic: string,
  position: string | JobPosition,
  options: GetJobOptions,
): Promise<JobStatus["state"]> {
  check.options(options, "group signal");
  return call(handle, "retry_job", { ...options, topic, position: positionOf(position) });
}

export async function* listJobs(
  { handle }: Session,
  topic: string,
  options: ListJobsOptions,
): AsyncIterableIterator<JobStatus> {
  check.options(options, `${SELECTION} states pageSize`);
  const args = selection(topic, options);
  let [jobs, pageToken]: [JobStatus[], string | null] = [[], null];
  do {
    [jobs, pageToken] = await call<[JobStatus[], string | null]>(handle, "list_jobs", { ...args, pageToken });
    yield* jobs.map(statusOf);
  } while (pageToken);
}

function positionOf(given: unknown): unknown {
  return check.isPlainObject(given) ? [given.partition, given.offset] : given;
}

function statusOf(job: JobStatus): JobStatus {
  return withJson({ ...job, address: addressOf(job) });
}
