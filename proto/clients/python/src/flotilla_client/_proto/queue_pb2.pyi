from flotilla_client._proto import errors_pb2 as _errors_pb2
from flotilla_client._proto import log_pb2 as _log_pb2
from flotilla_client._proto import records_pb2 as _records_pb2
from flotilla_client._proto import schedules_pb2 as _schedules_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class QueuePolicy(_message.Message):
    __slots__ = ("lease_duration", "max_deliveries", "max_in_flight", "order", "backoff", "dead_letter_topic", "dead_letter_copy_value")
    class Order(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        ORDER_UNSPECIFIED: _ClassVar[QueuePolicy.Order]
        ORDER_NONE: _ClassVar[QueuePolicy.Order]
        ORDER_KEY: _ClassVar[QueuePolicy.Order]
    ORDER_UNSPECIFIED: QueuePolicy.Order
    ORDER_NONE: QueuePolicy.Order
    ORDER_KEY: QueuePolicy.Order
    class Backoff(_message.Message):
        __slots__ = ("initial", "max", "multiplier", "jitter")
        INITIAL_FIELD_NUMBER: _ClassVar[int]
        MAX_FIELD_NUMBER: _ClassVar[int]
        MULTIPLIER_FIELD_NUMBER: _ClassVar[int]
        JITTER_FIELD_NUMBER: _ClassVar[int]
        initial: _duration_pb2.Duration
        max: _duration_pb2.Duration
        multiplier: float
        jitter: float
        def __init__(self, initial: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., multiplier: _Optional[float] = ..., jitter: _Optional[float] = ...) -> None: ...
    LEASE_DURATION_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_COPY_VALUE_FIELD_NUMBER: _ClassVar[int]
    lease_duration: _duration_pb2.Duration
    max_deliveries: int
    max_in_flight: int
    order: QueuePolicy.Order
    backoff: QueuePolicy.Backoff
    dead_letter_topic: str
    dead_letter_copy_value: bool
    def __init__(self, lease_duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_deliveries: _Optional[int] = ..., max_in_flight: _Optional[int] = ..., order: _Optional[_Union[QueuePolicy.Order, str]] = ..., backoff: _Optional[_Union[QueuePolicy.Backoff, _Mapping]] = ..., dead_letter_topic: _Optional[str] = ..., dead_letter_copy_value: bool = ...) -> None: ...

class Rate(_message.Message):
    __slots__ = ("records", "period")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    PERIOD_FIELD_NUMBER: _ClassVar[int]
    records: int
    period: _duration_pb2.Duration
    def __init__(self, records: _Optional[int] = ..., period: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ReceiveRequest(_message.Message):
    __slots__ = ("open", "credit", "settle", "credit_limit")
    class Probe(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        PROBE_UNSPECIFIED: _ClassVar[ReceiveRequest.Probe]
        PROBE_FRESH_ONLY: _ClassVar[ReceiveRequest.Probe]
        PROBE_FRESH_FIRST: _ClassVar[ReceiveRequest.Probe]
    PROBE_UNSPECIFIED: ReceiveRequest.Probe
    PROBE_FRESH_ONLY: ReceiveRequest.Probe
    PROBE_FRESH_FIRST: ReceiveRequest.Probe
    class CreditLimit(_message.Message):
        __slots__ = ("records",)
        RECORDS_FIELD_NUMBER: _ClassVar[int]
        records: int
        def __init__(self, records: _Optional[int] = ...) -> None: ...
    class Open(_message.Message):
        __slots__ = ("group_id", "member_id", "member_epoch", "partitions", "credit", "filter", "held", "confirms_start", "report_group", "require_group", "probe", "canary", "report_idle", "tenant_breaker", "sequence", "credit_limits", "report_cancelled")
        GROUP_ID_FIELD_NUMBER: _ClassVar[int]
        MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
        MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        PARTITIONS_FIELD_NUMBER: _ClassVar[int]
        CREDIT_FIELD_NUMBER: _ClassVar[int]
        FILTER_FIELD_NUMBER: _ClassVar[int]
        HELD_FIELD_NUMBER: _ClassVar[int]
        CONFIRMS_START_FIELD_NUMBER: _ClassVar[int]
        REPORT_GROUP_FIELD_NUMBER: _ClassVar[int]
        REQUIRE_GROUP_FIELD_NUMBER: _ClassVar[int]
        PROBE_FIELD_NUMBER: _ClassVar[int]
        CANARY_FIELD_NUMBER: _ClassVar[int]
        REPORT_IDLE_FIELD_NUMBER: _ClassVar[int]
        TENANT_BREAKER_FIELD_NUMBER: _ClassVar[int]
        SEQUENCE_FIELD_NUMBER: _ClassVar[int]
        CREDIT_LIMITS_FIELD_NUMBER: _ClassVar[int]
        REPORT_CANCELLED_FIELD_NUMBER: _ClassVar[int]
        group_id: str
        member_id: str
        member_epoch: int
        partitions: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
        credit: _log_pb2.Credit
        filter: _log_pb2.Filter
        held: _containers.RepeatedScalarFieldContainer[bytes]
        confirms_start: bool
        report_group: bool
        require_group: bool
        probe: ReceiveRequest.Probe
        canary: bool
        report_idle: bool
        tenant_breaker: ReceiveRequest.TenantBreaker
        sequence: int
        credit_limits: bool
        report_cancelled: bool
        def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., credit: _Optional[_Union[_log_pb2.Credit, _Mapping]] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., held: _Optional[_Iterable[bytes]] = ..., confirms_start: bool = ..., report_group: bool = ..., require_group: bool = ..., probe: _Optional[_Union[ReceiveRequest.Probe, str]] = ..., canary: bool = ..., report_idle: bool = ..., tenant_breaker: _Optional[_Union[ReceiveRequest.TenantBreaker, _Mapping]] = ..., sequence: _Optional[int] = ..., credit_limits: bool = ..., report_cancelled: bool = ...) -> None: ...
    class TenantBreaker(_message.Message):
        __slots__ = ("failures", "pause", "pause_max")
        FAILURES_FIELD_NUMBER: _ClassVar[int]
        PAUSE_FIELD_NUMBER: _ClassVar[int]
        PAUSE_MAX_FIELD_NUMBER: _ClassVar[int]
        failures: int
        pause: _duration_pb2.Duration
        pause_max: _duration_pb2.Duration
        def __init__(self, failures: _Optional[int] = ..., pause: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., pause_max: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...
    OPEN_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    SETTLE_FIELD_NUMBER: _ClassVar[int]
    CREDIT_LIMIT_FIELD_NUMBER: _ClassVar[int]
    open: ReceiveRequest.Open
    credit: _log_pb2.Credit
    settle: SettleRequest
    credit_limit: ReceiveRequest.CreditLimit
    def __init__(self, open: _Optional[_Union[ReceiveRequest.Open, _Mapping]] = ..., credit: _Optional[_Union[_log_pb2.Credit, _Mapping]] = ..., settle: _Optional[_Union[SettleRequest, _Mapping]] = ..., credit_limit: _Optional[_Union[ReceiveRequest.CreditLimit, _Mapping]] = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("deliveries", "settled", "lease_lost", "group", "idle", "empty", "cancelled")
    class Empty(_message.Message):
        __slots__ = ()
        def __init__(self) -> None: ...
    class Cancelled(_message.Message):
        __slots__ = ("delivery_ids",)
        DELIVERY_IDS_FIELD_NUMBER: _ClassVar[int]
        delivery_ids: _containers.RepeatedScalarFieldContainer[bytes]
        def __init__(self, delivery_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...
    class GroupState(_message.Message):
        __slots__ = ("created", "custom_policy", "filter", "max_rate", "canary_percent", "canary", "report_idle", "priority_by", "fair_by", "max_in_flight_per_tenant", "queue_settings", "credit_limits")
        class QueueSettingsEntry(_message.Message):
            __slots__ = ("key", "value")
            KEY_FIELD_NUMBER: _ClassVar[int]
            VALUE_FIELD_NUMBER: _ClassVar[int]
            key: str
            value: str
            def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
        CREATED_FIELD_NUMBER: _ClassVar[int]
        CUSTOM_POLICY_FIELD_NUMBER: _ClassVar[int]
        FILTER_FIELD_NUMBER: _ClassVar[int]
        MAX_RATE_FIELD_NUMBER: _ClassVar[int]
        CANARY_PERCENT_FIELD_NUMBER: _ClassVar[int]
        CANARY_FIELD_NUMBER: _ClassVar[int]
        REPORT_IDLE_FIELD_NUMBER: _ClassVar[int]
        PRIORITY_BY_FIELD_NUMBER: _ClassVar[int]
        FAIR_BY_FIELD_NUMBER: _ClassVar[int]
        MAX_IN_FLIGHT_PER_TENANT_FIELD_NUMBER: _ClassVar[int]
        QUEUE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
        CREDIT_LIMITS_FIELD_NUMBER: _ClassVar[int]
        created: bool
        custom_policy: QueuePolicy
        filter: _log_pb2.Filter
        max_rate: Rate
        canary_percent: float
        canary: bool
        report_idle: bool
        priority_by: str
        fair_by: str
        max_in_flight_per_tenant: int
        queue_settings: _containers.ScalarMap[str, str]
        credit_limits: bool
        def __init__(self, created: bool = ..., custom_policy: _Optional[_Union[QueuePolicy, _Mapping]] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., max_rate: _Optional[_Union[Rate, _Mapping]] = ..., canary_percent: _Optional[float] = ..., canary: bool = ..., report_idle: bool = ..., priority_by: _Optional[str] = ..., fair_by: _Optional[str] = ..., max_in_flight_per_tenant: _Optional[int] = ..., queue_settings: _Optional[_Mapping[str, str]] = ..., credit_limits: bool = ...) -> None: ...
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    LEASE_LOST_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    IDLE_FIELD_NUMBER: _ClassVar[int]
    EMPTY_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    deliveries: Deliveries
    settled: SettleResponse
    lease_lost: LeaseLost
    group: ReceiveResponse.GroupState
    idle: bool
    empty: ReceiveResponse.Empty
    cancelled: ReceiveResponse.Cancelled
    def __init__(self, deliveries: _Optional[_Union[Deliveries, _Mapping]] = ..., settled: _Optional[_Union[SettleResponse, _Mapping]] = ..., lease_lost: _Optional[_Union[LeaseLost, _Mapping]] = ..., group: _Optional[_Union[ReceiveResponse.GroupState, _Mapping]] = ..., idle: bool = ..., empty: _Optional[_Union[ReceiveResponse.Empty, _Mapping]] = ..., cancelled: _Optional[_Union[ReceiveResponse.Cancelled, _Mapping]] = ...) -> None: ...

class Deliveries(_message.Message):
    __slots__ = ("deliveries",)
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("topic", "partition", "offset", "delivery_id", "delivery_count", "acquire_count", "lease_expires", "timestamp_ms", "record", "schema_id", "confirm_start", "priority", "tenant")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    ACQUIRE_COUNT_FIELD_NUMBER: _ClassVar[int]
    LEASE_EXPIRES_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_ID_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_START_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    delivery_id: bytes
    delivery_count: int
    acquire_count: int
    lease_expires: _timestamp_pb2.Timestamp
    timestamp_ms: int
    record: _records_pb2.Record
    schema_id: int
    confirm_start: bool
    priority: int
    tenant: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., delivery_id: _Optional[bytes] = ..., delivery_count: _Optional[int] = ..., acquire_count: _Optional[int] = ..., lease_expires: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., timestamp_ms: _Optional[int] = ..., record: _Optional[_Union[_records_pb2.Record, _Mapping]] = ..., schema_id: _Optional[int] = ..., confirm_start: bool = ..., priority: _Optional[int] = ..., tenant: _Optional[int] = ...) -> None: ...

class LeaseLost(_message.Message):
    __slots__ = ("delivery_ids",)
    DELIVERY_IDS_FIELD_NUMBER: _ClassVar[int]
    delivery_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, delivery_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class PullRequest(_message.Message):
    __slots__ = ("group_id", "topic", "max_records", "max_wait_ms", "lease_duration", "canary")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    MAX_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_DURATION_FIELD_NUMBER: _ClassVar[int]
    CANARY_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    max_records: int
    max_wait_ms: int
    lease_duration: _duration_pb2.Duration
    canary: bool
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., max_records: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., lease_duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., canary: bool = ...) -> None: ...

class PullResponse(_message.Message):
    __slots__ = ("deliveries", "canary", "warnings")
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    CANARY_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    canary: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., canary: bool = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class SettleRequest(_message.Message):
    __slots__ = ("group_id", "settlements")
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        OUTCOME_UNSPECIFIED: _ClassVar[SettleRequest.Outcome]
        OUTCOME_ACK: _ClassVar[SettleRequest.Outcome]
        OUTCOME_RELEASE: _ClassVar[SettleRequest.Outcome]
        OUTCOME_RETRY: _ClassVar[SettleRequest.Outcome]
        OUTCOME_REJECT: _ClassVar[SettleRequest.Outcome]
        OUTCOME_EXTEND: _ClassVar[SettleRequest.Outcome]
    OUTCOME_UNSPECIFIED: SettleRequest.Outcome
    OUTCOME_ACK: SettleRequest.Outcome
    OUTCOME_RELEASE: SettleRequest.Outcome
    OUTCOME_RETRY: SettleRequest.Outcome
    OUTCOME_REJECT: SettleRequest.Outcome
    OUTCOME_EXTEND: SettleRequest.Outcome
    class Settlement(_message.Message):
        __slots__ = ("delivery_id", "outcome", "delay", "reason", "unprocessed", "stack")
        DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
        OUTCOME_FIELD_NUMBER: _ClassVar[int]
        DELAY_FIELD_NUMBER: _ClassVar[int]
        REASON_FIELD_NUMBER: _ClassVar[int]
        UNPROCESSED_FIELD_NUMBER: _ClassVar[int]
        STACK_FIELD_NUMBER: _ClassVar[int]
        delivery_id: bytes
        outcome: SettleRequest.Outcome
        delay: _duration_pb2.Duration
        reason: str
        unprocessed: bool
        stack: str
        def __init__(self, delivery_id: _Optional[bytes] = ..., outcome: _Optional[_Union[SettleRequest.Outcome, str]] = ..., delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., reason: _Optional[str] = ..., unprocessed: bool = ..., stack: _Optional[str] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    settlements: _containers.RepeatedCompositeFieldContainer[SettleRequest.Settlement]
    def __init__(self, group_id: _Optional[str] = ..., settlements: _Optional[_Iterable[_Union[SettleRequest.Settlement, _Mapping]]] = ...) -> None: ...

class SettleResult(_message.Message):
    __slots__ = ("delivery_id", "error", "cancel_requested")
    DELIVERY_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    CANCEL_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    delivery_id: bytes
    error: _errors_pb2.Error
    cancel_requested: bool
    def __init__(self, delivery_id: _Optional[bytes] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., cancel_requested: bool = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[SettleResult]
    def __init__(self, results: _Optional[_Iterable[_Union[SettleResult, _Mapping]]] = ...) -> None: ...

class CancelRequest(_message.Message):
    __slots__ = ("group_id", "topic", "key", "filter", "positions", "validate_only", "page_token", "message_id", "revoke_leases")
    class Position(_message.Message):
        __slots__ = ("partition", "offset")
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        OFFSET_FIELD_NUMBER: _ClassVar[int]
        partition: int
        offset: int
        def __init__(self, partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    REVOKE_LEASES_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    key: bytes
    filter: _log_pb2.Filter
    positions: _containers.RepeatedCompositeFieldContainer[CancelRequest.Position]
    validate_only: bool
    page_token: str
    message_id: str
    revoke_leases: bool
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., key: _Optional[bytes] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., positions: _Optional[_Iterable[_Union[CancelRequest.Position, _Mapping]]] = ..., validate_only: bool = ..., page_token: _Optional[str] = ..., message_id: _Optional[str] = ..., revoke_leases: bool = ...) -> None: ...

class CancelResponse(_message.Message):
    __slots__ = ("cancelled", "leased", "pending_commit", "replayed", "archiving", "next_page_token", "covers_leased")
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    PENDING_COMMIT_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    ARCHIVING_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    COVERS_LEASED_FIELD_NUMBER: _ClassVar[int]
    cancelled: int
    leased: int
    pending_commit: int
    replayed: int
    archiving: int
    next_page_token: str
    covers_leased: bool
    def __init__(self, cancelled: _Optional[int] = ..., leased: _Optional[int] = ..., pending_commit: _Optional[int] = ..., replayed: _Optional[int] = ..., archiving: _Optional[int] = ..., next_page_token: _Optional[str] = ..., covers_leased: bool = ...) -> None: ...

class JobSelector(_message.Message):
    __slots__ = ("key", "message_id", "filter", "positions")
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    message_id: str
    filter: _log_pb2.Filter
    positions: _containers.RepeatedCompositeFieldContainer[CancelRequest.Position]
    def __init__(self, key: _Optional[bytes] = ..., message_id: _Optional[str] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., positions: _Optional[_Iterable[_Union[CancelRequest.Position, _Mapping]]] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("topic", "partition", "offset", "state", "attempts", "last_error", "worker", "due", "lease_expires", "cancel_requested", "key", "message_id", "trace_id", "enqueued", "stack")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[Job.State]
        STATE_WAITING: _ClassVar[Job.State]
        STATE_DELAYED: _ClassVar[Job.State]
        STATE_RUNNING: _ClassVar[Job.State]
        STATE_RETRYING: _ClassVar[Job.State]
        STATE_DEAD: _ClassVar[Job.State]
        STATE_CANCELLED: _ClassVar[Job.State]
        STATE_FINISHED: _ClassVar[Job.State]
        STATE_EXPIRED: _ClassVar[Job.State]
        STATE_SKIPPED: _ClassVar[Job.State]
        STATE_SETTLED: _ClassVar[Job.State]
        STATE_UNCOMMITTED: _ClassVar[Job.State]
        STATE_DELETED: _ClassVar[Job.State]
        STATE_UNKNOWN: _ClassVar[Job.State]
    STATE_UNSPECIFIED: Job.State
    STATE_WAITING: Job.State
    STATE_DELAYED: Job.State
    STATE_RUNNING: Job.State
    STATE_RETRYING: Job.State
    STATE_DEAD: Job.State
    STATE_CANCELLED: Job.State
    STATE_FINISHED: Job.State
    STATE_EXPIRED: Job.State
    STATE_SKIPPED: Job.State
    STATE_SETTLED: Job.State
    STATE_UNCOMMITTED: Job.State
    STATE_DELETED: Job.State
    STATE_UNKNOWN: Job.State
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    DUE_FIELD_NUMBER: _ClassVar[int]
    LEASE_EXPIRES_FIELD_NUMBER: _ClassVar[int]
    CANCEL_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    state: Job.State
    attempts: int
    last_error: str
    worker: str
    due: _timestamp_pb2.Timestamp
    lease_expires: _timestamp_pb2.Timestamp
    cancel_requested: bool
    key: bytes
    message_id: str
    trace_id: str
    enqueued: _timestamp_pb2.Timestamp
    stack: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., state: _Optional[_Union[Job.State, str]] = ..., attempts: _Optional[int] = ..., last_error: _Optional[str] = ..., worker: _Optional[str] = ..., due: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., lease_expires: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., cancel_requested: bool = ..., key: _Optional[bytes] = ..., message_id: _Optional[str] = ..., trace_id: _Optional[str] = ..., enqueued: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., stack: _Optional[str] = ...) -> None: ...

class RetryJobRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class RetryJobResponse(_message.Message):
    __slots__ = ("previous_state",)
    PREVIOUS_STATE_FIELD_NUMBER: _ClassVar[int]
    previous_state: Job.State
    def __init__(self, previous_state: _Optional[_Union[Job.State, str]] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    __slots__ = ("group_id", "page_size", "page_token")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    page_size: int
    page_token: str
    def __init__(self, group_id: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "next_page_token")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[QueueOverview]
    next_page_token: str
    def __init__(self, queues: _Optional[_Iterable[_Union[QueueOverview, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class QueueOverview(_message.Message):
    __slots__ = ("group_id", "topics", "state", "depth", "waiting", "delayed", "running", "retrying", "dead", "workers", "oldest_age", "completed_per_minute", "failed_per_minute", "consecutive_failures", "last_error", "paused_until", "partial")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[QueueOverview.State]
        STATE_IDLE: _ClassVar[QueueOverview.State]
        STATE_ACTIVE: _ClassVar[QueueOverview.State]
        STATE_PAUSED: _ClassVar[QueueOverview.State]
        STATE_FAILING: _ClassVar[QueueOverview.State]
    STATE_UNSPECIFIED: QueueOverview.State
    STATE_IDLE: QueueOverview.State
    STATE_ACTIVE: QueueOverview.State
    STATE_PAUSED: QueueOverview.State
    STATE_FAILING: QueueOverview.State
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_AGE_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_PER_MINUTE_FIELD_NUMBER: _ClassVar[int]
    FAILED_PER_MINUTE_FIELD_NUMBER: _ClassVar[int]
    CONSECUTIVE_FAILURES_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    PAUSED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    state: QueueOverview.State
    depth: int
    waiting: int
    delayed: int
    running: int
    retrying: int
    dead: int
    workers: int
    oldest_age: _duration_pb2.Duration
    completed_per_minute: float
    failed_per_minute: float
    consecutive_failures: int
    last_error: str
    paused_until: _timestamp_pb2.Timestamp
    partial: bool
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., state: _Optional[_Union[QueueOverview.State, str]] = ..., depth: _Optional[int] = ..., waiting: _Optional[int] = ..., delayed: _Optional[int] = ..., running: _Optional[int] = ..., retrying: _Optional[int] = ..., dead: _Optional[int] = ..., workers: _Optional[int] = ..., oldest_age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., completed_per_minute: _Optional[float] = ..., failed_per_minute: _Optional[float] = ..., consecutive_failures: _Optional[int] = ..., last_error: _Optional[str] = ..., paused_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., partial: bool = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    __slots__ = ("group_id", "force", "validate_only")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    force: bool
    validate_only: bool
    def __init__(self, group_id: _Optional[str] = ..., force: bool = ..., validate_only: bool = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ("deleted_topics", "kept_topics")
    class KeptTopicsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DELETED_TOPICS_FIELD_NUMBER: _ClassVar[int]
    KEPT_TOPICS_FIELD_NUMBER: _ClassVar[int]
    deleted_topics: _containers.RepeatedScalarFieldContainer[str]
    kept_topics: _containers.ScalarMap[str, str]
    def __init__(self, deleted_topics: _Optional[_Iterable[str]] = ..., kept_topics: _Optional[_Mapping[str, str]] = ...) -> None: ...

class GetJobRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class ListJobsRequest(_message.Message):
    __slots__ = ("group_id", "topic", "selector", "states", "page_size", "page_token")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    selector: JobSelector
    states: _containers.RepeatedScalarFieldContainer[Job.State]
    page_size: int
    page_token: str
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., selector: _Optional[_Union[JobSelector, _Mapping]] = ..., states: _Optional[_Iterable[_Union[Job.State, str]]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ("jobs", "next_page_token")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RescheduleRequest(_message.Message):
    __slots__ = ("group_id", "topic", "selector", "due", "delay", "validate_only", "page_token", "revoke_leases")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    DUE_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVOKE_LEASES_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    selector: JobSelector
    due: _timestamp_pb2.Timestamp
    delay: _duration_pb2.Duration
    validate_only: bool
    page_token: str
    revoke_leases: bool
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., selector: _Optional[_Union[JobSelector, _Mapping]] = ..., due: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., validate_only: bool = ..., page_token: _Optional[str] = ..., revoke_leases: bool = ...) -> None: ...

class RescheduleResponse(_message.Message):
    __slots__ = ("rescheduled", "leased", "next_page_token")
    RESCHEDULED_FIELD_NUMBER: _ClassVar[int]
    LEASED_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    rescheduled: int
    leased: int
    next_page_token: str
    def __init__(self, rescheduled: _Optional[int] = ..., leased: _Optional[int] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DeadLetter(_message.Message):
    __slots__ = ("topic", "partition", "offset", "group_id", "cause", "reason", "delivery_count", "first_delivery", "dead_lettered", "trace_id", "record", "stored_in", "stored_offset", "timestamp_ms", "deliver_at_ms", "expire_at_ms", "correlation_id", "schema_id", "stack")
    class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CAUSE_UNSPECIFIED: _ClassVar[DeadLetter.Cause]
        CAUSE_MAX_DELIVERIES: _ClassVar[DeadLetter.Cause]
        CAUSE_REJECTED: _ClassVar[DeadLetter.Cause]
        CAUSE_EXPIRED: _ClassVar[DeadLetter.Cause]
        CAUSE_INVALID_RECORD: _ClassVar[DeadLetter.Cause]
    CAUSE_UNSPECIFIED: DeadLetter.Cause
    CAUSE_MAX_DELIVERIES: DeadLetter.Cause
    CAUSE_REJECTED: DeadLetter.Cause
    CAUSE_EXPIRED: DeadLetter.Cause
    CAUSE_INVALID_RECORD: DeadLetter.Cause
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    FIRST_DELIVERY_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERED_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    STORED_IN_FIELD_NUMBER: _ClassVar[int]
    STORED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
    DELIVER_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_ID_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    group_id: str
    cause: DeadLetter.Cause
    reason: str
    delivery_count: int
    first_delivery: _timestamp_pb2.Timestamp
    dead_lettered: _timestamp_pb2.Timestamp
    trace_id: str
    record: _records_pb2.Record
    stored_in: _records_pb2.TopicPartition
    stored_offset: int
    timestamp_ms: int
    deliver_at_ms: int
    expire_at_ms: int
    correlation_id: str
    schema_id: int
    stack: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., group_id: _Optional[str] = ..., cause: _Optional[_Union[DeadLetter.Cause, str]] = ..., reason: _Optional[str] = ..., delivery_count: _Optional[int] = ..., first_delivery: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., dead_lettered: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., trace_id: _Optional[str] = ..., record: _Optional[_Union[_records_pb2.Record, _Mapping]] = ..., stored_in: _Optional[_Union[_records_pb2.TopicPartition, _Mapping]] = ..., stored_offset: _Optional[int] = ..., timestamp_ms: _Optional[int] = ..., deliver_at_ms: _Optional[int] = ..., expire_at_ms: _Optional[int] = ..., correlation_id: _Optional[str] = ..., schema_id: _Optional[int] = ..., stack: _Optional[str] = ...) -> None: ...

class ListDeadLettersRequest(_message.Message):
    __slots__ = ("group_id", "topic", "page_size", "page_token", "filter")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    page_size: int
    page_token: str
    filter: str
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListDeadLettersResponse(_message.Message):
    __slots__ = ("dead_letters", "next_page_token", "total_count")
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TOTAL_COUNT_FIELD_NUMBER: _ClassVar[int]
    dead_letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    next_page_token: str
    total_count: int
    def __init__(self, dead_letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., total_count: _Optional[int] = ...) -> None: ...

class ReplayDeadLettersRequest(_message.Message):
    __slots__ = ("group_id", "topic", "filter", "stored_offsets", "mode", "records_per_second", "validate_only", "rate")
    class Mode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        MODE_UNSPECIFIED: _ClassVar[ReplayDeadLettersRequest.Mode]
        MODE_REDELIVER: _ClassVar[ReplayDeadLettersRequest.Mode]
        MODE_REPUBLISH: _ClassVar[ReplayDeadLettersRequest.Mode]
    MODE_UNSPECIFIED: ReplayDeadLettersRequest.Mode
    MODE_REDELIVER: ReplayDeadLettersRequest.Mode
    MODE_REPUBLISH: ReplayDeadLettersRequest.Mode
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    STORED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    RECORDS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    filter: str
    stored_offsets: _containers.RepeatedScalarFieldContainer[int]
    mode: ReplayDeadLettersRequest.Mode
    records_per_second: int
    validate_only: bool
    rate: Rate
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., filter: _Optional[str] = ..., stored_offsets: _Optional[_Iterable[int]] = ..., mode: _Optional[_Union[ReplayDeadLettersRequest.Mode, str]] = ..., records_per_second: _Optional[int] = ..., validate_only: bool = ..., rate: _Optional[_Union[Rate, _Mapping]] = ...) -> None: ...

class PurgeDeadLettersRequest(_message.Message):
    __slots__ = ("group_id", "topic", "filter", "stored_offsets", "validate_only")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    STORED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    filter: str
    stored_offsets: _containers.RepeatedScalarFieldContainer[int]
    validate_only: bool
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., filter: _Optional[str] = ..., stored_offsets: _Optional[_Iterable[int]] = ..., validate_only: bool = ...) -> None: ...

class DeadLetterProgress(_message.Message):
    __slots__ = ("matched", "done", "failed", "finished", "failures")
    class Failure(_message.Message):
        __slots__ = ("cause", "count")
        CAUSE_FIELD_NUMBER: _ClassVar[int]
        COUNT_FIELD_NUMBER: _ClassVar[int]
        cause: str
        count: int
        def __init__(self, cause: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...
    MATCHED_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    matched: int
    done: int
    failed: int
    finished: bool
    failures: _containers.RepeatedCompositeFieldContainer[DeadLetterProgress.Failure]
    def __init__(self, matched: _Optional[int] = ..., done: _Optional[int] = ..., failed: _Optional[int] = ..., finished: bool = ..., failures: _Optional[_Iterable[_Union[DeadLetterProgress.Failure, _Mapping]]] = ...) -> None: ...

class StatsRequest(_message.Message):
    __slots__ = ("group_id", "topic")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ...) -> None: ...

class StatsResponse(_message.Message):
    __slots__ = ("partitions",)
    class PartitionStats(_message.Message):
        __slots__ = ("topic", "partition", "error", "available", "acquired", "delayed", "blocked", "archiving", "oldest_age", "past_retention", "dropped", "in_transaction", "transactional_id", "unscanned", "paused_until", "stable", "canary", "pending_commit", "pending_transactional_id")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        ERROR_FIELD_NUMBER: _ClassVar[int]
        AVAILABLE_FIELD_NUMBER: _ClassVar[int]
        ACQUIRED_FIELD_NUMBER: _ClassVar[int]
        DELAYED_FIELD_NUMBER: _ClassVar[int]
        BLOCKED_FIELD_NUMBER: _ClassVar[int]
        ARCHIVING_FIELD_NUMBER: _ClassVar[int]
        OLDEST_AGE_FIELD_NUMBER: _ClassVar[int]
        PAST_RETENTION_FIELD_NUMBER: _ClassVar[int]
        DROPPED_FIELD_NUMBER: _ClassVar[int]
        IN_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
        TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
        UNSCANNED_FIELD_NUMBER: _ClassVar[int]
        PAUSED_UNTIL_FIELD_NUMBER: _ClassVar[int]
        STABLE_FIELD_NUMBER: _ClassVar[int]
        CANARY_FIELD_NUMBER: _ClassVar[int]
        PENDING_COMMIT_FIELD_NUMBER: _ClassVar[int]
        PENDING_TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        error: _errors_pb2.Error
        available: int
        acquired: int
        delayed: int
        blocked: int
        archiving: int
        oldest_age: _duration_pb2.Duration
        past_retention: int
        dropped: int
        in_transaction: int
        transactional_id: str
        unscanned: int
        paused_until: _timestamp_pb2.Timestamp
        stable: StatsResponse.SideStats
        canary: StatsResponse.SideStats
        pending_commit: int
        pending_transactional_id: str
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., available: _Optional[int] = ..., acquired: _Optional[int] = ..., delayed: _Optional[int] = ..., blocked: _Optional[int] = ..., archiving: _Optional[int] = ..., oldest_age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., past_retention: _Optional[int] = ..., dropped: _Optional[int] = ..., in_transaction: _Optional[int] = ..., transactional_id: _Optional[str] = ..., unscanned: _Optional[int] = ..., paused_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., stable: _Optional[_Union[StatsResponse.SideStats, _Mapping]] = ..., canary: _Optional[_Union[StatsResponse.SideStats, _Mapping]] = ..., pending_commit: _Optional[int] = ..., pending_transactional_id: _Optional[str] = ...) -> None: ...
    class SideStats(_message.Message):
        __slots__ = ("workers", "acknowledged", "retried", "rejected", "released", "lease_expired", "processing_time")
        WORKERS_FIELD_NUMBER: _ClassVar[int]
        ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
        RETRIED_FIELD_NUMBER: _ClassVar[int]
        REJECTED_FIELD_NUMBER: _ClassVar[int]
        RELEASED_FIELD_NUMBER: _ClassVar[int]
        LEASE_EXPIRED_FIELD_NUMBER: _ClassVar[int]
        PROCESSING_TIME_FIELD_NUMBER: _ClassVar[int]
        workers: int
        acknowledged: int
        retried: int
        rejected: int
        released: int
        lease_expired: int
        processing_time: _duration_pb2.Duration
        def __init__(self, workers: _Optional[int] = ..., acknowledged: _Optional[int] = ..., retried: _Optional[int] = ..., rejected: _Optional[int] = ..., released: _Optional[int] = ..., lease_expired: _Optional[int] = ..., processing_time: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[StatsResponse.PartitionStats]
    def __init__(self, partitions: _Optional[_Iterable[_Union[StatsResponse.PartitionStats, _Mapping]]] = ...) -> None: ...
