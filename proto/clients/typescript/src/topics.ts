// Topic administration.

import { isDeepStrictEqual } from "node:util";
import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import * as changes from "./admin/changes.js";
import * as check from "./check.js";
import { AlreadyExistsError, createError, invalid, NotFoundError } from "./errors.js";
import {
  Admin,
  type Topic as WireTopic,
  TopicConfig_Cleanup,
  type Warnings,
} from "./generated/flotilla/v1/admin_pb.js";
import { hadNoEffect, isTransient, type Warn } from "./net/retry.js";
import type { CallOptions, ChangeOptions, CreateTopicOptions, DeleteTopicOptions, TopicOptions } from "./options.js";
import type { Session } from "./session.js";

type TopicSettings = { readonly [K in Exclude<keyof TopicOptions, "signal">]: Exclude<TopicOptions[K], undefined> };

/** A topic with its effective settings. `null` means unlimited or disabled. */
export interface Topic extends TopicSettings {
  readonly name: string;
  /** Changes if the topic is deleted and recreated. */
  readonly id: string;
}

const CLEANUPS: Record<Topic["cleanup"], TopicConfig_Cleanup> = {
  delete: TopicConfig_Cleanup.DELETE,
  compact: TopicConfig_Cleanup.COMPACT,
  "compact+delete": TopicConfig_Cleanup.COMPACT_DELETE,
};
/** For older nodes, which omit the settings that have their defaults. */
const DEFAULT_RETENTION_MS = 7 * check.DAY_MS;
const DEFAULT_MAX_BATCH_BYTES = 1 << 20;
const USAGE_TIMEOUT_MS = 2000;
const CLEANUP_NAMES = Object.keys(CLEANUPS) as Topic["cleanup"][];

/** @internal */
export const TOPIC_RULES: check.Rules<TopicOptions> = {
  partitions: check.integer(1, 10_000),
  replicationFactor: check.integer(1, 7),
  retentionMs: check.nullable(check.milliseconds(1000, 36_500 * check.DAY_MS)),
  retentionBytes: check.nullable(check.integer(1024, Number.MAX_SAFE_INTEGER)),
  maxBatchBytes: check.integer(1024, 64 << 20),
  dedupWindowMs: check.nullable(check.milliseconds(1000, 7 * check.DAY_MS)),
  cleanup: check.oneOf(...CLEANUP_NAMES),
  labels: check.rule(
    "an object with string values",
    (value) => check.isPlainObject(value) && Object.values(value).every((label) => typeof label === "string"),
  ),
  signal: check.signal,
};

const UPDATE_PATHS: Record<keyof TopicSettings, string> = {
  partitions: "partition_count",
  replicationFactor: "replication_factor",
  retentionMs: "config.retention",
  retentionBytes: "config.retention_bytes",
  maxBatchBytes: "config.max_batch_bytes",
  dedupWindowMs: "config.dedup_window",
  cleanup: "config.cleanup",
  labels: "labels",
};

/** @internal */
export async function create(session: Session, topic: string, options: CreateTopicOptions): Promise<Topic> {
  check.options(options, { ...TOPIC_RULES, existOk: check.boolean });
  const { existOk, signal } = options;
  const request = { topic: toWire(topic, options) };
  try {
    const shouldRetry = existOk ? isTransient : hadNoEffect;
    const created = await session.transport.callAny(`create topic ${topic}`, Admin.method.createTopic, request, {
      signal,
      shouldRetry,
      attemptTimeoutMs: existOk ? undefined : Infinity,
    });
    session.routes.forget(topic);
    logWarnings(session, created.warnings);
    return fromWire(created);
  } catch (error) {
    if (!(existOk && error instanceof AlreadyExistsError)) throw error;
    return compare(session, topic, options);
  }
}

