// The errors that the client throws. Every export is public.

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
