"""The exceptions that the client raises."""

from collections.abc import Mapping


class FlotillaError(Exception):
    """The base class of all errors of the cluster and the client.

    Attributes:
        message: The description, without the reason.
        reason: The cause, such as "NOT_LEADER". Newer clusters can add reasons.
        action: What to do, such as "FAIL", "RETRY" or "REFRESH_METADATA".
        outcome_unknown: Whether the request may have taken effect, or may still do so.
        retry_after: The backoff in seconds that the cluster requested, or 0.
        metadata: Details that depend on the reason, such as "actual_offset".
    """

    # The reasons that map to this class. The first is the default.
    _reasons: tuple[str, ...] = ("UNSPECIFIED",)

    def __init__(
        self,
        message: str,
        *,
        reason: str | None = None,
        action: str = "FAIL",
        outcome_unknown: bool = False,
        retry_after: float = 0,
        metadata: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.reason = reason or self._reasons[0]
        self.action = action
        self.outcome_unknown = outcome_unknown
        self.retry_after = retry_after
        self.metadata = dict(metadata or {})

    @property
    def retriable(self) -> bool:
        """Whether the cause is transient. Check `outcome_unknown` before you repeat a write."""
        return self.action in ("RETRY", "REFRESH_METADATA")

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}" + (" (the outcome is unknown)" if self.outcome_unknown else "")


class InvalidArgumentError(FlotillaError, ValueError):
    """An argument, a setting or a record is invalid or too large."""

    _reasons = ("INVALID_ARGUMENT", "BATCH_TOO_LARGE", "INVALID_RECORD", "UNKNOWN_SCHEMA", "GROUP_TYPE_MISMATCH")


class AuthenticationError(FlotillaError):
    """The token or certificate is missing, invalid or expired."""

    _reasons = ("UNAUTHENTICATED",)


class PermissionDeniedError(FlotillaError):
    """No ACL allows the operation."""

    _reasons = ("PERMISSION_DENIED",)


class NotFoundError(FlotillaError):
    """The topic, partition or group does not exist."""

    _reasons = ("NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION")


class AlreadyExistsError(FlotillaError):
    """The topic exists, or an atomic batch contains a known message ID."""

    _reasons = ("ALREADY_EXISTS",)


class OffsetConflictError(FlotillaError):
    """A conditional append would have started at `metadata["actual_offset"]`."""

    _reasons = ("OFFSET_CONFLICT",)


class OffsetOutOfRangeError(FlotillaError):
    """The position is not in the log, because of retention, a recreated topic or a forced recovery."""

    _reasons = ("OFFSET_OUT_OF_RANGE",)


class CorruptBatchError(FlotillaError):
    """A batch has an incorrect checksum or cannot be decoded."""

    _reasons = ("CORRUPT_BATCH",)


class FencedError(FlotillaError):
    """The consumer has lost the partition, the worker the lease, or the producer its transactional ID."""

    _reasons = (
        "FENCED_MEMBER_EPOCH",
        "UNKNOWN_MEMBER_ID",
        "STALE_MEMBER_EPOCH",
        "UNRELEASED_INSTANCE_ID",
        "LEASE_EXPIRED",
        "INVALID_RECORD_STATE",
        "PRODUCER_FENCED",
    )


class ThrottledError(FlotillaError):
    """A quota, a backlog limit or a node's capacity was exceeded until the timeout."""

    _reasons = ("QUOTA_EXCEEDED", "OVERLOADED", "DISK_FULL", "GROUP_MAX_SIZE_REACHED")


class UnavailableError(FlotillaError):
    """No node, leader or coordinator completed the request before the timeout."""

    _reasons = (
        "UNAVAILABLE",
        "REQUEST_TIMED_OUT",
        "NOT_LEADER",
        "LEADER_NOT_AVAILABLE",
        "FENCED_LEADER_EPOCH",
        "UNKNOWN_LEADER_EPOCH",
        "NOT_COORDINATOR",
        "COORDINATOR_LOADING",
        "NOT_ENOUGH_REPLICAS",
    )


class UnsupportedError(FlotillaError):
    """The feature requires a newer cluster or client, or the runtime has no native threads or real clock."""

    _reasons = ("UNSUPPORTED_VERSION", "UNSUPPORTED_ASSIGNOR")


class ClosedError(FlotillaError):
    """The object was closed, or belongs to the parent of a forked process."""

    _reasons = ("CLOSED",)


_CLASSES = {reason: kind for kind in FlotillaError.__subclasses__() for reason in kind._reasons}
_BUILT_IN = {"WRONG_TYPE": TypeError, "IN_USE": RuntimeError}


def create(
    reason: str, message: str, action: str, outcome_unknown: bool, retry_after: float, metadata: Mapping[str, str]
) -> Exception:
    """Creates the exceptions of the native module."""
    if reason in _BUILT_IN:
        return _BUILT_IN[reason](message)
    kind = _CLASSES.get(reason, FlotillaError)
    return kind(
        message, reason=reason, action=action, outcome_unknown=outcome_unknown, retry_after=retry_after, metadata=metadata
    )
