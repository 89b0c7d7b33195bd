// Recurring schedules.

import { durationFromMs, durationMs, timestampDate } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { Queue } from "../generated/flotilla/v1/queue_pb.js";
import type { Schedule as WireSchedule } from "../generated/flotilla/v1/schedules_pb.js";
import { hadNoEffect, isTransient } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { CallOptions, ChangeOptions, ListSchedulesOptions, ScheduleOptions } from "../options.js";
import { checkValue, headersOf, RECORD_RULES } from "../produce/record.js";
import * as changes from "./changes.js";

/** A recurring schedule. Only its creator and the readers of its topic see its key, value and headers. */
export interface Schedule {
  readonly name: string;
  readonly topic: string;
  readonly partition: number;
  readonly cron: string | null;
  readonly zone: string | null;
  readonly everyMs: number | null;
  readonly expireAfterMs: number | null;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly (readonly [string, Buffer])[];
  /** The principal whose permissions and quota apply to each run. */
  readonly creator: string;
  readonly paused: boolean;
  /** The next three times. Empty while the schedule is paused. */
  readonly nextTimes: readonly Date[];
  /** When it last produced a record that was due. */
  readonly lastRun: Date | null;
  /** Why the record that is due has not been produced. */
  readonly lastError: string | null;
}

const RULES: check.Rules<ScheduleOptions> = {
  topic: check.name,
  cron: check.text,
  zone: check.text,
  everyMs: check.milliseconds(1000, 366 * check.DAY_MS),
  key: checkValue,
  value: checkValue,
  headers: RECORD_RULES.headers,
  partition: check.partition,
  expireAfterMs: check.milliseconds(1000, 366 * check.DAY_MS),
  replace: check.boolean,
  dryRun: check.boolean,
  signal: check.signal,
};

/** @internal */
export async function create(transport: Transport, name: string, options: ScheduleOptions): Promise<Schedule> {
  check.name("name", name);
  check.options(options, RULES, ["topic"]);
  const { topic, partition, cron = "", zone = "", everyMs, key = null, value = null, dryRun = false, signal } = options;
  const { expireAfterMs, replace = false } = options;
  const schedule = {
    name,
    topic,
    partition,
    cron,
    zone,
    every: everyMs === undefined ? undefined : durationFromMs(Math.ceil(everyMs)),
    key: key === null ? undefined : Buffer.from(key),
    value: value === null ? undefined : Buffer.from(value),
    headers: headersOf(options).map(([key, value]) => ({ key, value })),
    expireAfter: expireAfterMs === undefined ? undefined : durationFromMs(Math.ceil(expireAfterMs)),
  };
  const request = { schedule, validateOnly: dryRun, replace };
  const retry = { signal, shouldRetry: dryRun || replace ? isTransient : hadNoEffect };
  return fromWire(await transport.callAny(`create schedule ${name}`, Queue.method.createSchedule, request, retry));
}

/** @internal */
export async function list(transport: Transport, options: ListSchedulesOptions): Promise<Schedule[]> {
  check.options(options, { topic: check.name, signal: check.signal });
  const request = { topic: options.topic ?? "", pageToken: "" };
  const schedules: Schedule[] = [];
  do {
    const page = await transport.callAny("list schedules", Queue.method.listSchedules, request, options);
    schedules.push(...page.schedules.map(fromWire));
    request.pageToken = page.nextPageToken;
  } while (request.pageToken);
  return schedules;
}

/** @internal */
export async function setPaused(
  transport: Transport,
  name: string,
  paused: boolean,
  options: CallOptions,
): Promise<Schedule> {
  const retry = { signal: signalOf(name, options), shouldRetry: isTransient };
  return fromWire(
    await transport.callAny(`update schedule ${name}`, Queue.method.pauseSchedule, { name, paused }, retry),
  );
}

/** @internal */
export async function run(
  transport: Transport,
  name: string,
  options: CallOptions,
): Promise<{ partition: number; offset: bigint }> {
  const retry = { signal: signalOf(name, options), shouldRetry: hadNoEffect };
  const { partition, offset } = await transport.callAny(
    `run schedule ${name}`,
    Queue.method.runSchedule,
    { name },
    retry,
  );
  return { partition, offset };
}

/** @internal */
export async function remove(transport: Transport, name: string, options: ChangeOptions): Promise<changes.Changed> {
  check.name("name", name);
  check.options(options, changes.CHANGE_RULES);
  const change = { case: "deleteSchedule", value: { name } } as const;
  return { effects: (await changes.send(transport, `delete schedule ${name}`, change, options)).effects };
}

/** Validates the arguments of a call for one schedule. */
function signalOf(name: string, options: CallOptions): AbortSignal | undefined {
  check.name("name", name);
  check.options(options, { signal: check.signal });
  return options.signal;
}

function fromWire(wire: WireSchedule): Schedule {
  return {
    name: wire.name,
    topic: wire.topic,
    partition: wire.partition ?? 0,
    cron: wire.cron || null,
    zone: wire.zone || null,
    everyMs: wire.every ? durationMs(wire.every) : null,
    expireAfterMs: wire.expireAfter ? durationMs(wire.expireAfter) : null,
    key: wire.key ? Buffer.from(wire.key) : null,
    value: wire.value ? Buffer.from(wire.value) : null,
    headers: wire.headers.map(({ key, value }) => [key, Buffer.from(value)]),
    creator: wire.creator,
    paused: wire.paused,
    nextTimes: wire.nextTimes.map(timestampDate),
    lastRun: wire.lastRun ? timestampDate(wire.lastRun) : null,
    lastError: wire.lastError || null,
  };
}
