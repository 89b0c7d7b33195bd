// Creates, changes and reads queue groups.

import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { createError, invalid, NotFoundError } from "../errors.js";
import { type Group, Groups, GroupType } from "../generated/flotilla/v1/groups_pb.js";
import { QueuePolicy_Order, type QueuePolicy as WirePolicy } from "../generated/flotilla/v1/queue_pb.js";
import type { RetryOptions } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { CallOptions, QueueGroupOptions } from "../options.js";
import { DEFAULT_LEASE_MS, LEASE_MAX_MS } from "../queue/messages.js";
import { differences, isTransient } from "../topics.js";

type QueueSettings = {
  readonly [K in Exclude<keyof QueueGroupOptions, "group" | "signal">]-?: Exclude<QueueGroupOptions[K], undefined>;
};

/** A queue group with its effective settings. */
export interface QueueGroup extends QueueSettings {
  readonly name: string;
  readonly topics: readonly string[];
  /** Every setting that is set, by name. The policy is not included. */
  readonly settings: Readonly<Record<string, string>>;
}

/** In the other fields of a policy, 0 selects the default. */
const DEFAULT_JITTER = 0.2;
const BACKOFF_MAX_MS = 7 * check.DAY_MS;
const RATE_RULES = { records: check.integer(1, 1_000_000_000), periodMs: check.integer(1, check.DAY_MS) };

/** @internal */
export const POLICY_RULES: check.Rules<Omit<QueueGroupOptions, "group">> = {
  leaseMs: check.milliseconds(100, LEASE_MAX_MS),
  maxDeliveries: check.integer(1, 1000),
  maxInFlight: check.integer(1, 10_000),
  order: check.oneOf("none", "key"),
  backoffMs: check.milliseconds(0, BACKOFF_MAX_MS),
  backoffMaxMs: check.milliseconds(0, BACKOFF_MAX_MS),
  backoffMultiplier: check.number(1, 100),
  backoffJitter: check.number(0, 1),
  deadLetterTopic: check.nullable(check.name),
  deadLetterCopyValue: check.boolean,
  filter: check.nullable(check.text),
  maxRate: check.nullable((name, rate) => {
    check.rule("an object such as { records, periodMs }", check.isPlainObject)(name, rate);
    check.options(rate as Record<"records" | "periodMs", unknown>, RATE_RULES, ["records", "periodMs"]);
  }),
  canaryPercent: check.nullable(check.number(0, 100)),
  priorityBy: check.nullable(check.text),
  fairBy: check.nullable(check.text),
  maxInFlightPerTenant: check.nullable(check.integer(1, 10_000)),
  settings: (name, settings) => {
    check.rule('an object such as { hold_retention: "false" }', check.isPlainObject)(name, settings);
    for (const [key, value] of Object.entries(settings as object)) check.nullable(check.text)(`${name}.${key}`, value);
  },
  signal: check.signal,
};

const UPDATE_PATHS = {
  filter: "filter",
  maxRate: "max_rate",
  canaryPercent: "canary_percent",
  priorityBy: "priority_by",
  fairBy: "fair_by",
  maxInFlightPerTenant: "max_in_flight_per_tenant",
};

/** @internal */
export async function configure(
  transport: Transport,
  topics: string | readonly string[],
  options: QueueGroupOptions,
): Promise<QueueGroup> {
  const names = check.topics(topics);
  check.options(options, { group: check.group, ...POLICY_RULES });
  checkBackoff(options);
  const group = check.queueGroup(options.group, names);
  const { filter, maxRate, canaryPercent, signal } = options;
  // The request replaces the whole policy.
  const current = await get(transport, group, { signal }).catch((error: unknown) => {
    if (!(error instanceof NotFoundError)) throw error;
  });
  const { paths, settings } = changesOf(options);
  const request = {
    group: {
      groupId: group,
      groupType: GroupType.QUEUE,
      topics: names,
      queuePolicy: mergePolicy(current?.queuePolicy, options),
      filter: filter ? { expression: filter } : undefined,
      maxRate: maxRate ? { records: BigInt(maxRate.records), period: durationFromMs(maxRate.periodMs) } : undefined,
      canaryPercent: canaryPercent ?? undefined,
      priorityBy: options.priorityBy ?? "",
      fairBy: options.fairBy ?? "",
      maxInFlightPerTenant: options.maxInFlightPerTenant ?? 0,
      queueSettings: Object.fromEntries(settings.filter((entry): entry is [string, string] => entry[1] !== null)),
    },
    updateMask: { paths: ["queue_policy", ...paths, ...settings.map(([name]) => `queue_settings.${name}`)] },
  };
  const updated = await transport.callAny(`configure group ${group}`, Groups.method.updateGroup, request, {
    signal,
    shouldRetry: isTransient,
  });
  for (const { message } of updated.warnings) transport.warn(message);
  return fromWire(updated);
}

/** @internal */
export function checkBackoff({ backoffMs = 0, backoffMaxMs = Infinity }: QueueGroupOptions): void {
  if (backoffMaxMs < backoffMs) {
    throw invalid(`invalid backoffMaxMs ${backoffMaxMs}: pass at least the backoffMs of ${backoffMs}`);
  }
}

