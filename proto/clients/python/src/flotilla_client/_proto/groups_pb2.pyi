from flotilla_client._proto import errors_pb2 as _errors_pb2
from flotilla_client._proto import log_pb2 as _log_pb2
from flotilla_client._proto import queue_pb2 as _queue_pb2
from flotilla_client._proto import records_pb2 as _records_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import field_mask_pb2 as _field_mask_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GroupType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_TYPE_UNSPECIFIED: _ClassVar[GroupType]
    GROUP_TYPE_CONSUMER: _ClassVar[GroupType]
    GROUP_TYPE_QUEUE: _ClassVar[GroupType]
GROUP_TYPE_UNSPECIFIED: GroupType
GROUP_TYPE_CONSUMER: GroupType
GROUP_TYPE_QUEUE: GroupType

class HeartbeatRequest(_message.Message):
    __slots__ = ("group_id", "group_type", "member_id", "member_epoch", "instance_id", "subscription", "owned", "leave", "max_wait_ms", "heartbeat_number", "start_at_end", "supports_filter", "filter", "restore_filter")
    class Leave(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        LEAVE_UNSPECIFIED: _ClassVar[HeartbeatRequest.Leave]
        LEAVE_FOREVER: _ClassVar[HeartbeatRequest.Leave]
        LEAVE_TEMPORARILY: _ClassVar[HeartbeatRequest.Leave]
    LEAVE_UNSPECIFIED: HeartbeatRequest.Leave
    LEAVE_FOREVER: HeartbeatRequest.Leave
    LEAVE_TEMPORARILY: HeartbeatRequest.Leave
    class Subscription(_message.Message):
        __slots__ = ("topics", "topic_regex", "assignor", "rack_id", "rebalance_timeout", "client_id")
        TOPICS_FIELD_NUMBER: _ClassVar[int]
        TOPIC_REGEX_FIELD_NUMBER: _ClassVar[int]
        ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
        RACK_ID_FIELD_NUMBER: _ClassVar[int]
        REBALANCE_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
        CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
        topics: _containers.RepeatedScalarFieldContainer[str]
        topic_regex: str
        assignor: str
        rack_id: str
        rebalance_timeout: _duration_pb2.Duration
        client_id: str
        def __init__(self, topics: _Optional[_Iterable[str]] = ..., topic_regex: _Optional[str] = ..., assignor: _Optional[str] = ..., rack_id: _Optional[str] = ..., rebalance_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., client_id: _Optional[str] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_TYPE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    OWNED_FIELD_NUMBER: _ClassVar[int]
    LEAVE_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_NUMBER_FIELD_NUMBER: _ClassVar[int]
    START_AT_END_FIELD_NUMBER: _ClassVar[int]
    SUPPORTS_FILTER_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    RESTORE_FILTER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    group_type: GroupType
    member_id: str
    member_epoch: int
    instance_id: str
    subscription: HeartbeatRequest.Subscription
    owned: _records_pb2.TopicPartitions
    leave: HeartbeatRequest.Leave
    max_wait_ms: int
    heartbeat_number: int
    start_at_end: bool
    supports_filter: bool
    filter: _log_pb2.Filter
    restore_filter: bool
    def __init__(self, group_id: _Optional[str] = ..., group_type: _Optional[_Union[GroupType, str]] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., instance_id: _Optional[str] = ..., subscription: _Optional[_Union[HeartbeatRequest.Subscription, _Mapping]] = ..., owned: _Optional[_Union[_records_pb2.TopicPartitions, _Mapping]] = ..., leave: _Optional[_Union[HeartbeatRequest.Leave, str]] = ..., max_wait_ms: _Optional[int] = ..., heartbeat_number: _Optional[int] = ..., start_at_end: bool = ..., supports_filter: bool = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., restore_filter: bool = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("member_epoch", "heartbeat_interval", "assignment", "session_timeout", "rebalance_timeout")
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    member_epoch: int
    heartbeat_interval: _duration_pb2.Duration
    assignment: Assignment
    session_timeout: _duration_pb2.Duration
    rebalance_timeout: _duration_pb2.Duration
    def __init__(self, member_epoch: _Optional[int] = ..., heartbeat_interval: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., assignment: _Optional[_Union[Assignment, _Mapping]] = ..., session_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., rebalance_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class Assignment(_message.Message):
    __slots__ = ("group_epoch", "entries", "filter")
    class Entry(_message.Message):
        __slots__ = ("topic", "partition", "assignment_epoch", "leader", "committed_offset", "topic_id", "committed_leader_epoch")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        ASSIGNMENT_EPOCH_FIELD_NUMBER: _ClassVar[int]
        LEADER_FIELD_NUMBER: _ClassVar[int]
        COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        COMMITTED_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        assignment_epoch: int
        leader: _errors_pb2.Leader
        committed_offset: int
        topic_id: str
        committed_leader_epoch: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., assignment_epoch: _Optional[int] = ..., leader: _Optional[_Union[_errors_pb2.Leader, _Mapping]] = ..., committed_offset: _Optional[int] = ..., topic_id: _Optional[str] = ..., committed_leader_epoch: _Optional[int] = ...) -> None: ...
    GROUP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    group_epoch: int
    entries: _containers.RepeatedCompositeFieldContainer[Assignment.Entry]
    filter: _log_pb2.Filter
    def __init__(self, group_epoch: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[Assignment.Entry, _Mapping]]] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ...) -> None: ...

class CommitOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "member_id", "member_epoch", "offsets", "commit_number")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_NUMBER_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    member_epoch: int
    offsets: _containers.RepeatedCompositeFieldContainer[OffsetCommit]
    commit_number: int
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., offsets: _Optional[_Iterable[_Union[OffsetCommit, _Mapping]]] = ..., commit_number: _Optional[int] = ...) -> None: ...

