// Creates and describes errors.

import { format } from "node:util";
import * as classes from "./error-classes.js";
import { type ErrorDetails, FlotillaError } from "./error-classes.js";

export * from "./error-classes.js";

const CLASS_BY_REASON: Record<string, typeof FlotillaError> = {
  INVALID_ARGUMENT: classes.InvalidArgumentError,
  BATCH_TOO_LARGE: classes.InvalidArgumentError,
  INVALID_RECORD: classes.InvalidArgumentError,
  UNKNOWN_SCHEMA: classes.InvalidArgumentError,
  GROUP_TYPE_MISMATCH: classes.InvalidArgumentError,
  UNAUTHENTICATED: classes.AuthenticationError,
  PERMISSION_DENIED: classes.PermissionDeniedError,
  NOT_FOUND: classes.NotFoundError,
  UNKNOWN_TOPIC_OR_PARTITION: classes.NotFoundError,
  ALREADY_EXISTS: classes.AlreadyExistsError,
  OFFSET_CONFLICT: classes.OffsetConflictError,
  OFFSET_OUT_OF_RANGE: classes.OffsetOutOfRangeError,
  CORRUPT_BATCH: classes.CorruptBatchError,
  FENCED_MEMBER_EPOCH: classes.FencedError,
  UNKNOWN_MEMBER_ID: classes.FencedError,
  STALE_MEMBER_EPOCH: classes.FencedError,
  UNRELEASED_INSTANCE_ID: classes.FencedError,
  LEASE_EXPIRED: classes.FencedError,
  INVALID_RECORD_STATE: classes.FencedError,
  PRODUCER_FENCED: classes.FencedError,
  QUOTA_EXCEEDED: classes.ThrottledError,
  OVERLOADED: classes.ThrottledError,
  DISK_FULL: classes.ThrottledError,
  GROUP_MAX_SIZE_REACHED: classes.ThrottledError,
  UNAVAILABLE: classes.UnavailableError,
  REQUEST_TIMED_OUT: classes.UnavailableError,
  NOT_LEADER: classes.UnavailableError,
  LEADER_NOT_AVAILABLE: classes.UnavailableError,
  FENCED_LEADER_EPOCH: classes.UnavailableError,
  UNKNOWN_LEADER_EPOCH: classes.UnavailableError,
  NOT_COORDINATOR: classes.UnavailableError,
  COORDINATOR_LOADING: classes.UnavailableError,
  NOT_ENOUGH_REPLICAS: classes.UnavailableError,
  UNSUPPORTED_VERSION: classes.UnsupportedError,
  UNSUPPORTED_ASSIGNOR: classes.UnsupportedError,
  CLOSED: classes.ClosedError,
};

export function createError(reason: string, message: string, details: ErrorDetails = {}): FlotillaError {
  const kind = CLASS_BY_REASON[reason] ?? FlotillaError;
  return new kind(message, { ...details, reason });
}

/** Creates the error for a failure of the addon. */
export function fromNative({ reason, message, ...details }: Required<ErrorDetails> & { message: string }): Error {
  const isInvalid = reason === "WRONG_TYPE" || reason === "IN_USE";
  const text = reason === "BATCH_TOO_LARGE" ? message.replace("max_batch_bytes", "maxBatchBytes") : message;
  return createError(isInvalid ? "INVALID_ARGUMENT" : reason, text, details);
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

export function closed(what: string): FlotillaError {
  return createError("CLOSED", `the ${what} is closed`);
}

/** Returns the message of any thrown value. */
export function describe(error: unknown): string {
  return format("%s", error instanceof Error ? error.message : error);
}
