// Gets, lists, retries, cancels and reschedules jobs.

import { durationFromMs, type Timestamp, timestampDate, timestampFromDate } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { createError, invalid } from "../errors.js";
import { Job_State, Queue, type Job as WireJob } from "../generated/flotilla/v1/queue_pb.js";
import { withJson } from "../json.js";
import { atMostOnce, isTransient } from "../net/retry.js";
import type {
  CancelOptions,
  GetJobOptions,
  JobPosition,
  ListJobsOptions,
  RescheduleOptions,
  SelectJobsOptions,
} from "../options.js";
import { addressOf } from "../records.js";
import type { Session } from "../session.js";

const STATES = [
  "waiting",
  "delayed",
  "running",
  "retrying",
  "dead",
  "cancelled",
  "finished",
  "expired",
  "skipped",
  "settled",
  "uncommitted",
  "deleted",
  "unknown",
] as const;

/**
 * `unknown` means that there is no record at the position, and `deleted` that retention has removed it. A job is
 * `settled` if the node no longer knows how it ended.
 */
export type JobState = (typeof STATES)[number];

/** The state of a job in one queue group. Finished, cancelled and skipped jobs have no attempts, error or worker. */
export interface JobStatus extends JobPosition {
  readonly topic: string;
  /** The topic, partition and offset, such as `emails/0@3`. */
  readonly address: string;
  /** `unspecified` for a state that is newer than this package. */
  readonly state: JobState | "unspecified";
  /** The failed attempts, plus the running one. */
  readonly attempts: number;
  /** The first 256 bytes of the reason of the last failed attempt. */
  readonly lastError: string | null;
  /** Where that attempt failed, innermost frame first. It has the bytes that `lastError` leaves. */
  readonly stack: string | null;
  /** The member ID or the address of the worker that holds it, or else of the last one that failed. */
  readonly worker: string | null;
  /** When a waiting, delayed or retrying job became or becomes due. */
  readonly due: Date | null;
  /** Set while it is running. */
  readonly leaseExpires: Date | null;
  /** Whether it was cancelled while running, so that this attempt is its last. */
  readonly cancelRequested: boolean;
  /** The first 1,024 bytes of its key. */
  readonly key: Buffer | null;
  readonly messageId: string | null;
  /** The trace in which it was produced. */
  readonly traceId: string | null;
  /** When it was stored. */
  readonly enqueued: Date | null;
}

/** The unsettled jobs that a cancellation has matched. All counts are 0 if there were none. */
export interface Cancellation {
  /** These jobs are not delivered afterwards, unless a seek reopens them. */
  cancelled: number;
  /** A worker holds them, and may still acknowledge them. */
  leased: number;
  /** Like `leased`, but an open transaction settles them. */
  pendingCommit: number;
  /** Replayed dead letters, which cannot be cancelled below feature level 16. */
  replayed: number;
  /** Not cancelled, because they are becoming dead letters. */
  archiving: number;
  /** Whether the jobs in `leased` and `pendingCommit` are not delivered again, as from feature level 16. */
  coversLeased: boolean;
}

/** The unsettled jobs that `rescheduleJobs` has matched. */
export interface Rescheduling {
  rescheduled: number;
  /** Unchanged, because a worker holds them or an open transaction settles them. */
  leased: number;
}

const SELECTION_RULES: check.Rules<SelectJobsOptions> = {
  group: check.group,
  key: check.bytes,
  messageId: check.text,
  filter: check.text,
  positions: check.rule(
    "an array of at most 10000 { partition, offset }",
    (value) => Array.isArray(value) && value.length <= 10_000,
  ),
  signal: check.signal,
};
const LIST_RULES: check.Rules<ListJobsOptions> = {
  ...SELECTION_RULES,
  states: (name, states) => {
    check.rule('an array such as ["waiting", "running"]', Array.isArray)(name, states);
    for (const state of states as unknown[]) check.oneOf(...STATES)("state", state);
  },
  pageSize: check.integer(1, 1000),
};
const CANCEL_RULES: check.Rules<CancelOptions> = {
  ...SELECTION_RULES,
  dryRun: check.boolean,
  revokeLeases: check.boolean,
};
const RESCHEDULE_RULES: check.Rules<RescheduleOptions> = {
  ...CANCEL_RULES,
  due: check.rule("a valid Date", check.isDate),
  delayMs: check.milliseconds(0, 366 * check.DAY_MS),
};

/** @internal */
export async function get(
  { routes, transport }: Session,
  topic: string,
  position: string | JobPosition,
  options: GetJobOptions,
): Promise<JobStatus> {
  check.name("topic", topic);
  check.options(options, { group: check.group, signal: check.signal });
  const { group = topic, signal } = options;
  const request = { groupId: group, topic, ...positionToWire(topic, position) };
  await routes.lookup(topic, { signal });
  return fromWire(await transport.callAny(`get a job of group ${group}`, Queue.method.getJob, request, { signal }));
}

/** @internal */
export async function retry(
  { routes, transport }: Session,
  topic: string,
  position: string | JobPosition,
  options: GetJobOptions,
): Promise<JobStatus["state"]> {
  check.name("topic", topic);
  check.options(options, { group: check.group, signal: check.signal });
  const { group = topic, signal } = options;
  const request = { groupId: group, topic, ...positionToWire(topic, position) };
  await routes.lookup(topic, { signal });
  const operation = `retry a job of group ${group}`;
  const { previousState } = await transport.callAny(operation, Queue.method.retryJob, request, atMostOnce(signal));
  return stateFromWire(previousState);
}