class OffsetCommit(_message.Message):
    __slots__ = ("topic", "partition", "committed_offset", "committed_leader_epoch", "metadata", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    committed_offset: int
    committed_leader_epoch: int
    metadata: str
    topic_id: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., committed_offset: _Optional[int] = ..., committed_leader_epoch: _Optional[int] = ..., metadata: _Optional[str] = ..., topic_id: _Optional[str] = ...) -> None: ...

class CommitOffsetsResponse(_message.Message):
    __slots__ = ("errors",)
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    errors: _containers.RepeatedCompositeFieldContainer[_errors_pb2.PartitionError]
    def __init__(self, errors: _Optional[_Iterable[_Union[_errors_pb2.PartitionError, _Mapping]]] = ...) -> None: ...

class FetchOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "partitions", "require_stable", "member_epoch")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_STABLE_FIELD_NUMBER: _ClassVar[int]
    MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    partitions: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
    require_stable: bool
    member_epoch: int
    def __init__(self, group_id: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., require_stable: bool = ..., member_epoch: _Optional[int] = ...) -> None: ...

class FetchOffsetsResponse(_message.Message):
    __slots__ = ("offsets", "errors")
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[OffsetCommit]
    errors: _containers.RepeatedCompositeFieldContainer[_errors_pb2.PartitionError]
    def __init__(self, offsets: _Optional[_Iterable[_Union[OffsetCommit, _Mapping]]] = ..., errors: _Optional[_Iterable[_Union[_errors_pb2.PartitionError, _Mapping]]] = ...) -> None: ...

