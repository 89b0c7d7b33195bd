// Creates, changes and reads queue groups.

import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { AlreadyExistsError, createError, NotFoundError } from "../errors.js";
import { type Group, Groups, GroupType } from "../generated/flotilla/v1/groups_pb.js";
import { QueuePolicy_Order } from "../generated/flotilla/v1/queue_pb.js";
import type { RetryOptions } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { CallOptions, ChangeOptions, QueueGroupOptions } from "../options.js";
import { DEFAULT_LEASE_MS, LEASE_MAX_MS } from "../queue/messages.js";
import { reportDifferences } from "../topics.js";
import * as changes from "./changes.js";

type QueueSettings = {
  readonly [K in Exclude<keyof QueueGroupOptions, "group" | keyof ChangeOptions>]-?: Exclude<
    QueueGroupOptions[K],
    undefined
  >;
};

/** A queue group with its effective settings. */
export interface QueueGroup extends QueueSettings {
  readonly name: string;
  readonly topics: readonly string[];
  /** Every setting that is set, by name. The policy is not included. */
  readonly settings: Readonly<Record<string, string>>;
}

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
  ...changes.CHANGE_RULES,
};

const POLICY_FIELDS = {
  leaseMs: "lease_duration",
  maxDeliveries: "max_deliveries",
  maxInFlight: "max_in_flight",
  order: "order",
  backoffMs: "backoff.initial",
  backoffMaxMs: "backoff.max",
  backoffMultiplier: "backoff.multiplier",
  backoffJitter: "backoff.jitter",
  deadLetterTopic: "dead_letter_topic",
  deadLetterCopyValue: "dead_letter_copy_value",
};

/** @internal */
export async function configure(
  transport: Transport,
  topics: string | readonly string[],
  options: QueueGroupOptions,
): Promise<QueueGroup & changes.Changed> {
  const names = check.topics(topics);
  check.options(options, { group: check.group, ...POLICY_RULES });
  const group = check.queueGroup(options.group, names);
  const [queue, operation] = [toWire(group, names, options), `configure group ${group}`];
  const update = () => changes.send(transport, operation, { case: "updateQueue", value: queue }, options);
  const response = await update()
    .catch((error: unknown) => {
      if (!(error instanceof NotFoundError)) throw error;
      return changes.send(transport, operation, { case: "createQueue", value: { queue } }, options);
    })
    .catch((error: unknown) => {
      // Another client has created the group in the meantime.
      if (!(error instanceof AlreadyExistsError)) throw error;
      return update();
    });
  return fromResponse(transport, response);
}

/** @internal Also logs the node's warnings. */
export function fromResponse(
  transport: Transport,
  { effects, result }: changes.Response,
): QueueGroup & changes.Changed {
  const group = result.value as Group;
  for (const { message } of group.warnings) transport.warn(message);
  return { ...fromWire(group), effects };
}

/** @internal Reports the given settings that an existing group does not have. */
export async function compare(transport: Transport, group: string, options: QueueGroupOptions): Promise<void> {
  const { signal } = options;
  const existing = await read(transport, group, { signal });
  let filter = options.filter === "" ? null : options.filter;
  if (existing.filter && filter && filter !== existing.filter) {
    // Only a node knows the canonical form of a filter.
    const change = { case: "updateQueue", value: toWire(group, [], { filter }) } as const;
    const { result } = await changes.send(transport, `create queue ${group}`, change, { dryRun: true, signal });
    ({ filter } = fromWire(result.value as Group));
  }
  const requested = { ...options, filter };
  const skipped = ["settings", ...Object.keys(changes.CHANGE_RULES)];
  const names = Object.keys(POLICY_RULES).filter((name) => !skipped.includes(name));
  const overriding = ownSettings(options);
  const settings = [
    ...(names as (keyof QueueSettings)[]).map((name) => [name, existing[name], requested[name]] as const),
    ...Object.entries(options.settings ?? {})
      .filter(([name]) => !Object.hasOwn(overriding, name))
      .map(([name, value]) => [`settings.${name}`, existing.settings[name] ?? null, value] as const),
    ["topics", existing.topics, existing.topics.includes(group) ? undefined : [group]] as const,
  ];
  reportDifferences(transport.warn, `queue ${group}`, settings, "configureQueueGroup");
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

/** The settings that are given by their own options, as text. */
function ownSettings(options: QueueGroupOptions): Record<string, string | null> {
  const { maxRate, canaryPercent } = options;
  const settings = Object.entries({
    filter: options.filter,
    max_rate: maxRate && `${maxRate.records}/${maxRate.periodMs}ms`,
    canary: typeof canaryPercent === "number" ? `${canaryPercent}%` : canaryPercent,
    priority_by: options.priorityBy,
    fair_by: options.fairBy,
    max_in_flight_per_tenant: options.maxInFlightPerTenant,
  });
  return Object.fromEntries(
    settings.flatMap(([name, value]) => (value === undefined ? [] : [[name, value?.toString() ?? null]])),
  );
}

/** @internal */
export function toWire(groupId: string, topics: string[], options: QueueGroupOptions) {
  const time = (ms: number | undefined) => (ms === undefined ? undefined : durationFromMs(Math.ceil(ms)));
  const policy = {
    leaseDuration: time(options.leaseMs),
    maxDeliveries: options.maxDeliveries,
    maxInFlight: options.maxInFlight,
    order: options.order && { none: QueuePolicy_Order.NONE, key: QueuePolicy_Order.KEY }[options.order],
    backoff: {
      initial: time(options.backoffMs),
      max: time(options.backoffMaxMs),
      multiplier: options.backoffMultiplier,
      jitter: options.backoffJitter,
    },
    deadLetterTopic: options.deadLetterTopic ?? undefined,
    deadLetterCopyValue: options.deadLetterCopyValue,
  };
  const policyFields = Object.entries(POLICY_FIELDS).flatMap(([option, field]) =>
    options[option as keyof QueueGroupOptions] === undefined ? [] : [field],
  );
  // An empty text restores the default.
  const texts = Object.entries({ ...options.settings, ...ownSettings(options) });
  const settings = Object.fromEntries(texts.map(([name, text]) => [name, text ?? ""]));
  return { groupId, topics, policy, policyFields, settings };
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
    backoffJitter: policy?.backoff?.jitter ?? 0,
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
