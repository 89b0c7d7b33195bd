"""Converts both wire encodings of errors to exceptions."""

import grpc
from google.rpc import error_details_pb2, status_pb2

from .._errors import FlotillaError
from .._proto import errors_pb2 as pb

_CLASSES = {reason: kind for kind in FlotillaError.__subclasses__() for reason in kind._reasons}
_REASONS = {number: name.removeprefix("ERROR_REASON_") for name, number in pb.ErrorReason.items()}
_ACTIONS = {number: name.removeprefix("ERROR_ACTION_") for name, number in pb.ErrorAction.items()}
# Statuses without details, as from a proxy or an older node, that a retry cannot fix.
_PERMANENT = {
    grpc.StatusCode.INVALID_ARGUMENT: "INVALID_ARGUMENT",
    grpc.StatusCode.OUT_OF_RANGE: "BATCH_TOO_LARGE",
    grpc.StatusCode.PERMISSION_DENIED: "PERMISSION_DENIED",
    grpc.StatusCode.UNAUTHENTICATED: "UNAUTHENTICATED",
    grpc.StatusCode.UNIMPLEMENTED: "UNSUPPORTED_VERSION",
}


def from_message(wire: pb.Error) -> FlotillaError:
    error = _create(_REASONS.get(wire.reason, "UNSPECIFIED"), wire.message, _ACTIONS.get(wire.action, "FAIL"))
    error.outcome_unknown = wire.outcome_unknown
    error.retry_after = wire.retry_after.ToMilliseconds() / 1000
    error.metadata = dict(wire.metadata)
    if wire.leader.endpoint:
        error.metadata |= {"leader_endpoint": wire.leader.endpoint, "leader_epoch": str(wire.leader.leader_epoch)}
    return error


def from_status(status: grpc.aio.AioRpcError, endpoint: str) -> FlotillaError:
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    trailers = status.trailing_metadata()
    if trailers and isinstance(details := trailers.get("grpc-status-details-bin"), bytes):
        for detail in status_pb2.Status.FromString(details).details:
            if not detail.Unpack(info):
                detail.Unpack(retry)
    if info.domain == "flotilla.v1":
        metadata = dict(info.metadata)
        error = _create(info.reason, status.details() or "", metadata.pop("action", "FAIL"))
        error.outcome_unknown = metadata.pop("outcome_unknown", "") == "true"
        error.retry_after = retry.retry_delay.ToMilliseconds() / 1000
        error.metadata = metadata
        return error
    message = f"node at {endpoint}: {status.details()}"
    if status.code() == grpc.StatusCode.UNIMPLEMENTED and not status.details():
        message += "it does not support this call; upgrade the cluster"
    if reason := _PERMANENT.get(status.code()):
        return _create(reason, message, "FAIL")
    error = _create(
        "REQUEST_TIMED_OUT" if status.code() == grpc.StatusCode.DEADLINE_EXCEEDED else "UNAVAILABLE", message, "RETRY"
    )
    error.outcome_unknown = True
    return error


def is_wrong_cluster(error: FlotillaError) -> bool:
    """Whether a node of another cluster has rejected the request without reading it."""
    return "expected_cluster_id" in error.metadata


def _create(reason: str, message: str, action: str) -> FlotillaError:
    return _CLASSES.get(reason, FlotillaError)(message, reason=reason, action=action)