/** @internal Returns an existing topic, and reports the given settings that it does not have. */
export async function compare(session: Session, topic: string, options: TopicOptions): Promise<Topic> {
  const existing = fromWire(await get(session, topic, { signal: options.signal }));
  const settings = givenSettings(options).map((name) => [name, existing[name], options[name]] as const);
  reportDifferences(session.warn, `topic ${topic}`, settings, "updateTopic");
  return existing;
}

/** @internal */
export function givenSettings(options: TopicOptions): (keyof TopicSettings)[] {
  return (Object.keys(UPDATE_PATHS) as (keyof TopicSettings)[]).filter((name) => options[name] !== undefined);
}

/** @internal Throws if an existing value that is not the requested one is unsafe, and otherwise warns of it. */
export function reportDifferences(
  warn: Warn,
  what: string,
  settings: (readonly [name: string, actual: unknown, requested: unknown])[],
  remedy: string,
): void {
  const differences = settings.flatMap(([name, ...values]) => {
    const [actual, requested] = values.map((value) => {
      if (typeof value === "number" && name.endsWith("Ms")) return Math.ceil(value);
      return check.isPlainObject(value) ? { ...value } : value;
    });
    if (requested === undefined || isDeepStrictEqual(actual, requested)) return [];
    const text = `${name} is ${JSON.stringify(actual)} instead of ${JSON.stringify(requested)}`;
    return { text, isUnsafe: isUnsafe(name, actual, requested) };
  });
  if (differences.length === 0) return;
  const texts = differences.map(({ text }) => text).join(", ");
  const message = `${what} already exists and was not changed: ${texts}; use ${remedy}`;
  if (differences.some((difference) => difference.isUnsafe)) throw createError("ALREADY_EXISTS", message);
  warn(message);
}

/**
 * Whether a difference would lose, repeat or reorder records. The other settings are tuning, which operators change
 * while applications restart.
 */
function isUnsafe(name: string, actual: unknown, requested: unknown): boolean {
  switch (name) {
    case "retentionMs":
    case "retentionBytes":
      return Number(actual ?? Infinity) < Number(requested ?? Infinity);
    case "dedupWindowMs":
      return requested === null || Number(actual) < Number(requested);
    case "order":
      return requested === "key";
    case "settings.unique":
      return actual === "true" || requested === "true";
    case "settings.hold_retention":
    case "settings.dead_letters":
      return actual === "false";
    default:
      return name === "cleanup" || name === "filter";
  }
}

/** @internal */
export async function describe(session: Session, topic: string, options: CallOptions): Promise<Topic> {
  check.name("topic", topic);
  check.options(options, { signal: check.signal });
  return fromWire(await get(session, topic, options));
}

function get({ transport }: Session, topic: string, options: CallOptions): Promise<WireTopic> {
  return transport.callAny(`describe topic ${topic}`, Admin.method.getTopic, { topic }, options);
}

/** @internal */
export async function list({ transport }: Session, options: CallOptions): Promise<Topic[]> {
  check.options(options, { signal: check.signal });
  const topics = [];
  let pageToken = "";
  do {
    const page = await transport.callAny("list topics", Admin.method.listTopics, { pageToken }, options);
    topics.push(...page.topics.map(fromWire));
    pageToken = page.nextPageToken;
  } while (pageToken);
  return topics;
}

/** @internal */
export async function update(
  session: Session,
  topic: string,
  options: TopicOptions & ChangeOptions,
): Promise<Topic & changes.Changed> {
  const { transport, routes } = session;
  check.options(options, { ...TOPIC_RULES, ...changes.CHANGE_RULES });
  const paths = givenSettings(options).map((name) => UPDATE_PATHS[name]);
  if (paths.length === 0) throw invalid("no setting to update: pass at least one, such as { partitions: 6 }");
  const change = { case: "updateTopic", value: { topic: toWire(topic, options), updateMask: { paths } } } as const;
  const { effects, result } = await changes.send(transport, `update topic ${topic}`, change, options);
  const updated = result.value as WireTopic;
  logWarnings(session, updated.warnings);
  if (routes.partitionCount(topic) > 0 && !options.dryRun) {
    await routes.lookup(topic, { partition: updated.partitionCount - 1, signal: options.signal });
  }
  return { ...fromWire(updated), effects };
}

