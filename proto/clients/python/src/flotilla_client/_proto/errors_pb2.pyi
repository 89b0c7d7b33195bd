from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ErrorAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ERROR_ACTION_UNSPECIFIED: _ClassVar[ErrorAction]
    ERROR_ACTION_FAIL: _ClassVar[ErrorAction]
    ERROR_ACTION_RETRY: _ClassVar[ErrorAction]
    ERROR_ACTION_REFRESH_METADATA: _ClassVar[ErrorAction]
    ERROR_ACTION_REJOIN: _ClassVar[ErrorAction]
    ERROR_ACTION_REFRESH_MEMBER: _ClassVar[ErrorAction]
    ERROR_ACTION_ABORT_TRANSACTION: _ClassVar[ErrorAction]
    ERROR_ACTION_REINIT_PRODUCER: _ClassVar[ErrorAction]

class ErrorReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ERROR_REASON_UNSPECIFIED: _ClassVar[ErrorReason]
    ERROR_REASON_INVALID_ARGUMENT: _ClassVar[ErrorReason]
    ERROR_REASON_UNAUTHENTICATED: _ClassVar[ErrorReason]
    ERROR_REASON_PERMISSION_DENIED: _ClassVar[ErrorReason]
    ERROR_REASON_UNSUPPORTED_VERSION: _ClassVar[ErrorReason]
    ERROR_REASON_NOT_FOUND: _ClassVar[ErrorReason]
    ERROR_REASON_ALREADY_EXISTS: _ClassVar[ErrorReason]
    ERROR_REASON_UNKNOWN_TOPIC_OR_PARTITION: _ClassVar[ErrorReason]
    ERROR_REASON_NOT_LEADER: _ClassVar[ErrorReason]
    ERROR_REASON_LEADER_NOT_AVAILABLE: _ClassVar[ErrorReason]
    ERROR_REASON_FENCED_LEADER_EPOCH: _ClassVar[ErrorReason]
    ERROR_REASON_UNKNOWN_LEADER_EPOCH: _ClassVar[ErrorReason]
    ERROR_REASON_NOT_COORDINATOR: _ClassVar[ErrorReason]
    ERROR_REASON_COORDINATOR_LOADING: _ClassVar[ErrorReason]
    ERROR_REASON_OFFSET_OUT_OF_RANGE: _ClassVar[ErrorReason]
    ERROR_REASON_BATCH_TOO_LARGE: _ClassVar[ErrorReason]
    ERROR_REASON_CORRUPT_BATCH: _ClassVar[ErrorReason]
    ERROR_REASON_OFFSET_CONFLICT: _ClassVar[ErrorReason]
    ERROR_REASON_STORAGE_FAILURE: _ClassVar[ErrorReason]
    ERROR_REASON_REQUEST_TIMED_OUT: _ClassVar[ErrorReason]
    ERROR_REASON_OUT_OF_ORDER_SEQUENCE: _ClassVar[ErrorReason]
    ERROR_REASON_INVALID_PRODUCER_EPOCH: _ClassVar[ErrorReason]
    ERROR_REASON_PRODUCER_FENCED: _ClassVar[ErrorReason]
    ERROR_REASON_PRODUCER_STATE_EXPIRED: _ClassVar[ErrorReason]
    ERROR_REASON_INVALID_TXN_STATE: _ClassVar[ErrorReason]
    ERROR_REASON_CONCURRENT_TRANSACTIONS: _ClassVar[ErrorReason]
    ERROR_REASON_TRANSACTION_ABORTABLE: _ClassVar[ErrorReason]
    ERROR_REASON_TRANSACTION_TIMED_OUT: _ClassVar[ErrorReason]
    ERROR_REASON_UNKNOWN_MEMBER_ID: _ClassVar[ErrorReason]
    ERROR_REASON_FENCED_MEMBER_EPOCH: _ClassVar[ErrorReason]
    ERROR_REASON_STALE_MEMBER_EPOCH: _ClassVar[ErrorReason]
    ERROR_REASON_UNRELEASED_INSTANCE_ID: _ClassVar[ErrorReason]
    ERROR_REASON_UNSUPPORTED_ASSIGNOR: _ClassVar[ErrorReason]
    ERROR_REASON_GROUP_MAX_SIZE_REACHED: _ClassVar[ErrorReason]
    ERROR_REASON_GROUP_TYPE_MISMATCH: _ClassVar[ErrorReason]
    ERROR_REASON_NON_EMPTY_GROUP: _ClassVar[ErrorReason]
    ERROR_REASON_UNSTABLE_OFFSET_COMMIT: _ClassVar[ErrorReason]
    ERROR_REASON_LEASE_EXPIRED: _ClassVar[ErrorReason]
    ERROR_REASON_INVALID_RECORD_STATE: _ClassVar[ErrorReason]
    ERROR_REASON_QUOTA_EXCEEDED: _ClassVar[ErrorReason]
    ERROR_REASON_OVERLOADED: _ClassVar[ErrorReason]
    ERROR_REASON_NOT_ENOUGH_REPLICAS: _ClassVar[ErrorReason]
    ERROR_REASON_DISK_FULL: _ClassVar[ErrorReason]
    ERROR_REASON_UNKNOWN_SCHEMA: _ClassVar[ErrorReason]
    ERROR_REASON_INVALID_RECORD: _ClassVar[ErrorReason]
    ERROR_REASON_INCOMPATIBLE_SCHEMA: _ClassVar[ErrorReason]
