// The errors that the client throws.

import { format } from "node:util";

/** What to do after an error. Newer clusters can add actions. */
export type Action =
  | "FAIL"
  | "RETRY"
  | "REFRESH_METADATA"
  | "REJOIN"
  | "REFRESH_MEMBER"
  | "REINIT_PRODUCER"
  | "ABORT_TRANSACTION"
  | (string & {});

/** The fields of a {@link FlotillaError}. */
export type ErrorDetails = Partial<
  Pick<FlotillaError, "reason" | "action" | "outcomeUnknown" | "retryAfterMs" | "metadata">
>;

/** The base class of all errors of the cluster and the client. */
export class FlotillaError extends Error {
  /** The cause, such as `NOT_LEADER`. Newer clusters can add reasons. */
  readonly reason: string;
  readonly action: Action;
  /** Whether the request may have taken effect, or may still do so. */
  readonly outcomeUnknown: boolean;
  /** The backoff that the cluster requested, or 0. */
  readonly retryAfterMs: number;
  /** Details that depend on the reason, such as `actual_offset`. */
  readonly metadata: Readonly<Record<string, string | undefined>>;

  constructor(message: string, details: ErrorDetails = {}) {
    super(message);
    this.name = new.target.name;
    this.reason = details.reason ?? "UNSPECIFIED";
    this.action = details.action ?? "FAIL";
    this.outcomeUnknown = details.outcomeUnknown ?? false;
    this.retryAfterMs = details.retryAfterMs ?? 0;
    this.metadata = details.metadata ?? {};
  }

  /** Whether the cause is transient. Check `outcomeUnknown` before you repeat a write. */
  get retriable(): boolean {
    return this.action === "RETRY" || this.action === "REFRESH_METADATA";
  }
}

/** An argument, a setting or a record is invalid or too large. */
export class InvalidArgumentError extends FlotillaError {}
/** The token or certificate is missing, invalid or expired. */
export class AuthenticationError extends FlotillaError {}
/** No ACL allows the operation. */
export class PermissionDeniedError extends FlotillaError {}
/** The topic, partition or group does not exist. */
export class NotFoundError extends FlotillaError {}
/** The topic exists, or an atomic batch contains a known message ID. */
export class AlreadyExistsError extends FlotillaError {}
/** A conditional append would have started at `metadata.actual_offset`. */
export class OffsetConflictError extends FlotillaError {}
/** The position is not in the log, because of retention, a recreated topic or a forced recovery. */
export class OffsetOutOfRangeError extends FlotillaError {}
/** A batch has an incorrect checksum or cannot be decoded. */
export class CorruptBatchError extends FlotillaError {}
/** The consumer has lost the partition, the job has lost its lease, or another producer has the transactional ID. */
export class FencedError extends FlotillaError {}
/** The transaction has not committed, because of the error in `cause`. The producer can start another one. */
export class TransactionAbortedError extends FlotillaError {}
/** A quota, a backlog limit or a node's capacity was exceeded until the timeout. */
export class ThrottledError extends FlotillaError {}
/** No node, leader or coordinator completed the request before the timeout. */
export class UnavailableError extends FlotillaError {}
/** The feature requires a newer cluster or client. */
export class UnsupportedError extends FlotillaError {}
/** The client, producer, reader or consumer was closed. */
export class ClosedError extends FlotillaError {}

const REASONS: [typeof FlotillaError, string[]][] = [
  [
    InvalidArgumentError,
    ["INVALID_ARGUMENT", "BATCH_TOO_LARGE", "INVALID_RECORD", "UNKNOWN_SCHEMA", "GROUP_TYPE_MISMATCH"],
  ],
  [AuthenticationError, ["UNAUTHENTICATED"]],
  [PermissionDeniedError, ["PERMISSION_DENIED"]],
  [NotFoundError, ["NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION"]],
  [AlreadyExistsError, ["ALREADY_EXISTS"]],
  [OffsetConflictError, ["OFFSET_CONFLICT"]],
  [OffsetOutOfRangeError, ["OFFSET_OUT_OF_RANGE"]],
  [CorruptBatchError, ["CORRUPT_BATCH"]],
  [
    FencedError,
    [
      "FENCED_MEMBER_EPOCH",
      "UNKNOWN_MEMBER_ID",
      "STALE_MEMBER_EPOCH",
      "UNRELEASED_INSTANCE_ID",
      "LEASE_EXPIRED",
      "INVALID_RECORD_STATE",
      "PRODUCER_FENCED",
    ],
  ],
  [ThrottledError, ["QUOTA_EXCEEDED", "OVERLOADED", "DISK_FULL", "GROUP_MAX_SIZE_REACHED"]],
  [
    UnavailableError,
    [
      "UNAVAILABLE",
      "REQUEST_TIMED_OUT",
      "NOT_LEADER",
      "LEADER_NOT_AVAILABLE",
      "FENCED_LEADER_EPOCH",
      "UNKNOWN_LEADER_EPOCH",
      "NOT_COORDINATOR",
      "COORDINATOR_LOADING",
      "NOT_ENOUGH_REPLICAS",
    ],
  ],
  [UnsupportedError, ["UNSUPPORTED_VERSION", "UNSUPPORTED_ASSIGNOR"]],
  [ClosedError, ["CLOSED"]],
];

export function createError(reason: string, message: string, details: ErrorDetails = {}): FlotillaError {
  const kind = REASONS.find(([, reasons]) => reasons.includes(reason))?.[0] ?? FlotillaError;
  return new kind(message, { ...details, reason });
}

/** Creates the error for a failure of the addon. */
export function fromNative({ reason, message, ...details }: Required<ErrorDetails> & { message: string }): Error {
  const isInvalid = reason === "WRONG_TYPE" || reason === "IN_USE";
  const text = reason === "BATCH_TOO_LARGE" ? withSizeRemedy(message) : message;
  return createError(isInvalid ? "INVALID_ARGUMENT" : reason, text, details);
}

/** Names the topic's limit as this package does. */
function withSizeRemedy(message: string): string {
  return message.replace("max_batch_bytes", "maxBatchBytes");
}

/** Returns a copy of `error` with some fields replaced. */
export function amend(error: unknown, changes: ErrorDetails = {}): FlotillaError {
  const { reason, action, outcomeUnknown, retryAfterMs, metadata } =
    error instanceof FlotillaError ? error : new FlotillaError("");
  return createError(reason, describe(error), { action, outcomeUnknown, retryAfterMs, metadata, ...changes });
}

export function invalid(message: string): FlotillaError {
  return createError("INVALID_ARGUMENT", message);
}

export function unavailable(message: string): FlotillaError {
  return createError("UNAVAILABLE", message, { action: "RETRY" });
}

export function closed(what: string): FlotillaError {
  return createError("CLOSED", `the ${what} is closed`);
}

/** Returns the message of any thrown value. */
export function describe(error: unknown): string {
  return format("%s", error instanceof Error ? error.message : error);
}
