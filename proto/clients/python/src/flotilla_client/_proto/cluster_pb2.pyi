from flotilla_client._proto import admin_pb2 as _admin_pb2
from flotilla_client._proto import archive_pb2 as _archive_pb2
from flotilla_client._proto import errors_pb2 as _errors_pb2
from flotilla_client._proto import records_pb2 as _records_pb2
from flotilla_client._proto import traces_pb2 as _traces_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Node(_message.Message):
    __slots__ = ("node_id", "endpoint", "rack_id", "version", "online", "draining")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    RACK_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ONLINE_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    endpoint: str
    rack_id: str
    version: str
    online: bool
    draining: bool
    def __init__(self, node_id: _Optional[int] = ..., endpoint: _Optional[str] = ..., rack_id: _Optional[str] = ..., version: _Optional[str] = ..., online: bool = ..., draining: bool = ...) -> None: ...

class GetMetadataRequest(_message.Message):
    __slots__ = ("topics", "selection")
    class Selection(_message.Message):
        __slots__ = ("topics",)
        TOPICS_FIELD_NUMBER: _ClassVar[int]
        topics: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, topics: _Optional[_Iterable[str]] = ...) -> None: ...
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    SELECTION_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    selection: GetMetadataRequest.Selection
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., selection: _Optional[_Union[GetMetadataRequest.Selection, _Mapping]] = ...) -> None: ...

class Metadata(_message.Message):
    __slots__ = ("cluster_id", "controller_node_id", "nodes", "topics", "metadata_epoch")
    class TopicRoute(_message.Message):
        __slots__ = ("topic", "topic_id", "leaders", "deleted")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        LEADERS_FIELD_NUMBER: _ClassVar[int]
        DELETED_FIELD_NUMBER: _ClassVar[int]
        topic: str
        topic_id: str
        leaders: _containers.RepeatedCompositeFieldContainer[_errors_pb2.Leader]
        deleted: bool
        def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[str] = ..., leaders: _Optional[_Iterable[_Union[_errors_pb2.Leader, _Mapping]]] = ..., deleted: bool = ...) -> None: ...
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    METADATA_EPOCH_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    controller_node_id: int
    nodes: _containers.RepeatedCompositeFieldContainer[Node]
    topics: _containers.RepeatedCompositeFieldContainer[Metadata.TopicRoute]
    metadata_epoch: int
    def __init__(self, cluster_id: _Optional[str] = ..., controller_node_id: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[Node, _Mapping]]] = ..., topics: _Optional[_Iterable[_Union[Metadata.TopicRoute, _Mapping]]] = ..., metadata_epoch: _Optional[int] = ...) -> None: ...

class GetHealthRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Health(_message.Message):
    __slots__ = ("status", "checks")
    class Status(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATUS_UNSPECIFIED: _ClassVar[Health.Status]
        STATUS_HEALTHY: _ClassVar[Health.Status]
        STATUS_DEGRADED: _ClassVar[Health.Status]
        STATUS_UNHEALTHY: _ClassVar[Health.Status]
    STATUS_UNSPECIFIED: Health.Status
    STATUS_HEALTHY: Health.Status
    STATUS_DEGRADED: Health.Status
    STATUS_UNHEALTHY: Health.Status
    class Check(_message.Message):
        __slots__ = ("name", "status", "detail", "partitions", "nodes", "of_applications")
        NAME_FIELD_NUMBER: _ClassVar[int]
        STATUS_FIELD_NUMBER: _ClassVar[int]
        DETAIL_FIELD_NUMBER: _ClassVar[int]
        PARTITIONS_FIELD_NUMBER: _ClassVar[int]
        NODES_FIELD_NUMBER: _ClassVar[int]
        OF_APPLICATIONS_FIELD_NUMBER: _ClassVar[int]
        name: str
        status: Health.Status
        detail: str
        partitions: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
        nodes: _containers.RepeatedScalarFieldContainer[int]
        of_applications: bool
        def __init__(self, name: _Optional[str] = ..., status: _Optional[_Union[Health.Status, str]] = ..., detail: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., nodes: _Optional[_Iterable[int]] = ..., of_applications: bool = ...) -> None: ...
    STATUS_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    status: Health.Status
    checks: _containers.RepeatedCompositeFieldContainer[Health.Check]
    def __init__(self, status: _Optional[_Union[Health.Status, str]] = ..., checks: _Optional[_Iterable[_Union[Health.Check, _Mapping]]] = ...) -> None: ...

class ListPartitionsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListPartitionsResponse(_message.Message):
    __slots__ = ("partitions", "next_page_token")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_admin_pb2.PartitionState]
    next_page_token: str
    def __init__(self, partitions: _Optional[_Iterable[_Union[_admin_pb2.PartitionState, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class TransferLeadershipRequest(_message.Message):
    __slots__ = ("topic", "partition", "to_node_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    to_node_id: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., to_node_id: _Optional[int] = ...) -> None: ...

class MoveReplicasRequest(_message.Message):
    __slots__ = ("topic", "partition", "node_ids", "validate_only", "unpin")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    UNPIN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    validate_only: bool
    unpin: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., node_ids: _Optional[_Iterable[int]] = ..., validate_only: bool = ..., unpin: bool = ...) -> None: ...

class DrainNodeRequest(_message.Message):
    __slots__ = ("node_id", "cancel", "node_ids", "validate_only")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    cancel: bool
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    validate_only: bool
    def __init__(self, node_id: _Optional[int] = ..., cancel: bool = ..., node_ids: _Optional[_Iterable[int]] = ..., validate_only: bool = ...) -> None: ...

class AddNodeRequest(_message.Message):
    __slots__ = ("node", "validate_only")
    NODE_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    node: Node
    validate_only: bool
    def __init__(self, node: _Optional[_Union[Node, _Mapping]] = ..., validate_only: bool = ...) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node_id", "node_ids", "validate_only")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    validate_only: bool
    def __init__(self, node_id: _Optional[int] = ..., node_ids: _Optional[_Iterable[int]] = ..., validate_only: bool = ...) -> None: ...

class WatchMovesRequest(_message.Message):
    __slots__ = ("node_ids", "topic", "partition")
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    topic: str
    partition: int
    def __init__(self, node_ids: _Optional[_Iterable[int]] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...

class ListMovesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListMovesResponse(_message.Message):
    __slots__ = ("moves", "total", "remaining_bytes", "balancer")
    MOVES_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    REMAINING_BYTES_FIELD_NUMBER: _ClassVar[int]
    BALANCER_FIELD_NUMBER: _ClassVar[int]
    moves: _containers.RepeatedCompositeFieldContainer[ShardMove]
    total: int
    remaining_bytes: int
    balancer: Balancer
    def __init__(self, moves: _Optional[_Iterable[_Union[ShardMove, _Mapping]]] = ..., total: _Optional[int] = ..., remaining_bytes: _Optional[int] = ..., balancer: _Optional[_Union[Balancer, _Mapping]] = ...) -> None: ...

class ShardMove(_message.Message):
    __slots__ = ("shard_id", "topic", "partition", "reason", "from_node_ids", "to_node_ids", "start_time", "size_bytes", "copied_bytes", "bytes_per_second", "time_left", "waiting")
    class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CAUSE_UNSPECIFIED: _ClassVar[ShardMove.Cause]
        CAUSE_MANUAL: _ClassVar[ShardMove.Cause]
        CAUSE_DRAIN: _ClassVar[ShardMove.Cause]
        CAUSE_REPLICATION_FACTOR: _ClassVar[ShardMove.Cause]
        CAUSE_CANCEL: _ClassVar[ShardMove.Cause]
        CAUSE_NODE_DOWN: _ClassVar[ShardMove.Cause]
        CAUSE_RACKS: _ClassVar[ShardMove.Cause]
        CAUSE_DISK_USAGE: _ClassVar[ShardMove.Cause]
        CAUSE_BALANCE: _ClassVar[ShardMove.Cause]
        CAUSE_HEALING: _ClassVar[ShardMove.Cause]
    CAUSE_UNSPECIFIED: ShardMove.Cause
    CAUSE_MANUAL: ShardMove.Cause
    CAUSE_DRAIN: ShardMove.Cause
    CAUSE_REPLICATION_FACTOR: ShardMove.Cause
    CAUSE_CANCEL: ShardMove.Cause
    CAUSE_NODE_DOWN: ShardMove.Cause
    CAUSE_RACKS: ShardMove.Cause
    CAUSE_DISK_USAGE: ShardMove.Cause
    CAUSE_BALANCE: ShardMove.Cause
    CAUSE_HEALING: ShardMove.Cause
    SHARD_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    TO_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    START_TIME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    shard_id: int
    topic: str
    partition: int
    reason: ShardMove.Cause
    from_node_ids: _containers.RepeatedScalarFieldContainer[int]
    to_node_ids: _containers.RepeatedScalarFieldContainer[int]
    start_time: _timestamp_pb2.Timestamp
    size_bytes: int
    copied_bytes: int
    bytes_per_second: int
    time_left: _duration_pb2.Duration
    waiting: str
    def __init__(self, shard_id: _Optional[int] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., reason: _Optional[_Union[ShardMove.Cause, str]] = ..., from_node_ids: _Optional[_Iterable[int]] = ..., to_node_ids: _Optional[_Iterable[int]] = ..., start_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., size_bytes: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., bytes_per_second: _Optional[int] = ..., time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., waiting: _Optional[str] = ...) -> None: ...

class CancelMovesRequest(_message.Message):
    __slots__ = ("topic", "partition", "all")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    all: bool
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., all: bool = ...) -> None: ...

class CancelMovesResponse(_message.Message):
    __slots__ = ("shards", "warnings")
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    shards: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, shards: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class UpdateBalancerRequest(_message.Message):
    __slots__ = ("enabled", "bytes_per_second", "validate_only")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    bytes_per_second: int
    validate_only: bool
    def __init__(self, enabled: bool = ..., bytes_per_second: _Optional[int] = ..., validate_only: bool = ...) -> None: ...

class UpdateBalancerResponse(_message.Message):
    __slots__ = ("balancer", "moves", "warnings")
    BALANCER_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    balancer: Balancer
    moves: _containers.RepeatedCompositeFieldContainer[ShardMove]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, balancer: _Optional[_Union[Balancer, _Mapping]] = ..., moves: _Optional[_Iterable[_Union[ShardMove, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class Balancer(_message.Message):
    __slots__ = ("enabled", "paused_for", "bytes_per_second")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FOR_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    paused_for: _duration_pb2.Duration
    bytes_per_second: int
    def __init__(self, enabled: bool = ..., paused_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., bytes_per_second: _Optional[int] = ...) -> None: ...

class ListNodesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListNodesResponse(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeDescription]
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeDescription, _Mapping]]] = ...) -> None: ...

class NodeDescription(_message.Message):
    __slots__ = ("node", "state", "controller_role", "peer_endpoint", "replicas", "leaders", "size_bytes", "disk_free_bytes", "disk_total_bytes", "unoptimized")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[NodeDescription.State]
        STATE_APPROVED: _ClassVar[NodeDescription.State]
        STATE_ACTIVE: _ClassVar[NodeDescription.State]
        STATE_HEALING: _ClassVar[NodeDescription.State]
        STATE_DRAINING: _ClassVar[NodeDescription.State]
        STATE_DRAINED: _ClassVar[NodeDescription.State]
        STATE_REMOVING: _ClassVar[NodeDescription.State]
        STATE_REMOVED: _ClassVar[NodeDescription.State]
    STATE_UNSPECIFIED: NodeDescription.State
    STATE_APPROVED: NodeDescription.State
    STATE_ACTIVE: NodeDescription.State
    STATE_HEALING: NodeDescription.State
    STATE_DRAINING: NodeDescription.State
    STATE_DRAINED: NodeDescription.State
    STATE_REMOVING: NodeDescription.State
    STATE_REMOVED: NodeDescription.State
    class ControllerRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CONTROLLER_ROLE_UNSPECIFIED: _ClassVar[NodeDescription.ControllerRole]
        CONTROLLER_ROLE_LEADER: _ClassVar[NodeDescription.ControllerRole]
        CONTROLLER_ROLE_VOTER: _ClassVar[NodeDescription.ControllerRole]
        CONTROLLER_ROLE_LEARNER: _ClassVar[NodeDescription.ControllerRole]
    CONTROLLER_ROLE_UNSPECIFIED: NodeDescription.ControllerRole
    CONTROLLER_ROLE_LEADER: NodeDescription.ControllerRole
    CONTROLLER_ROLE_VOTER: NodeDescription.ControllerRole
    CONTROLLER_ROLE_LEARNER: NodeDescription.ControllerRole
    NODE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    CONTROLLER_ROLE_FIELD_NUMBER: _ClassVar[int]
    PEER_ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNOPTIMIZED_FIELD_NUMBER: _ClassVar[int]
    node: Node
    state: NodeDescription.State
    controller_role: NodeDescription.ControllerRole
    peer_endpoint: str
    replicas: int
    leaders: int
    size_bytes: int
    disk_free_bytes: int
    disk_total_bytes: int
    unoptimized: bool
    def __init__(self, node: _Optional[_Union[Node, _Mapping]] = ..., state: _Optional[_Union[NodeDescription.State, str]] = ..., controller_role: _Optional[_Union[NodeDescription.ControllerRole, str]] = ..., peer_endpoint: _Optional[str] = ..., replicas: _Optional[int] = ..., leaders: _Optional[int] = ..., size_bytes: _Optional[int] = ..., disk_free_bytes: _Optional[int] = ..., disk_total_bytes: _Optional[int] = ..., unoptimized: bool = ...) -> None: ...

class CheckStopRequest(_message.Message):
    __slots__ = ("node_ids",)
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class CheckStopResponse(_message.Message):
    __slots__ = ("can_stop", "shards", "reasons")
    CAN_STOP_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    can_stop: bool
    shards: int
    reasons: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, can_stop: bool = ..., shards: _Optional[int] = ..., reasons: _Optional[_Iterable[str]] = ...) -> None: ...

class HealNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class HealNodeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class MoveProgress(_message.Message):
    __slots__ = ("partitions_total", "partitions_done", "bytes_total", "bytes_done", "finished", "error", "waiting", "warnings")
    PARTITIONS_TOTAL_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_DONE_FIELD_NUMBER: _ClassVar[int]
    BYTES_TOTAL_FIELD_NUMBER: _ClassVar[int]
    BYTES_DONE_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    partitions_total: int
    partitions_done: int
    bytes_total: int
    bytes_done: int
    finished: bool
    error: _errors_pb2.Error
    waiting: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, partitions_total: _Optional[int] = ..., partitions_done: _Optional[int] = ..., bytes_total: _Optional[int] = ..., bytes_done: _Optional[int] = ..., finished: bool = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., waiting: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class WatchEventsRequest(_message.Message):
    __slots__ = ("kinds", "recent")
    KINDS_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedScalarFieldContainer[str]
    recent: int
    def __init__(self, kinds: _Optional[_Iterable[str]] = ..., recent: _Optional[int] = ...) -> None: ...

class Event(_message.Message):
    __slots__ = ("time", "kind", "node_id", "message", "attributes", "trace_id")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TIME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    time: _timestamp_pb2.Timestamp
    kind: str
    node_id: int
    message: str
    attributes: _containers.ScalarMap[str, str]
    trace_id: str
    def __init__(self, time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., kind: _Optional[str] = ..., node_id: _Optional[int] = ..., message: _Optional[str] = ..., attributes: _Optional[_Mapping[str, str]] = ..., trace_id: _Optional[str] = ...) -> None: ...

class GetFeaturesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpdateFeaturesRequest(_message.Message):
    __slots__ = ("action", "without_node_ids")
    class Action(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        ACTION_UNSPECIFIED: _ClassVar[UpdateFeaturesRequest.Action]
        ACTION_HOLD: _ClassVar[UpdateFeaturesRequest.Action]
        ACTION_FINALIZE: _ClassVar[UpdateFeaturesRequest.Action]
    ACTION_UNSPECIFIED: UpdateFeaturesRequest.Action
    ACTION_HOLD: UpdateFeaturesRequest.Action
    ACTION_FINALIZE: UpdateFeaturesRequest.Action
    ACTION_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    action: UpdateFeaturesRequest.Action
    without_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, action: _Optional[_Union[UpdateFeaturesRequest.Action, str]] = ..., without_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class Features(_message.Message):
    __slots__ = ("level", "target_level", "state", "finalize_in", "detail", "nodes")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[Features.State]
        STATE_FINALIZED: _ClassVar[Features.State]
        STATE_WAITING: _ClassVar[Features.State]
        STATE_SCHEDULED: _ClassVar[Features.State]
        STATE_HELD: _ClassVar[Features.State]
    STATE_UNSPECIFIED: Features.State
    STATE_FINALIZED: Features.State
    STATE_WAITING: Features.State
    STATE_SCHEDULED: Features.State
    STATE_HELD: Features.State
    class NodeLevels(_message.Message):
        __slots__ = ("node_id", "online", "min_level", "max_level")
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        ONLINE_FIELD_NUMBER: _ClassVar[int]
        MIN_LEVEL_FIELD_NUMBER: _ClassVar[int]
        MAX_LEVEL_FIELD_NUMBER: _ClassVar[int]
        node_id: int
        online: bool
        min_level: int
        max_level: int
        def __init__(self, node_id: _Optional[int] = ..., online: bool = ..., min_level: _Optional[int] = ..., max_level: _Optional[int] = ...) -> None: ...
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TARGET_LEVEL_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    FINALIZE_IN_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    level: int
    target_level: int
    state: Features.State
    finalize_in: _duration_pb2.Duration
    detail: str
    nodes: _containers.RepeatedCompositeFieldContainer[Features.NodeLevels]
    def __init__(self, level: _Optional[int] = ..., target_level: _Optional[int] = ..., state: _Optional[_Union[Features.State, str]] = ..., finalize_in: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., detail: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[Features.NodeLevels, _Mapping]]] = ...) -> None: ...

class ScrubRequest(_message.Message):
    __slots__ = ("topic", "page_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    page_token: str
    def __init__(self, topic: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class ScrubResponse(_message.Message):
    __slots__ = ("replicas", "skipped_nodes", "remaining_replicas", "next_page_token")
    class Replica(_message.Message):
        __slots__ = ("log", "node_id", "checked_bytes", "repaired_entries", "damage")
        LOG_FIELD_NUMBER: _ClassVar[int]
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        CHECKED_BYTES_FIELD_NUMBER: _ClassVar[int]
        REPAIRED_ENTRIES_FIELD_NUMBER: _ClassVar[int]
        DAMAGE_FIELD_NUMBER: _ClassVar[int]
        log: str
        node_id: int
        checked_bytes: int
        repaired_entries: int
        damage: str
        def __init__(self, log: _Optional[str] = ..., node_id: _Optional[int] = ..., checked_bytes: _Optional[int] = ..., repaired_entries: _Optional[int] = ..., damage: _Optional[str] = ...) -> None: ...
    class SkippedNode(_message.Message):
        __slots__ = ("node_id", "reason")
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        REASON_FIELD_NUMBER: _ClassVar[int]
        node_id: int
        reason: str
        def __init__(self, node_id: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_NODES_FIELD_NUMBER: _ClassVar[int]
    REMAINING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    replicas: _containers.RepeatedCompositeFieldContainer[ScrubResponse.Replica]
    skipped_nodes: _containers.RepeatedCompositeFieldContainer[ScrubResponse.SkippedNode]
    remaining_replicas: int
    next_page_token: str
    def __init__(self, replicas: _Optional[_Iterable[_Union[ScrubResponse.Replica, _Mapping]]] = ..., skipped_nodes: _Optional[_Iterable[_Union[ScrubResponse.SkippedNode, _Mapping]]] = ..., remaining_replicas: _Optional[int] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class PlanRecoveryRequest(_message.Message):
    __slots__ = ("lost_node_ids",)
    LOST_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    lost_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, lost_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class ApplyRecoveryRequest(_message.Message):
    __slots__ = ("plan_id", "accept_data_loss")
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_DATA_LOSS_FIELD_NUMBER: _ClassVar[int]
    plan_id: str
    accept_data_loss: bool
    def __init__(self, plan_id: _Optional[str] = ..., accept_data_loss: bool = ...) -> None: ...

class RecoveryPlan(_message.Message):
    __slots__ = ("plan_id", "lost_node_ids", "shards", "skipped_shards", "groups", "transactions", "archive_notes")
    class Shard(_message.Message):
        __slots__ = ("shard_id", "log", "node_id", "empty", "last_contact_time", "partition")
        SHARD_ID_FIELD_NUMBER: _ClassVar[int]
        LOG_FIELD_NUMBER: _ClassVar[int]
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        EMPTY_FIELD_NUMBER: _ClassVar[int]
        LAST_CONTACT_TIME_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        shard_id: int
        log: str
        node_id: int
        empty: bool
        last_contact_time: _timestamp_pb2.Timestamp
        partition: RecoveryPlan.PartitionLoss
        def __init__(self, shard_id: _Optional[int] = ..., log: _Optional[str] = ..., node_id: _Optional[int] = ..., empty: bool = ..., last_contact_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., partition: _Optional[_Union[RecoveryPlan.PartitionLoss, _Mapping]] = ...) -> None: ...
    class PartitionLoss(_message.Message):
        __slots__ = ("topic", "partition", "first_missing_offset", "end_offset", "known_lost_end_offset", "last_record_time", "lost_ranges")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        FIRST_MISSING_OFFSET_FIELD_NUMBER: _ClassVar[int]
        END_OFFSET_FIELD_NUMBER: _ClassVar[int]
        KNOWN_LOST_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
        LAST_RECORD_TIME_FIELD_NUMBER: _ClassVar[int]
        LOST_RANGES_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        first_missing_offset: int
        end_offset: int
        known_lost_end_offset: int
        last_record_time: _timestamp_pb2.Timestamp
        lost_ranges: _containers.RepeatedCompositeFieldContainer[RecoveryPlan.OffsetRange]
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_missing_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., known_lost_end_offset: _Optional[int] = ..., last_record_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., lost_ranges: _Optional[_Iterable[_Union[RecoveryPlan.OffsetRange, _Mapping]]] = ...) -> None: ...
    class OffsetRange(_message.Message):
        __slots__ = ("start_offset", "end_offset")
        START_OFFSET_FIELD_NUMBER: _ClassVar[int]
        END_OFFSET_FIELD_NUMBER: _ClassVar[int]
        start_offset: int
        end_offset: int
        def __init__(self, start_offset: _Optional[int] = ..., end_offset: _Optional[int] = ...) -> None: ...
    class SkippedShard(_message.Message):
        __slots__ = ("log", "reason")
        LOG_FIELD_NUMBER: _ClassVar[int]
        REASON_FIELD_NUMBER: _ClassVar[int]
        log: str
        reason: str
        def __init__(self, log: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...
    class GroupRewind(_message.Message):
        __slots__ = ("group_id", "topic", "partition", "from_offset", "to_offset")
        GROUP_ID_FIELD_NUMBER: _ClassVar[int]
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        FROM_OFFSET_FIELD_NUMBER: _ClassVar[int]
        TO_OFFSET_FIELD_NUMBER: _ClassVar[int]
        group_id: str
        topic: str
        partition: int
        from_offset: int
        to_offset: int
        def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., from_offset: _Optional[int] = ..., to_offset: _Optional[int] = ...) -> None: ...
    class EndedTransaction(_message.Message):
        __slots__ = ("transactional_id", "producer_id", "producer_epoch", "commit", "uncertain", "participants")
        TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
        PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
        PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        COMMIT_FIELD_NUMBER: _ClassVar[int]
        UNCERTAIN_FIELD_NUMBER: _ClassVar[int]
        PARTICIPANTS_FIELD_NUMBER: _ClassVar[int]
        transactional_id: str
        producer_id: int
        producer_epoch: int
        commit: bool
        uncertain: bool
        participants: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., commit: bool = ..., uncertain: bool = ..., participants: _Optional[_Iterable[str]] = ...) -> None: ...
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    LOST_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_NOTES_FIELD_NUMBER: _ClassVar[int]
    plan_id: str
    lost_node_ids: _containers.RepeatedScalarFieldContainer[int]
    shards: _containers.RepeatedCompositeFieldContainer[RecoveryPlan.Shard]
    skipped_shards: _containers.RepeatedCompositeFieldContainer[RecoveryPlan.SkippedShard]
    groups: _containers.RepeatedCompositeFieldContainer[RecoveryPlan.GroupRewind]
    transactions: _containers.RepeatedCompositeFieldContainer[RecoveryPlan.EndedTransaction]
    archive_notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, plan_id: _Optional[str] = ..., lost_node_ids: _Optional[_Iterable[int]] = ..., shards: _Optional[_Iterable[_Union[RecoveryPlan.Shard, _Mapping]]] = ..., skipped_shards: _Optional[_Iterable[_Union[RecoveryPlan.SkippedShard, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[RecoveryPlan.GroupRewind, _Mapping]]] = ..., transactions: _Optional[_Iterable[_Union[RecoveryPlan.EndedTransaction, _Mapping]]] = ..., archive_notes: _Optional[_Iterable[str]] = ...) -> None: ...

class ResetLogTimeRequest(_message.Message):
    __slots__ = ("validate_only",)
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    validate_only: bool
    def __init__(self, validate_only: bool = ...) -> None: ...

class ResetLogTimeResponse(_message.Message):
    __slots__ = ("cluster_time", "logs", "missing_nodes")
    class Log(_message.Message):
        __slots__ = ("name", "ahead")
        NAME_FIELD_NUMBER: _ClassVar[int]
        AHEAD_FIELD_NUMBER: _ClassVar[int]
        name: str
        ahead: _duration_pb2.Duration
        def __init__(self, name: _Optional[str] = ..., ahead: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...
    CLUSTER_TIME_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    MISSING_NODES_FIELD_NUMBER: _ClassVar[int]
    cluster_time: _timestamp_pb2.Timestamp
    logs: _containers.RepeatedCompositeFieldContainer[ResetLogTimeResponse.Log]
    missing_nodes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, cluster_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., logs: _Optional[_Iterable[_Union[ResetLogTimeResponse.Log, _Mapping]]] = ..., missing_nodes: _Optional[_Iterable[int]] = ...) -> None: ...