ERROR_ACTION_UNSPECIFIED: ErrorAction
ERROR_ACTION_FAIL: ErrorAction
ERROR_ACTION_RETRY: ErrorAction
ERROR_ACTION_REFRESH_METADATA: ErrorAction
ERROR_ACTION_REJOIN: ErrorAction
ERROR_ACTION_REFRESH_MEMBER: ErrorAction
ERROR_ACTION_ABORT_TRANSACTION: ErrorAction
ERROR_ACTION_REINIT_PRODUCER: ErrorAction
ERROR_REASON_UNSPECIFIED: ErrorReason
ERROR_REASON_INVALID_ARGUMENT: ErrorReason
ERROR_REASON_UNAUTHENTICATED: ErrorReason
ERROR_REASON_PERMISSION_DENIED: ErrorReason
ERROR_REASON_UNSUPPORTED_VERSION: ErrorReason
ERROR_REASON_NOT_FOUND: ErrorReason
ERROR_REASON_ALREADY_EXISTS: ErrorReason
ERROR_REASON_UNKNOWN_TOPIC_OR_PARTITION: ErrorReason
ERROR_REASON_NOT_LEADER: ErrorReason
ERROR_REASON_LEADER_NOT_AVAILABLE: ErrorReason
ERROR_REASON_FENCED_LEADER_EPOCH: ErrorReason
ERROR_REASON_UNKNOWN_LEADER_EPOCH: ErrorReason
ERROR_REASON_NOT_COORDINATOR: ErrorReason
ERROR_REASON_COORDINATOR_LOADING: ErrorReason
ERROR_REASON_OFFSET_OUT_OF_RANGE: ErrorReason
ERROR_REASON_BATCH_TOO_LARGE: ErrorReason
ERROR_REASON_CORRUPT_BATCH: ErrorReason
ERROR_REASON_OFFSET_CONFLICT: ErrorReason
ERROR_REASON_STORAGE_FAILURE: ErrorReason
ERROR_REASON_REQUEST_TIMED_OUT: ErrorReason
ERROR_REASON_OUT_OF_ORDER_SEQUENCE: ErrorReason
ERROR_REASON_INVALID_PRODUCER_EPOCH: ErrorReason
ERROR_REASON_PRODUCER_FENCED: ErrorReason
ERROR_REASON_PRODUCER_STATE_EXPIRED: ErrorReason
ERROR_REASON_INVALID_TXN_STATE: ErrorReason
ERROR_REASON_CONCURRENT_TRANSACTIONS: ErrorReason
ERROR_REASON_TRANSACTION_ABORTABLE: ErrorReason
ERROR_REASON_TRANSACTION_TIMED_OUT: ErrorReason
ERROR_REASON_UNKNOWN_MEMBER_ID: ErrorReason
ERROR_REASON_FENCED_MEMBER_EPOCH: ErrorReason
ERROR_REASON_STALE_MEMBER_EPOCH: ErrorReason
ERROR_REASON_UNRELEASED_INSTANCE_ID: ErrorReason
ERROR_REASON_UNSUPPORTED_ASSIGNOR: ErrorReason
ERROR_REASON_GROUP_MAX_SIZE_REACHED: ErrorReason
ERROR_REASON_GROUP_TYPE_MISMATCH: ErrorReason
ERROR_REASON_NON_EMPTY_GROUP: ErrorReason
ERROR_REASON_UNSTABLE_OFFSET_COMMIT: ErrorReason
ERROR_REASON_LEASE_EXPIRED: ErrorReason
ERROR_REASON_INVALID_RECORD_STATE: ErrorReason
ERROR_REASON_QUOTA_EXCEEDED: ErrorReason
ERROR_REASON_OVERLOADED: ErrorReason
ERROR_REASON_NOT_ENOUGH_REPLICAS: ErrorReason
ERROR_REASON_DISK_FULL: ErrorReason
ERROR_REASON_UNKNOWN_SCHEMA: ErrorReason
ERROR_REASON_INVALID_RECORD: ErrorReason
ERROR_REASON_INCOMPATIBLE_SCHEMA: ErrorReason

class Leader(_message.Message):
    __slots__ = ("node_id", "endpoint", "leader_epoch")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    endpoint: str
    leader_epoch: int
    def __init__(self, node_id: _Optional[int] = ..., endpoint: _Optional[str] = ..., leader_epoch: _Optional[int] = ...) -> None: ...

class Error(_message.Message):
    __slots__ = ("reason", "action", "message", "retry_after", "leader", "metadata", "outcome_unknown")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REASON_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    reason: ErrorReason
    action: ErrorAction
    message: str
    retry_after: _duration_pb2.Duration
    leader: Leader
    metadata: _containers.ScalarMap[str, str]
    outcome_unknown: bool
    def __init__(self, reason: _Optional[_Union[ErrorReason, str]] = ..., action: _Optional[_Union[ErrorAction, str]] = ..., message: _Optional[str] = ..., retry_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., leader: _Optional[_Union[Leader, _Mapping]] = ..., metadata: _Optional[_Mapping[str, str]] = ..., outcome_unknown: bool = ...) -> None: ...

class PartitionError(_message.Message):
    __slots__ = ("topic", "partition", "error")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error: Error
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[Error, _Mapping]] = ...) -> None: ...
