// Creates, lists, pauses, purges and deletes queues: a topic with a queue group of the same name.

import { durationMs, timestampDate, timestampFromMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { AlreadyExistsError, amend, createError, NotFoundError } from "../errors.js";
import { Groups, type SeekGroupResponse } from "../generated/flotilla/v1/groups_pb.js";
import {
  type DeleteQueueResponse,
  Queue,
  QueueOverview_State,
  type QueueOverview as WireOverview,
} from "../generated/flotilla/v1/queue_pb.js";
import { fromWire as errorFromWire } from "../net/status.js";
import type { Transport } from "../net/transport.js";
import type { CallOptions, ChangeOptions, DeleteQueueOptions, PauseOptions, QueueOptions } from "../options.js";
import type { Session } from "../session.js";
import * as topics from "../topics.js";
import * as changes from "./changes.js";
import * as queueGroups from "./queue-groups.js";

const STATES = ["idle", "active", "paused", "failing"] as const;
/** The last second of the year 9999. */
const UNTIL_RESUMED_MS = 253_402_300_799_000;

/** `idle` without workers. `failing` if the last three attempts have failed, or all those of the last hour. */
export type QueueState = (typeof STATES)[number];

/** A queue group's jobs by state, and its recent results. The counts may be slightly stale. */
export interface QueueOverview {
  readonly name: string;
  readonly topics: readonly string[];
  /** `unspecified` for a state that is newer than this package. */
  readonly state: QueueState | "unspecified";
  /** All unsettled jobs, including those that wait for a transaction or for their dead letter. */
  readonly depth: number;
  readonly waiting: number;
  readonly delayed: number;
  readonly running: number;
  readonly retrying: number;
  /** The dead letters that were not replayed or purged. An upper bound if their topic is shared. */
  readonly dead: number;
  /** The workers with a stream. */
  readonly workers: number;
  /** The longest time for which an unsettled job has been due. */
  readonly oldestAgeMs: number | null;
  readonly completedPerMinute: number;
  readonly failedPerMinute: number;
  /** The attempts that have failed since the last acknowledgement. */
  readonly consecutiveFailures: number;
  /** The first line of the latest failure's reason. `null` without permission to read the topic. */
  readonly lastError: string | null;
  /** A time in the year 9999 means until it is resumed. */
  readonly pausedUntil: Date | null;
  /** Whether a leader did not report, so that the counts are lower bounds. */
  readonly partial: boolean;
}

export interface QueueDeletion extends changes.Changed {
  readonly deletedTopics: readonly string[];
  /** The topics that remain, each with the reason. */
  readonly keptTopics: Readonly<Record<string, string>>;
}

/** @internal */
export async function create(session: Session, name: string, options: QueueOptions): Promise<changes.Changed> {
  check.options(options, { ...topics.TOPIC_RULES, ...queueGroups.POLICY_RULES });
  const { transport, routes } = session;
  const value = { queue: queueGroups.toWire(name, [], options), topic: topics.toWire(name, options) };
  let effects: readonly changes.Effect[] = [];
  try {
    const response = await changes.send(transport, `create queue ${name}`, { case: "createQueue", value }, options);
    ({ effects } = queueGroups.fromResponse(transport, response));
    if (!options.dryRun) routes.forget(name);
  } catch (error) {
    if (!(error instanceof AlreadyExistsError)) throw error;
    await queueGroups.compare(transport, name, options);
  }
  if (topics.givenSettings(options).length > 0) {
    await topics.compare(session, name, options).catch((error: unknown) => {
      // There may be no such topic after a dry run, or if the queue reads others.
      if (!(error instanceof NotFoundError)) throw error;
    });
  }
  return { effects };
}

/** @internal */
export async function list(transport: Transport, options: CallOptions, groupId?: string): Promise<QueueOverview[]> {
  check.options(options, { signal: check.signal });
  const queues = [];
  let pageToken = "";
  do {
    const page = await transport.callAny("list queues", Queue.method.listQueues, { groupId, pageToken }, options);
    queues.push(...page.queues.map(fromWire));
    pageToken = page.nextPageToken;
  } while (pageToken);
  return queues;
}

/** @internal */
export async function overview(transport: Transport, name: string, options: CallOptions): Promise<QueueOverview> {
  const [queue] = await list(transport, options, name);
  if (!queue) throw createError("NOT_FOUND", `queue ${name} does not exist: create it first`);
  return queue;
}

/** @internal */
export async function pause(transport: Transport, name: string, options: PauseOptions): Promise<void> {
  check.options(options, { durationMs: check.milliseconds(1000, 365 * check.DAY_MS), signal: check.signal });
  const untilMs = options.durationMs === undefined ? UNTIL_RESUMED_MS : Date.now() + Math.ceil(options.durationMs);
  await setPausedUntil(transport, name, untilMs, { signal: options.signal });
}

/** @internal */
export async function setPausedUntil(
  transport: Transport,
  name: string,
  untilMs: number | undefined,
  options: CallOptions,
): Promise<void> {
  // The request would also apply to a consumer group.
  await queueGroups.describe(transport, name, options);
  const request = {
    group: { groupId: name, pausedUntil: untilMs === undefined ? undefined : timestampFromMs(untilMs) },
    updateMask: { paths: ["paused_until"] },
  };
  const operation = `${untilMs === undefined ? "resume" : "pause"} queue ${name}`;
  await transport.callAny(operation, Groups.method.updateGroup, request, options);
}

/** @internal */
export async function purge(transport: Transport, name: string, options: ChangeOptions): Promise<changes.Changed> {
  check.options(options, changes.CHANGE_RULES);
  const change = { case: "purgeQueue", value: name } as const;
  const { effects, result } = await changes.send(transport, `purge queue ${name}`, change, options);
  const { errors } = result.value as SeekGroupResponse;
  if (!errors[0]?.error) return { effects };
  const error = errorFromWire(errors[0].error);
  throw amend(error, { message: `${errors.length} partition(s) of queue ${name} were not purged: ${error.message}` });
}

/** @internal */
export async function remove(
  { routes, transport }: Session,
  name: string,
  options: DeleteQueueOptions,
): Promise<QueueDeletion> {
  check.options(options, { force: check.boolean, missingOk: check.boolean, ...changes.CHANGE_RULES });
  try {
    const change = { case: "deleteQueue", value: { groupId: name, force: options.force } } as const;
    const { effects, result } = await changes.send(transport, `delete queue ${name}`, change, options);
    const { deletedTopics, keptTopics } = result.value as DeleteQueueResponse;
    if (!options.dryRun) for (const topic of deletedTopics) routes.forget(topic);
    return { deletedTopics, keptTopics: { ...keptTopics }, effects };
  } catch (error) {
    if (!(options.missingOk && error instanceof NotFoundError)) throw error;
    return { deletedTopics: [], keptTopics: {}, effects: [] };
  }
}

function fromWire(wire: WireOverview): QueueOverview {
  const stateToWire = (state: QueueState) => QueueOverview_State[state.toUpperCase() as Uppercase<QueueState>];
  return {
    name: wire.groupId,
    topics: wire.topics,
    state: STATES.find((state) => stateToWire(state) === wire.state) ?? "unspecified",
    depth: Number(wire.depth),
    waiting: Number(wire.waiting),
    delayed: Number(wire.delayed),
    running: Number(wire.running),
    retrying: Number(wire.retrying),
    dead: Number(wire.dead),
    workers: Number(wire.workers),
    oldestAgeMs: wire.oldestAge ? durationMs(wire.oldestAge) : null,
    completedPerMinute: wire.completedPerMinute,
    failedPerMinute: wire.failedPerMinute,
    consecutiveFailures: Number(wire.consecutiveFailures),
    lastError: wire.lastError || null,
    pausedUntil: wire.pausedUntil ? timestampDate(wire.pausedUntil) : null,
    partial: wire.partial,
  };
}