class Group(_message.Message):
    __slots__ = ("group_id", "group_type", "state", "group_epoch", "assignment_epoch", "assignor", "coordinator_node_id", "members", "positions", "queue_policy", "paused_until", "member_count", "lag", "topic_regex", "topics", "warnings", "filter", "max_rate", "canary_percent", "priority_by", "fair_by", "max_in_flight_per_tenant", "queue_settings")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[Group.State]
        STATE_EMPTY: _ClassVar[Group.State]
        STATE_ASSIGNING: _ClassVar[Group.State]
        STATE_RECONCILING: _ClassVar[Group.State]
        STATE_STABLE: _ClassVar[Group.State]
        STATE_DEAD: _ClassVar[Group.State]
    STATE_UNSPECIFIED: Group.State
    STATE_EMPTY: Group.State
    STATE_ASSIGNING: Group.State
    STATE_RECONCILING: Group.State
    STATE_STABLE: Group.State
    STATE_DEAD: Group.State
    class QueueSettingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class Warning(_message.Message):
        __slots__ = ("topic", "message")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        MESSAGE_FIELD_NUMBER: _ClassVar[int]
        topic: str
        message: str
        def __init__(self, topic: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...
    class Member(_message.Message):
        __slots__ = ("member_id", "instance_id", "client_id", "peer_address", "member_epoch", "state", "assigned", "target", "last_heartbeat", "rack_id", "topics", "topic_regex")
        class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
            __slots__ = ()
            STATE_UNSPECIFIED: _ClassVar[Group.Member.State]
            STATE_STABLE: _ClassVar[Group.Member.State]
            STATE_UNREVOKED_PARTITIONS: _ClassVar[Group.Member.State]
            STATE_UNRELEASED_PARTITIONS: _ClassVar[Group.Member.State]
        STATE_UNSPECIFIED: Group.Member.State
        STATE_STABLE: Group.Member.State
        STATE_UNREVOKED_PARTITIONS: Group.Member.State
        STATE_UNRELEASED_PARTITIONS: Group.Member.State
        MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
        INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
        CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
        PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
        MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        STATE_FIELD_NUMBER: _ClassVar[int]
        ASSIGNED_FIELD_NUMBER: _ClassVar[int]
        TARGET_FIELD_NUMBER: _ClassVar[int]
        LAST_HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
        RACK_ID_FIELD_NUMBER: _ClassVar[int]
        TOPICS_FIELD_NUMBER: _ClassVar[int]
        TOPIC_REGEX_FIELD_NUMBER: _ClassVar[int]
        member_id: str
        instance_id: str
        client_id: str
        peer_address: str
        member_epoch: int
        state: Group.Member.State
        assigned: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
        target: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
        last_heartbeat: _timestamp_pb2.Timestamp
        rack_id: str
        topics: _containers.RepeatedScalarFieldContainer[str]
        topic_regex: str
        def __init__(self, member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., client_id: _Optional[str] = ..., peer_address: _Optional[str] = ..., member_epoch: _Optional[int] = ..., state: _Optional[_Union[Group.Member.State, str]] = ..., assigned: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., target: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., last_heartbeat: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., rack_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., topic_regex: _Optional[str] = ...) -> None: ...
    class Position(_message.Message):
        __slots__ = ("topic", "partition", "committed_offset", "end_offset", "lag", "time_lag", "member_id", "start_offset", "acquired", "delayed", "blocked_keys", "dead_lettered")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
        END_OFFSET_FIELD_NUMBER: _ClassVar[int]
        LAG_FIELD_NUMBER: _ClassVar[int]
        TIME_LAG_FIELD_NUMBER: _ClassVar[int]
        MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
        START_OFFSET_FIELD_NUMBER: _ClassVar[int]
        ACQUIRED_FIELD_NUMBER: _ClassVar[int]
        DELAYED_FIELD_NUMBER: _ClassVar[int]
        BLOCKED_KEYS_FIELD_NUMBER: _ClassVar[int]
        DEAD_LETTERED_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        committed_offset: int
        end_offset: int
        lag: int
        time_lag: _duration_pb2.Duration
        member_id: str
        start_offset: int
        acquired: int
        delayed: int
        blocked_keys: int
        dead_lettered: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., committed_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., lag: _Optional[int] = ..., time_lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., member_id: _Optional[str] = ..., start_offset: _Optional[int] = ..., acquired: _Optional[int] = ..., delayed: _Optional[int] = ..., blocked_keys: _Optional[int] = ..., dead_lettered: _Optional[int] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_TYPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    GROUP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_POLICY_FIELD_NUMBER: _ClassVar[int]
    PAUSED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    MEMBER_COUNT_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    TOPIC_REGEX_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    MAX_RATE_FIELD_NUMBER: _ClassVar[int]
    CANARY_PERCENT_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_BY_FIELD_NUMBER: _ClassVar[int]
    FAIR_BY_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_PER_TENANT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    group_type: GroupType
    state: Group.State
    group_epoch: int
    assignment_epoch: int
    assignor: str
    coordinator_node_id: int
    members: _containers.RepeatedCompositeFieldContainer[Group.Member]
    positions: _containers.RepeatedCompositeFieldContainer[Group.Position]
    queue_policy: _queue_pb2.QueuePolicy
    paused_until: _timestamp_pb2.Timestamp
    member_count: int
    lag: int
    topic_regex: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedCompositeFieldContainer[Group.Warning]
    filter: _log_pb2.Filter
    max_rate: _queue_pb2.Rate
    canary_percent: float
    priority_by: str
    fair_by: str
    max_in_flight_per_tenant: int
    queue_settings: _containers.ScalarMap[str, str]
    def __init__(self, group_id: _Optional[str] = ..., group_type: _Optional[_Union[GroupType, str]] = ..., state: _Optional[_Union[Group.State, str]] = ..., group_epoch: _Optional[int] = ..., assignment_epoch: _Optional[int] = ..., assignor: _Optional[str] = ..., coordinator_node_id: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Group.Member, _Mapping]]] = ..., positions: _Optional[_Iterable[_Union[Group.Position, _Mapping]]] = ..., queue_policy: _Optional[_Union[_queue_pb2.QueuePolicy, _Mapping]] = ..., paused_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., member_count: _Optional[int] = ..., lag: _Optional[int] = ..., topic_regex: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[_Union[Group.Warning, _Mapping]]] = ..., filter: _Optional[_Union[_log_pb2.Filter, _Mapping]] = ..., max_rate: _Optional[_Union[_queue_pb2.Rate, _Mapping]] = ..., canary_percent: _Optional[float] = ..., priority_by: _Optional[str] = ..., fair_by: _Optional[str] = ..., max_in_flight_per_tenant: _Optional[int] = ..., queue_settings: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter", "group_types")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    GROUP_TYPES_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    group_types: _containers.RepeatedScalarFieldContainer[GroupType]
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ..., group_types: _Optional[_Iterable[_Union[GroupType, str]]] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token", "partial")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[Group]
    next_page_token: str
    partial: bool
    def __init__(self, groups: _Optional[_Iterable[_Union[Group, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., partial: bool = ...) -> None: ...

class GetGroupRequest(_message.Message):
    __slots__ = ("group_id",)
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    def __init__(self, group_id: _Optional[str] = ...) -> None: ...

class UpdateGroupRequest(_message.Message):
    __slots__ = ("group", "update_mask")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    UPDATE_MASK_FIELD_NUMBER: _ClassVar[int]
    group: Group
    update_mask: _field_mask_pb2.FieldMask
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ..., update_mask: _Optional[_Union[_field_mask_pb2.FieldMask, _Mapping]] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    __slots__ = ("group_id", "force")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    force: bool
    def __init__(self, group_id: _Optional[str] = ..., force: bool = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteOffsetsRequest(_message.Message):
    __slots__ = ("group_id", "topic", "partitions")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class DeleteOffsetsResponse(_message.Message):
    __slots__ = ("deleted",)
    DELETED_FIELD_NUMBER: _ClassVar[int]
    deleted: int
    def __init__(self, deleted: _Optional[int] = ...) -> None: ...

class SeekGroupRequest(_message.Message):
    __slots__ = ("group_id", "partitions", "earliest", "latest", "time", "shift_by", "like_group", "offsets", "validate_only")
    class OffsetList(_message.Message):
        __slots__ = ("offsets",)
        OFFSETS_FIELD_NUMBER: _ClassVar[int]
        offsets: _containers.RepeatedCompositeFieldContainer[OffsetCommit]
        def __init__(self, offsets: _Optional[_Iterable[_Union[OffsetCommit, _Mapping]]] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    EARLIEST_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    SHIFT_BY_FIELD_NUMBER: _ClassVar[int]
    LIKE_GROUP_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    partitions: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
    earliest: bool
    latest: bool
    time: _timestamp_pb2.Timestamp
    shift_by: int
    like_group: str
    offsets: SeekGroupRequest.OffsetList
    validate_only: bool
    def __init__(self, group_id: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., earliest: bool = ..., latest: bool = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., shift_by: _Optional[int] = ..., like_group: _Optional[str] = ..., offsets: _Optional[_Union[SeekGroupRequest.OffsetList, _Mapping]] = ..., validate_only: bool = ...) -> None: ...

class SeekGroupResponse(_message.Message):
    __slots__ = ("moves", "errors")
    class Move(_message.Message):
        __slots__ = ("topic", "partition", "from_offset", "to_offset", "clamped_from")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
        TO_OFFSET_FIELD_NUMBER: _ClassVar[int]
        CLAMPED_FROM_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        from_offset: int
        to_offset: int
        clamped_from: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., from_offset: _Optional[int] = ..., to_offset: _Optional[int] = ..., clamped_from: _Optional[int] = ...) -> None: ...
    MOVES_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    moves: _containers.RepeatedCompositeFieldContainer[SeekGroupResponse.Move]
    errors: _containers.RepeatedCompositeFieldContainer[_errors_pb2.PartitionError]
    def __init__(self, moves: _Optional[_Iterable[_Union[SeekGroupResponse.Move, _Mapping]]] = ..., errors: _Optional[_Iterable[_Union[_errors_pb2.PartitionError, _Mapping]]] = ...) -> None: ...

class ExplainGroupRequest(_message.Message):
    __slots__ = ("group_id",)
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    def __init__(self, group_id: _Optional[str] = ...) -> None: ...

class ExplainGroupResponse(_message.Message):
    __slots__ = ("findings",)
    class Finding(_message.Message):
        __slots__ = ("topic", "partition", "cause", "detail", "since")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        CAUSE_FIELD_NUMBER: _ClassVar[int]
        DETAIL_FIELD_NUMBER: _ClassVar[int]
        SINCE_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        cause: str
        detail: str
        since: _timestamp_pb2.Timestamp
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., cause: _Optional[str] = ..., detail: _Optional[str] = ..., since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    findings: _containers.RepeatedCompositeFieldContainer[ExplainGroupResponse.Finding]
    def __init__(self, findings: _Optional[_Iterable[_Union[ExplainGroupResponse.Finding, _Mapping]]] = ...) -> None: ...