/** @internal */
export async function* list(
  { routes, transport }: Session,
  topic: string,
  options: ListJobsOptions,
): AsyncIterableIterator<JobStatus> {
  check.name("topic", topic);
  check.options(options, LIST_RULES);
  const { group = topic, positions, states, pageSize, signal } = options;
  const selector = selectorOf(topic, options, "at most");
  // On the wire, an empty array matches all jobs.
  if (positions?.length === 0 || states?.length === 0) return;
  const request = { groupId: group, topic, selector, states: states?.map(stateToWire), pageSize, pageToken: "" };
  await routes.lookup(topic, { signal });
  do {
    const page = await transport.callAny(`list jobs of group ${group}`, Queue.method.listJobs, request, { signal });
    yield* page.jobs.map(fromWire);
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
}

/** @internal */
export async function cancel({ transport }: Session, topic: string, options: CancelOptions): Promise<Cancellation> {
  check.name("topic", topic);
  check.options(options, CANCEL_RULES);
  const { group = topic, positions, dryRun = false, revokeLeases, signal } = options;
  const selector = selectorOf(topic, options, "exactly");
  const request = { groupId: group, topic, ...selector, validateOnly: dryRun, revokeLeases, pageToken: "" };
  const total = { cancelled: 0, leased: 0, pendingCommit: 0, replayed: 0, archiving: 0 };
  if (positions?.length === 0) return { ...total, coversLeased: false };
  const retry = { signal, shouldRetry: isTransient };
  let coversLeased = true;
  do {
    const page = await transport.callAny(`cancel jobs of group ${group}`, Queue.method.cancel, request, retry);
    for (const name of Object.keys(total) as (keyof typeof total)[]) total[name] += Number(page[name]);
    if (!page.coversLeased) coversLeased = false;
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
  if (revokeLeases && total.leased > 0) {
    const message = `the node ignored revokeLeases (${total.leased} still leased): upgrade the cluster to feature level 17`;
    throw createError("UNSUPPORTED_VERSION", message);
  }
  return { ...total, coversLeased };
}

/** @internal */
export async function reschedule(
  { routes, transport }: Session,
  topic: string,
  options: RescheduleOptions,
): Promise<Rescheduling> {
  check.name("topic", topic);
  check.options(options, RESCHEDULE_RULES);
  const { group = topic, positions, due, delayMs, dryRun = false, revokeLeases, signal } = options;
  if ((due === undefined) === (delayMs === undefined)) {
    throw invalid("invalid time: pass exactly one of due and delayMs");
  }
  const request = {
    groupId: group,
    topic,
    selector: selectorOf(topic, options, "exactly"),
    due: due && timestampFromDate(due),
    delay: delayMs === undefined ? undefined : durationFromMs(Math.ceil(delayMs)),
    validateOnly: dryRun,
    revokeLeases,
    pageToken: "",
  };
  const total = { rescheduled: 0, leased: 0 };
  if (positions?.length === 0) return total;
  await routes.lookup(topic, { signal });
  const retry = { signal, shouldRetry: isTransient };
  do {
    const page = await transport.callAny(`reschedule jobs of group ${group}`, Queue.method.reschedule, request, retry);
    total.rescheduled += Number(page.rescheduled);
    total.leased += Number(page.leased);
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
  return total;
}

function selectorOf(
  topic: string,
  { key, messageId, filter, positions }: SelectJobsOptions,
  amount: "exactly" | "at most",
) {
  const count = [key, messageId, filter, positions].filter((given) => given !== undefined).length;
  if (count === 0 && amount === "at most") return undefined;
  if (count !== 1) throw invalid(`invalid selection: pass ${amount} one of key, messageId, filter and positions`);
  return {
    key: key === undefined ? undefined : Buffer.from(key),
    messageId,
    filter: filter === undefined ? undefined : { expression: filter },
    positions: positions?.map((position) => positionToWire(topic, position)),
  };
}

function positionToWire(topic: string, given: string | JobPosition): JobPosition {
  const position = typeof given === "string" ? parseAddress(topic, given) : given;
  check.rule("a receipt, a job, an address or { partition, offset }", check.isPlainObject)("position", position);
  const { partition, offset } = position;
  check.partition("partition", partition);
  check.offset("offset", offset);
  return { partition, offset };
}

function parseAddress(topic: string, address: string): JobPosition {
  const [, name, partition = "", offset = ""] = /^([^/]+)\/(\d{1,19})@(\d{1,19})$/.exec(address) ?? [];
  check.rule(`${topic}/PARTITION@OFFSET, such as "${topic}/0@3"`, () => name === topic)("address", address);
  return { partition: Number(partition), offset: BigInt(offset) };
}

function stateFromWire(wire: Job_State): JobStatus["state"] {
  return STATES.find((state) => stateToWire(state) === wire) ?? "unspecified";
}

function stateToWire(state: JobState): Job_State {
  return Job_State[state.toUpperCase() as Uppercase<JobState>];
}

function fromWire(wire: WireJob): JobStatus {
  const date = (time: Timestamp | undefined) => (time ? timestampDate(time) : null);
  return withJson({
    topic: wire.topic,
    partition: wire.partition,
    offset: wire.offset,
    state: stateFromWire(wire.state),
    attempts: wire.attempts,
    lastError: wire.lastError || null,
    worker: wire.worker || null,
    due: date(wire.due),
    leaseExpires: date(wire.leaseExpires),
    cancelRequested: wire.cancelRequested,
    key: wire.key ? Buffer.from(wire.key) : null,
    messageId: wire.messageId || null,
    traceId: wire.traceId || null,
    enqueued: date(wire.enqueued),
    address: addressOf(wire),
    stack: wire.stack || null,
  });
}
