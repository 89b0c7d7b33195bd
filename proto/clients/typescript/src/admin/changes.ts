// Sends an administrative change to a node, which decides its effects.

import type { MessageInitShape } from "@bufbuild/protobuf";
import * as check from "../check.js";
import { amend, FlotillaError } from "../errors.js";
import * as pb from "../generated/flotilla/v1/changes_pb.js";
import { atMostOnce, isTransient } from "../net/retry.js";
import type { Transport } from "../net/transport.js";
import type { ChangeOptions } from "../options.js";

const KINDS = ["topic", "records", "queue", "jobs", "dead_letters", "offsets", "schedule", "protection"] as const;

export type EffectKind = (typeof KINDS)[number];

/** Something that a change deletes, or a protection that it ends. */
export interface Effect {
  /** Identifies it in a confirmation, regardless of its count. */
  readonly id: string;
  /** `unspecified` for a kind that is newer than this package. */
  readonly kind: EffectKind | "unspecified";
  /** The affected topic, group or schedule. `null` if the caller may not see it. */
  readonly name: string | null;
  /** The topic in which it is affected, if any. */
  readonly topic: string | null;
  /** The number of records, jobs, dead letters or offsets. `null` if the kind has none, or if it is unknown. */
  readonly count: number | null;
  /** Whether `count` is exact instead of an upper bound. */
  readonly exact: boolean;
  /** Whether it goes beyond what the call names. */
  readonly needsConfirmation: boolean;
  /** A phrase that completes "this will". */
  readonly message: string;
}

export interface Changed {
  /** What the call has deleted or, in a dry run, would delete. */
  readonly effects: readonly Effect[];
}

/** @internal */
export type Response = Changed & Pick<pb.ChangeResponse, "result">;
type Request = MessageInitShape<typeof pb.ChangeRequestSchema>;

const isEffect = (value: unknown) => check.isPlainObject(value) && typeof value.id === "string";

/** @internal */
export const CHANGE_RULES: check.Rules<ChangeOptions> = {
  dryRun: check.boolean,
  confirm: check.rule(
    "true, false or the effects of a dry run",
    (value) => typeof value === "boolean" || (Array.isArray(value) && value.every(isEffect)),
  ),
  signal: check.signal,
};

/** @internal */
export async function send(
  transport: Transport,
  operation: string,
  change: NonNullable<Request["change"]>,
  options: ChangeOptions,
): Promise<Response> {
  const { dryRun, signal } = options;
  // After an unknown outcome, a repeated purge or deletion could remove what was added since.
  const isIdempotent = dryRun === true || /^(create|update)/.test(change.case ?? "");
  const retry = isIdempotent ? { signal, shouldRetry: isTransient } : atMostOnce(signal);
  try {
    const request = { change, confirm: confirmation(options) };
    const { effects, result } = await transport.callAny(operation, pb.Changes.method.change, request, retry);
    return { effects: effects.map(fromWire), result };
  } catch (error) {
    if (!(error instanceof FlotillaError && "unconfirmed_effects" in error.metadata)) throw error;
    throw amend(error, { message: `${error.message} (pass confirm: true, or the effects of a dry run)` });
  }
}

function confirmation({ dryRun, confirm }: ChangeOptions): Request["confirm"] {
  if (dryRun) return { case: "validateOnly", value: true };
  if (confirm === true) return { case: "confirmAll", value: true };
  return confirm ? { case: "confirmEffects", value: { ids: confirm.map(({ id }) => id) } } : undefined;
}

function fromWire({ id, kind, name, topic, count, precision, needsConfirmation, message }: pb.Effect): Effect {
  const exact = precision === pb.Effect_Precision.EXACT;
  return {
    id,
    kind: KINDS.find((known) => pb.Effect_Kind[known.toUpperCase() as Uppercase<EffectKind>] === kind) ?? "unspecified",
    name: name || null,
    topic: topic || null,
    count: exact || precision === pb.Effect_Precision.UP_TO ? Number(count) : null,
    exact,
    needsConfirmation,
    message,
  };
}