/** @internal */
export function warnOfDifferences(transport: Transport, existing: QueueGroup, options: QueueGroupOptions): void {
  const hasSameFilter = withoutSpacing(existing.filter) === withoutSpacing(options.filter);
  const skipped = ["settings", "signal", ...(hasSameFilter ? ["filter"] : [])];
  const names = Object.keys(POLICY_RULES).filter((name) => !skipped.includes(name));
  const found = differences([
    ...(names as (keyof QueueSettings)[]).map((name) => [name, existing[name], options[name]] as const),
    ...changesOf(options).settings.map(
      ([name, value]) => [`settings.${name}`, existing.settings[name] ?? null, value] as const,
    ),
  ]);
  if (found) {
    transport.warn(`queue ${existing.name} already exists and was not changed: ${found}; use configureQueueGroup`);
  }
}

/** @internal */
export async function describe(transport: Transport, group: string, options: CallOptions): Promise<QueueGroup> {
  check.group("group", group);
  check.options(options, { signal: check.signal });
  return read(transport, group, options);
}

/** @internal */
export async function read(transport: Transport, group: string, options: RetryOptions): Promise<QueueGroup> {
  return fromWire(await get(transport, group, options));
}

async function get(transport: Transport, groupId: string, options: RetryOptions): Promise<Group> {
  const group = await transport.callAny(`describe group ${groupId}`, Groups.method.getGroup, { groupId }, options);
  if (group.groupType === GroupType.QUEUE) return group;
  throw createError("GROUP_TYPE_MISMATCH", `group ${groupId} is a consumer group: pass the name of a queue group`);
}

/** The fields outside the policy that the options set, and the settings that no option overrides. */
function changesOf(options: QueueGroupOptions) {
  const paths = Object.entries(UPDATE_PATHS).flatMap(([key, path]) =>
    options[key as keyof QueueGroupOptions] === undefined ? [] : [path],
  );
  const settings = Object.entries(options.settings ?? {}).filter(
    ([name]) => !paths.includes(name === "canary" ? UPDATE_PATHS.canaryPercent : name),
  );
  return { paths, settings };
}

/** Nodes reformat a filter. */
function withoutSpacing(expression: string | null | undefined): string {
  return expression?.replace(/("(?:\\.|[^"\\])*")|\s/g, "$1") ?? "";
}

function mergePolicy(current: WirePolicy | undefined, options: QueueGroupOptions) {
  const { backoffMs, backoffMaxMs, order, deadLetterTopic } = options;
  const time = (ms: number | undefined) => (ms === undefined ? undefined : durationFromMs(Math.ceil(ms)));
  return {
    leaseDuration: time(options.leaseMs) ?? current?.leaseDuration,
    maxDeliveries: options.maxDeliveries ?? current?.maxDeliveries,
    maxInFlight: options.maxInFlight ?? current?.maxInFlight,
    order: order ? { none: QueuePolicy_Order.NONE, key: QueuePolicy_Order.KEY }[order] : current?.order,
    backoff: {
      initial: time(backoffMs) ?? current?.backoff?.initial,
      max: time(backoffMaxMs) ?? current?.backoff?.max,
      multiplier: options.backoffMultiplier ?? current?.backoff?.multiplier,
      jitter: options.backoffJitter ?? current?.backoff?.jitter ?? DEFAULT_JITTER,
    },
    deadLetterTopic: deadLetterTopic === null ? "" : (deadLetterTopic ?? current?.deadLetterTopic),
    deadLetterCopyValue: options.deadLetterCopyValue ?? current?.deadLetterCopyValue,
  };
}

function fromWire(group: Group): QueueGroup {
  const { groupId, topics, queuePolicy: policy, filter, maxRate, canaryPercent } = group;
  const time = (duration: Duration | undefined) => (duration ? durationMs(duration) : 0);
  return {
    name: groupId,
    topics,
    leaseMs: time(policy?.leaseDuration) || DEFAULT_LEASE_MS,
    maxDeliveries: policy?.maxDeliveries ?? 0,
    maxInFlight: policy?.maxInFlight ?? 0,
    order: policy?.order === QueuePolicy_Order.KEY ? "key" : "none",
    backoffMs: time(policy?.backoff?.initial),
    backoffMaxMs: time(policy?.backoff?.max),
    backoffMultiplier: policy?.backoff?.multiplier ?? 0,
    backoffJitter: policy?.backoff?.jitter ?? DEFAULT_JITTER,
    deadLetterTopic: policy?.deadLetterTopic || null,
    deadLetterCopyValue: policy?.deadLetterCopyValue ?? true,
    filter: filter?.expression ?? null,
    maxRate: maxRate ? { records: Number(maxRate.records), periodMs: time(maxRate.period) } : null,
    canaryPercent: canaryPercent ?? null,
    priorityBy: (group.priorityBy || null) as QueueGroup["priorityBy"],
    fairBy: (group.fairBy || null) as QueueGroup["fairBy"],
    maxInFlightPerTenant: group.maxInFlightPerTenant || null,
    settings: { ...group.queueSettings },
  };
}