/** @internal */
export async function remove(
  { transport, routes }: Session,
  topic: string,
  options: DeleteTopicOptions,
): Promise<changes.Changed> {
  check.name("topic", topic);
  check.options(options, { missingOk: check.boolean, ...changes.CHANGE_RULES });
  const change = { case: "deleteTopic", value: { topic } } as const;
  const { effects } = await changes
    .send(transport, `delete topic ${topic}`, change, options)
    .catch((error: unknown) => {
      if (!(options.missingOk && error instanceof NotFoundError)) throw error;
      return { effects: [] };
    });
  if (!options.dryRun) routes.forget(topic);
  return { effects };
}

/**
 * Logs the node's warnings about a filter, or about records with a delivery or expiry time. Never rejects.
 * @internal
 */
export async function checkUsage(
  session: Session,
  topic: string | undefined,
  { filter, delayMs }: { filter?: string | undefined; delayMs?: number },
): Promise<void> {
  if (!filter && delayMs === undefined) return;
  const { transport } = session;
  const request = { topic, filter, deliverAfter: delayMs === undefined ? undefined : durationFromMs(delayMs) };
  const response = transport.call(transport.preferred, Admin.method.checkTopicUsage, request, USAGE_TIMEOUT_MS);
  logWarnings(session, await response.catch(() => undefined));
}

/**
 * Warns if the topic ignores message IDs. Never rejects.
 * @internal
 */
export async function checkDeduplication({ transport, warn }: Session, topic: string): Promise<void> {
  const response = transport.call(transport.preferred, Admin.method.getTopic, { topic }, USAGE_TIMEOUT_MS);
  const described = await response.then(fromWire).catch(() => undefined);
  if (described && !described.dedupWindowMs) {
    warn(`topic ${topic} has no dedupWindowMs, so message IDs do not prevent duplicates`);
  }
}

function logWarnings(session: Session, warnings: Warnings | undefined): void {
  for (const message of warnings?.messages ?? []) session.warn(message);
}

/** @internal */
export function toWire(topic: string, options: TopicOptions) {
  check.name("topic", topic);
  const { partitions, replicationFactor, labels, retentionMs, retentionBytes, maxBatchBytes, dedupWindowMs } = options;
  const config = {
    retention: retentionMs === undefined ? undefined : durationFromMs(Math.ceil(retentionMs ?? -1000)),
    retentionBytes: retentionBytes === undefined ? undefined : BigInt(retentionBytes ?? -1),
    dedupWindow: dedupWindowMs === undefined ? undefined : durationFromMs(Math.ceil(dedupWindowMs ?? 0)),
    maxBatchBytes,
    cleanup: options.cleanup && CLEANUPS[options.cleanup],
  };
  return { topic, partitionCount: partitions, replicationFactor, labels, config };
}

function fromWire(wire: WireTopic): Topic {
  const { topic, topicId, partitionCount, replicationFactor, labels } = wire;
  const config = wire.effectiveConfig ?? wire.config;
  const limit = (value: number) => (value > 0 ? value : null);
  const time = (duration?: Duration) => limit(duration ? durationMs(duration) : 0);
  const retentionMs = config?.retention ? time(config.retention) : DEFAULT_RETENTION_MS;
  return {
    name: topic,
    id: topicId,
    partitions: partitionCount,
    replicationFactor,
    retentionMs: config?.cleanup === TopicConfig_Cleanup.COMPACT ? null : retentionMs,
    retentionBytes: limit(Number(config?.retentionBytes ?? 0)),
    maxBatchBytes: limit(config?.maxBatchBytes ?? 0) ?? DEFAULT_MAX_BATCH_BYTES,
    dedupWindowMs: time(config?.dedupWindow),
    cleanup: CLEANUP_NAMES.find((name) => CLEANUPS[name] === config?.cleanup) ?? "delete",
    labels,
  };
}
