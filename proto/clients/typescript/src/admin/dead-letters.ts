// Lists, replays and purges dead letters.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import * as check from "../check.js";
import { amend, FlotillaError, invalid, unavailable } from "../errors.js";
import * as pb from "../generated/flotilla/v1/queue_pb.js";
import { hadNoEffect } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { ListDeadLettersOptions, PurgeOptions, ReplayOptions } from "../options.js";
import { ConsumedRecord } from "../records.js";

const PAGE_SIZE = 100;
const { listDeadLetters, purgeDeadLetters, replayDeadLetters } = pb.Queue.method;

const SELECTION_RULES = { group: check.group, filter: check.text, signal: check.signal };
const PURGE_RULES: check.Rules<PurgeOptions> = {
  ...SELECTION_RULES,
  storedOffsets: (name, value) => {
    check.rule("an array such as [letter.storedOffset]", Array.isArray)(name, value);
    for (const [index, offset] of (value as unknown[]).entries()) check.offset(`${name}[${index}]`, offset);
  },
  dryRun: check.boolean,
};
const REPLAY_RULES: check.Rules<ReplayOptions> = {
  ...PURGE_RULES,
  republish: check.boolean,
  recordsPerSecond: check.integer(1, 1_000_000_000),
};

/** A job that a queue group has dead-lettered. Its topic, partition and offset are those of the original record. */
export class DeadLetter extends ConsumedRecord {
  /** Newer clusters can add causes, which appear as `UNSPECIFIED`. */
  readonly cause: "MAX_DELIVERIES" | "REJECTED" | "EXPIRED" | "INVALID_RECORD" | "UNSPECIFIED";
  /** The failure that the last worker reported. */
  readonly reason: string;
  /** Where the last attempt failed, innermost frame first. */
  readonly stack: string | null;
  /** The number of failed attempts. */
  readonly attempts: number;
  /** The offset in the dead-letter topic, which selects this dead letter for a replay or purge. */
  readonly storedOffset: bigint;
  /** Milliseconds since the Unix epoch. */
  readonly firstDeliveryMs: number | null;
  readonly deadLetteredMs: number | null;
  readonly traceId: string | null;
  /** If false, `key` and `value` are `null` because only a reference to the record was stored. */
  readonly hasContent: boolean;

  /** @internal */
  constructor(wire: pb.DeadLetter) {
    super({ ...wire, timestampMs: wire.timestampMs ?? 0n }, wire.groupId);
    const time = (timestamp: Timestamp | undefined) => (timestamp && timestampMs(timestamp)) || null;
    this.cause = (pb.DeadLetter_Cause[wire.cause] as DeadLetter["cause"] | undefined) ?? "UNSPECIFIED";
    this.reason = wire.reason;
    this.stack = wire.stack || null;
    this.attempts = wire.deliveryCount;
    this.storedOffset = wire.storedOffset;
    this.firstDeliveryMs = time(wire.firstDelivery);
    this.deadLetteredMs = time(wire.deadLettered);
    this.traceId = wire.traceId || null;
    this.hasContent = wire.record !== undefined;
  }
}

/** The result of a replay or purge. */
export interface DeadLetterResult {
  /** The number of selected dead letters. */
  readonly matched: number;
  /** The number that were replayed or deleted. */
  readonly done: number;
  /** The number that were left unchanged, for the causes in `failures`. */
  readonly failed: number;
  readonly failures: readonly { readonly cause: string; readonly count: number }[];
}

/** @internal */
export async function list(
  transport: Transport,
  topic: string,
  options: ListDeadLettersOptions,
): Promise<DeadLetter[]> {
  check.name("topic", topic);
  check.options(options, { ...SELECTION_RULES, limit: check.integer(1, Number.MAX_SAFE_INTEGER) });
  const { group = topic, filter, limit = Infinity, signal } = options;
  const letters = [];
  let pageToken = "";
  do {
    const pageSize = Math.min(PAGE_SIZE, limit - letters.length);
    const request = { groupId: group, topic, filter, pageToken, pageSize };
    const page = await transport.callAny(`list the dead letters of group ${group}`, listDeadLetters, request, {
      signal,
    });
    letters.push(...page.deadLetters.map((wire) => new DeadLetter(wire)));
    pageToken = page.nextPageToken;
  } while (pageToken && letters.length < limit);
  return letters;
}

/** @internal */
export async function replay(transport: Transport, topic: string, options: ReplayOptions): Promise<DeadLetterResult> {
  check.options(options, REPLAY_RULES);
  const { REPUBLISH, REDELIVER } = pb.ReplayDeadLettersRequest_Mode;
  const fields = { mode: options.republish ? REPUBLISH : REDELIVER, recordsPerSecond: options.recordsPerSecond };
  return run(transport, "replay", topic, options, fields);
}

/** @internal */
export async function purge(transport: Transport, topic: string, options: PurgeOptions): Promise<DeadLetterResult> {
  check.options(options, PURGE_RULES);
  return run(transport, "purge", topic, options, {});
}

async function run(
  transport: Transport,
  verb: "replay" | "purge",
  topic: string,
  { group = topic, filter, storedOffsets, dryRun, signal }: PurgeOptions,
  fields: Pick<MessageInitShape<typeof pb.ReplayDeadLettersRequestSchema>, "mode" | "recordsPerSecond">,
): Promise<DeadLetterResult> {
  check.name("topic", topic);
  if (filter && storedOffsets) throw invalid("both filter and storedOffsets are set: pass only one");
  // On the wire, no offsets would select all dead letters.
  if (storedOffsets?.length === 0) return { matched: 0, done: 0, failed: 0, failures: [] };
  const request = {
    groupId: group,
    topic,
    filter,
    storedOffsets: storedOffsets?.slice(),
    validateOnly: dryRun,
    ...fields,
  };
  const call = (onProgress: () => void) =>
    verb === "replay"
      ? transport.call(transport.preferred, replayDeadLetters, request, Infinity, signal, onProgress)
      : transport.call(transport.preferred, purgeDeadLetters, request, Infinity, signal, onProgress);
  const operation = `${verb} the dead letters of group ${group}`;
  const attempt = async () => {
    let hasStarted = false;
    const progress = await call(() => (hasStarted = true)).catch((error: unknown) => {
      throw hasStarted && error instanceof FlotillaError ? amend(error, { outcomeUnknown: true }) : error;
    });
    if (!progress.finished) throw unavailable(`the node closed the stream before the ${verb} had finished`, true);
    return progress;
  };
  const options = { signal, shouldRetry: hadNoEffect };
  const { matched, done, failed, failures } = await transport.retry(operation, options, attempt);
  return {
    matched: Number(matched),
    done: Number(done),
    failed: Number(failed),
    failures: failures.map(({ cause, count }) => ({ cause, count: Number(count) })),
  };
}
