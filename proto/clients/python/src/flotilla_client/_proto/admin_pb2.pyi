from flotilla_client._proto import errors_pb2 as _errors_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import field_mask_pb2 as _field_mask_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ScramMechanism(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCRAM_MECHANISM_UNSPECIFIED: _ClassVar[ScramMechanism]
    SCRAM_MECHANISM_SHA_256: _ClassVar[ScramMechanism]
    SCRAM_MECHANISM_SHA_512: _ClassVar[ScramMechanism]
SCRAM_MECHANISM_UNSPECIFIED: ScramMechanism
SCRAM_MECHANISM_SHA_256: ScramMechanism
SCRAM_MECHANISM_SHA_512: ScramMechanism

class Topic(_message.Message):
    __slots__ = ("topic", "topic_id", "partition_count", "replication_factor", "config", "labels", "create_time", "partitions", "warnings", "effective_config", "awaits_replicas")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_CONFIG_FIELD_NUMBER: _ClassVar[int]
    AWAITS_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: str
    partition_count: int
    replication_factor: int
    config: TopicConfig
    labels: _containers.ScalarMap[str, str]
    create_time: _timestamp_pb2.Timestamp
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionState]
    warnings: Warnings
    effective_config: TopicConfig
    awaits_replicas: bool
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[str] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., config: _Optional[_Union[TopicConfig, _Mapping]] = ..., labels: _Optional[_Mapping[str, str]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[PartitionState, _Mapping]]] = ..., warnings: _Optional[_Union[Warnings, _Mapping]] = ..., effective_config: _Optional[_Union[TopicConfig, _Mapping]] = ..., awaits_replicas: bool = ...) -> None: ...

class Warnings(_message.Message):
    __slots__ = ("messages",)
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, messages: _Optional[_Iterable[str]] = ...) -> None: ...

class CheckTopicUsageRequest(_message.Message):
    __slots__ = ("topic", "trim", "deliver_after", "filter")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TRIM_FIELD_NUMBER: _ClassVar[int]
    DELIVER_AFTER_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    trim: bool
    deliver_after: _duration_pb2.Duration
    filter: str
    def __init__(self, topic: _Optional[str] = ..., trim: bool = ..., deliver_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., filter: _Optional[str] = ...) -> None: ...

class TopicConfig(_message.Message):
    __slots__ = ("retention", "retention_bytes", "cleanup", "flush", "max_batch_bytes", "dedup_window", "schema_subject", "schema_check", "trace_sample_ratio", "max_backlog", "tombstone_retention", "min_compaction_lag", "max_retention_delay", "schema_framing", "schema_message", "schema_extra_subjects", "local_retention", "local_retention_bytes", "archive", "partitioner")
    class Cleanup(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CLEANUP_UNSPECIFIED: _ClassVar[TopicConfig.Cleanup]
        CLEANUP_DELETE: _ClassVar[TopicConfig.Cleanup]
        CLEANUP_COMPACT: _ClassVar[TopicConfig.Cleanup]
        CLEANUP_COMPACT_DELETE: _ClassVar[TopicConfig.Cleanup]
    CLEANUP_UNSPECIFIED: TopicConfig.Cleanup
    CLEANUP_DELETE: TopicConfig.Cleanup
    CLEANUP_COMPACT: TopicConfig.Cleanup
    CLEANUP_COMPACT_DELETE: TopicConfig.Cleanup
    class Flush(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        FLUSH_UNSPECIFIED: _ClassVar[TopicConfig.Flush]
        FLUSH_BEFORE_ACK: _ClassVar[TopicConfig.Flush]
        FLUSH_PERIODIC: _ClassVar[TopicConfig.Flush]
    FLUSH_UNSPECIFIED: TopicConfig.Flush
    FLUSH_BEFORE_ACK: TopicConfig.Flush
    FLUSH_PERIODIC: TopicConfig.Flush
    class SchemaCheck(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        SCHEMA_CHECK_UNSPECIFIED: _ClassVar[TopicConfig.SchemaCheck]
        SCHEMA_CHECK_ID: _ClassVar[TopicConfig.SchemaCheck]
        SCHEMA_CHECK_BODY: _ClassVar[TopicConfig.SchemaCheck]
    SCHEMA_CHECK_UNSPECIFIED: TopicConfig.SchemaCheck
    SCHEMA_CHECK_ID: TopicConfig.SchemaCheck
    SCHEMA_CHECK_BODY: TopicConfig.SchemaCheck
    class SchemaFraming(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        SCHEMA_FRAMING_UNSPECIFIED: _ClassVar[TopicConfig.SchemaFraming]
        SCHEMA_FRAMING_PREFIX: _ClassVar[TopicConfig.SchemaFraming]
        SCHEMA_FRAMING_BATCH: _ClassVar[TopicConfig.SchemaFraming]
    SCHEMA_FRAMING_UNSPECIFIED: TopicConfig.SchemaFraming
    SCHEMA_FRAMING_PREFIX: TopicConfig.SchemaFraming
    SCHEMA_FRAMING_BATCH: TopicConfig.SchemaFraming
    class Partitioner(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        PARTITIONER_UNSPECIFIED: _ClassVar[TopicConfig.Partitioner]
        PARTITIONER_MURMUR2: _ClassVar[TopicConfig.Partitioner]
        PARTITIONER_CRC32: _ClassVar[TopicConfig.Partitioner]
        PARTITIONER_ANY: _ClassVar[TopicConfig.Partitioner]
    PARTITIONER_UNSPECIFIED: TopicConfig.Partitioner
    PARTITIONER_MURMUR2: TopicConfig.Partitioner
    PARTITIONER_CRC32: TopicConfig.Partitioner
    PARTITIONER_ANY: TopicConfig.Partitioner
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    RETENTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    CLEANUP_FIELD_NUMBER: _ClassVar[int]
    FLUSH_FIELD_NUMBER: _ClassVar[int]
    MAX_BATCH_BYTES_FIELD_NUMBER: _ClassVar[int]
    DEDUP_WINDOW_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_CHECK_FIELD_NUMBER: _ClassVar[int]
    TRACE_SAMPLE_RATIO_FIELD_NUMBER: _ClassVar[int]
    MAX_BACKLOG_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_RETENTION_FIELD_NUMBER: _ClassVar[int]
    MIN_COMPACTION_LAG_FIELD_NUMBER: _ClassVar[int]
    MAX_RETENTION_DELAY_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FRAMING_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_EXTRA_SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    LOCAL_RETENTION_FIELD_NUMBER: _ClassVar[int]
    LOCAL_RETENTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    PARTITIONER_FIELD_NUMBER: _ClassVar[int]
    retention: _duration_pb2.Duration
    retention_bytes: int
    cleanup: TopicConfig.Cleanup
    flush: TopicConfig.Flush
    max_batch_bytes: int
    dedup_window: _duration_pb2.Duration
    schema_subject: str
    schema_check: TopicConfig.SchemaCheck
    trace_sample_ratio: float
    max_backlog: int
    tombstone_retention: _duration_pb2.Duration
    min_compaction_lag: _duration_pb2.Duration
    max_retention_delay: _duration_pb2.Duration
    schema_framing: TopicConfig.SchemaFraming
    schema_message: str
    schema_extra_subjects: str
    local_retention: _duration_pb2.Duration
    local_retention_bytes: int
    archive: bool
    partitioner: TopicConfig.Partitioner
    def __init__(self, retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retention_bytes: _Optional[int] = ..., cleanup: _Optional[_Union[TopicConfig.Cleanup, str]] = ..., flush: _Optional[_Union[TopicConfig.Flush, str]] = ..., max_batch_bytes: _Optional[int] = ..., dedup_window: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., schema_subject: _Optional[str] = ..., schema_check: _Optional[_Union[TopicConfig.SchemaCheck, str]] = ..., trace_sample_ratio: _Optional[float] = ..., max_backlog: _Optional[int] = ..., tombstone_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., min_compaction_lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_retention_delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., schema_framing: _Optional[_Union[TopicConfig.SchemaFraming, str]] = ..., schema_message: _Optional[str] = ..., schema_extra_subjects: _Optional[str] = ..., local_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., local_retention_bytes: _Optional[int] = ..., archive: bool = ..., partitioner: _Optional[_Union[TopicConfig.Partitioner, str]] = ...) -> None: ...

class PartitionState(_message.Message):
    __slots__ = ("topic", "partition", "leader_node_id", "leader_epoch", "replicas", "log_start_offset", "last_stable_offset", "high_watermark", "log_end_offset", "size_bytes", "compaction", "remote_end_offset")
    class Replica(_message.Message):
        __slots__ = ("node_id", "role", "match_index", "lag", "online")
        class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
            __slots__ = ()
            ROLE_UNSPECIFIED: _ClassVar[PartitionState.Replica.Role]
            ROLE_LEADER: _ClassVar[PartitionState.Replica.Role]
            ROLE_FOLLOWER: _ClassVar[PartitionState.Replica.Role]
            ROLE_LEARNER: _ClassVar[PartitionState.Replica.Role]
        ROLE_UNSPECIFIED: PartitionState.Replica.Role
        ROLE_LEADER: PartitionState.Replica.Role
        ROLE_FOLLOWER: PartitionState.Replica.Role
        ROLE_LEARNER: PartitionState.Replica.Role
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        ROLE_FIELD_NUMBER: _ClassVar[int]
        MATCH_INDEX_FIELD_NUMBER: _ClassVar[int]
        LAG_FIELD_NUMBER: _ClassVar[int]
        ONLINE_FIELD_NUMBER: _ClassVar[int]
        node_id: int
        role: PartitionState.Replica.Role
        match_index: int
        lag: _duration_pb2.Duration
        online: bool
        def __init__(self, node_id: _Optional[int] = ..., role: _Optional[_Union[PartitionState.Replica.Role, str]] = ..., match_index: _Optional[int] = ..., lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., online: bool = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_FIELD_NUMBER: _ClassVar[int]
    REMOTE_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    leader_node_id: int
    leader_epoch: int
    replicas: _containers.RepeatedCompositeFieldContainer[PartitionState.Replica]
    log_start_offset: int
    last_stable_offset: int
    high_watermark: int
    log_end_offset: int
    size_bytes: int
    compaction: CompactionStatus
    remote_end_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., leader_node_id: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[PartitionState.Replica, _Mapping]]] = ..., log_start_offset: _Optional[int] = ..., last_stable_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., log_end_offset: _Optional[int] = ..., size_bytes: _Optional[int] = ..., compaction: _Optional[_Union[CompactionStatus, _Mapping]] = ..., remote_end_offset: _Optional[int] = ...) -> None: ...

class CompactionStatus(_message.Message):
    __slots__ = ("compacted_offset", "chunk_count", "compacted_bytes")
    COMPACTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    CHUNK_COUNT_FIELD_NUMBER: _ClassVar[int]
    COMPACTED_BYTES_FIELD_NUMBER: _ClassVar[int]
    compacted_offset: int
    chunk_count: int
    compacted_bytes: int
    def __init__(self, compacted_offset: _Optional[int] = ..., chunk_count: _Optional[int] = ..., compacted_bytes: _Optional[int] = ...) -> None: ...

class CreateTopicRequest(_message.Message):
    __slots__ = ("topic", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    validate_only: bool
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., validate_only: bool = ...) -> None: ...

class GetTopicRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[Topic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[Topic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class UpdateTopicRequest(_message.Message):
    __slots__ = ("topic", "update_mask", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    UPDATE_MASK_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    update_mask: _field_mask_pb2.FieldMask
    validate_only: bool
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ..., update_mask: _Optional[_Union[_field_mask_pb2.FieldMask, _Mapping]] = ..., validate_only: bool = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TrimTopicRequest(_message.Message):
    __slots__ = ("trims",)
    class Trim(_message.Message):
        __slots__ = ("topic", "partition", "before_offset")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        BEFORE_OFFSET_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        before_offset: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., before_offset: _Optional[int] = ...) -> None: ...
    TRIMS_FIELD_NUMBER: _ClassVar[int]
    trims: _containers.RepeatedCompositeFieldContainer[TrimTopicRequest.Trim]
    def __init__(self, trims: _Optional[_Iterable[_Union[TrimTopicRequest.Trim, _Mapping]]] = ...) -> None: ...

class TrimTopicResponse(_message.Message):
    __slots__ = ("errors", "warnings")
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    errors: _containers.RepeatedCompositeFieldContainer[_errors_pb2.PartitionError]
    warnings: Warnings
    def __init__(self, errors: _Optional[_Iterable[_Union[_errors_pb2.PartitionError, _Mapping]]] = ..., warnings: _Optional[_Union[Warnings, _Mapping]] = ...) -> None: ...

class CompactTopicRequest(_message.Message):
    __slots__ = ("topic", "page_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    page_token: str
    def __init__(self, topic: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class CompactTopicResponse(_message.Message):
    __slots__ = ("partitions", "next_page_token")
    class Partition(_message.Message):
        __slots__ = ("partition", "status", "error")
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        STATUS_FIELD_NUMBER: _ClassVar[int]
        ERROR_FIELD_NUMBER: _ClassVar[int]
        partition: int
        status: CompactionStatus
        error: _errors_pb2.Error
        def __init__(self, partition: _Optional[int] = ..., status: _Optional[_Union[CompactionStatus, _Mapping]] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ...) -> None: ...
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[CompactTopicResponse.Partition]
    next_page_token: str
    def __init__(self, partitions: _Optional[_Iterable[_Union[CompactTopicResponse.Partition, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class Quota(_message.Message):
    __slots__ = ("principal", "client_id", "produce_bytes_per_second", "fetch_bytes_per_second", "requests_per_second")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    FETCH_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    principal: str
    client_id: str
    produce_bytes_per_second: int
    fetch_bytes_per_second: int
    requests_per_second: int
    def __init__(self, principal: _Optional[str] = ..., client_id: _Optional[str] = ..., produce_bytes_per_second: _Optional[int] = ..., fetch_bytes_per_second: _Optional[int] = ..., requests_per_second: _Optional[int] = ...) -> None: ...

class SetQuotaRequest(_message.Message):
    __slots__ = ("quota",)
    QUOTA_FIELD_NUMBER: _ClassVar[int]
    quota: Quota
    def __init__(self, quota: _Optional[_Union[Quota, _Mapping]] = ...) -> None: ...

class QuotaEntry(_message.Message):
    __slots__ = ("principal", "client_id", "produce_bytes_per_second", "fetch_bytes_per_second", "requests_per_second")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCE_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    FETCH_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    principal: str
    client_id: str
    produce_bytes_per_second: int
    fetch_bytes_per_second: int
    requests_per_second: int
    def __init__(self, principal: _Optional[str] = ..., client_id: _Optional[str] = ..., produce_bytes_per_second: _Optional[int] = ..., fetch_bytes_per_second: _Optional[int] = ..., requests_per_second: _Optional[int] = ...) -> None: ...

class SetQuotaEntryRequest(_message.Message):
    __slots__ = ("entry",)
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    entry: QuotaEntry
    def __init__(self, entry: _Optional[_Union[QuotaEntry, _Mapping]] = ...) -> None: ...

class ListQuotasRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "exact")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    EXACT_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    exact: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., exact: bool = ...) -> None: ...

class ListQuotasResponse(_message.Message):
    __slots__ = ("quotas", "next_page_token", "entries")
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    quotas: _containers.RepeatedCompositeFieldContainer[Quota]
    next_page_token: str
    entries: _containers.RepeatedCompositeFieldContainer[QuotaEntry]
    def __init__(self, quotas: _Optional[_Iterable[_Union[Quota, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., entries: _Optional[_Iterable[_Union[QuotaEntry, _Mapping]]] = ...) -> None: ...

class Acl(_message.Message):
    __slots__ = ("acl_id", "principal", "resource_type", "resource", "operations", "deny")
    class ResourceType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        RESOURCE_TYPE_UNSPECIFIED: _ClassVar[Acl.ResourceType]
        RESOURCE_TYPE_CLUSTER: _ClassVar[Acl.ResourceType]
        RESOURCE_TYPE_TOPIC: _ClassVar[Acl.ResourceType]
        RESOURCE_TYPE_GROUP: _ClassVar[Acl.ResourceType]
        RESOURCE_TYPE_TRANSACTIONAL_ID: _ClassVar[Acl.ResourceType]
        RESOURCE_TYPE_SUBJECT: _ClassVar[Acl.ResourceType]
    RESOURCE_TYPE_UNSPECIFIED: Acl.ResourceType
    RESOURCE_TYPE_CLUSTER: Acl.ResourceType
    RESOURCE_TYPE_TOPIC: Acl.ResourceType
    RESOURCE_TYPE_GROUP: Acl.ResourceType
    RESOURCE_TYPE_TRANSACTIONAL_ID: Acl.ResourceType
    RESOURCE_TYPE_SUBJECT: Acl.ResourceType
    ACL_ID_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    DENY_FIELD_NUMBER: _ClassVar[int]
    acl_id: str
    principal: str
    resource_type: Acl.ResourceType
    resource: str
    operations: _containers.RepeatedScalarFieldContainer[str]
    deny: bool
    def __init__(self, acl_id: _Optional[str] = ..., principal: _Optional[str] = ..., resource_type: _Optional[_Union[Acl.ResourceType, str]] = ..., resource: _Optional[str] = ..., operations: _Optional[_Iterable[str]] = ..., deny: bool = ...) -> None: ...

class CreateAclRequest(_message.Message):
    __slots__ = ("acl",)
    ACL_FIELD_NUMBER: _ClassVar[int]
    acl: Acl
    def __init__(self, acl: _Optional[_Union[Acl, _Mapping]] = ...) -> None: ...

class ListAclsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter", "exact")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    EXACT_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    exact: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ..., exact: bool = ...) -> None: ...

class ListAclsResponse(_message.Message):
    __slots__ = ("acls", "next_page_token", "exact")
    ACLS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    EXACT_FIELD_NUMBER: _ClassVar[int]
    acls: _containers.RepeatedCompositeFieldContainer[Acl]
    next_page_token: str
    exact: bool
    def __init__(self, acls: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., exact: bool = ...) -> None: ...

class ChangeAclsRequest(_message.Message):
    __slots__ = ("remove", "add")
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    remove: _containers.RepeatedCompositeFieldContainer[Acl]
    add: _containers.RepeatedCompositeFieldContainer[Acl]
    def __init__(self, remove: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ..., add: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ...) -> None: ...

class ChangeAclsResponse(_message.Message):
    __slots__ = ("unreached_node_ids",)
    UNREACHED_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    unreached_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, unreached_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class DeleteAclRequest(_message.Message):
    __slots__ = ("acl_id", "operations")
    ACL_ID_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_FIELD_NUMBER: _ClassVar[int]
    acl_id: str
    operations: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, acl_id: _Optional[str] = ..., operations: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteAclResponse(_message.Message):
    __slots__ = ("unreached_node_ids",)
    UNREACHED_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    unreached_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, unreached_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class CheckAccessRequest(_message.Message):
    __slots__ = ("principal", "resource_type", "resource", "operation")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    principal: str
    resource_type: Acl.ResourceType
    resource: str
    operation: str
    def __init__(self, principal: _Optional[str] = ..., resource_type: _Optional[_Union[Acl.ResourceType, str]] = ..., resource: _Optional[str] = ..., operation: _Optional[str] = ...) -> None: ...

class CheckAccessResponse(_message.Message):
    __slots__ = ("allowed", "acl", "deciding_acl")
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    ACL_FIELD_NUMBER: _ClassVar[int]
    DECIDING_ACL_FIELD_NUMBER: _ClassVar[int]
    allowed: bool
    acl: Acl
    deciding_acl: Acl
    def __init__(self, allowed: bool = ..., acl: _Optional[_Union[Acl, _Mapping]] = ..., deciding_acl: _Optional[_Union[Acl, _Mapping]] = ...) -> None: ...

class Token(_message.Message):
    __slots__ = ("token_id", "principal", "create_time", "expire_time", "revoke_time")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    REVOKE_TIME_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    principal: str
    create_time: _timestamp_pb2.Timestamp
    expire_time: _timestamp_pb2.Timestamp
    revoke_time: _timestamp_pb2.Timestamp
    def __init__(self, token_id: _Optional[str] = ..., principal: _Optional[str] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., expire_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., revoke_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class CreateTokenRequest(_message.Message):
    __slots__ = ("principal", "lifetime")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_FIELD_NUMBER: _ClassVar[int]
    principal: str
    lifetime: _duration_pb2.Duration
    def __init__(self, principal: _Optional[str] = ..., lifetime: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CreateTokenResponse(_message.Message):
    __slots__ = ("token", "secret")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    token: Token
    secret: str
    def __init__(self, token: _Optional[_Union[Token, _Mapping]] = ..., secret: _Optional[str] = ...) -> None: ...

class ListTokensRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListTokensResponse(_message.Message):
    __slots__ = ("tokens", "next_page_token")
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[Token]
    next_page_token: str
    def __init__(self, tokens: _Optional[_Iterable[_Union[Token, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RotateTokenRequest(_message.Message):
    __slots__ = ("token_id", "overlap", "lifetime")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    OVERLAP_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    overlap: _duration_pb2.Duration
    lifetime: _duration_pb2.Duration
    def __init__(self, token_id: _Optional[str] = ..., overlap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., lifetime: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class RevokeTokenRequest(_message.Message):
    __slots__ = ("token_id",)
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    def __init__(self, token_id: _Optional[str] = ...) -> None: ...

class RevokeTokenResponse(_message.Message):
    __slots__ = ("token", "unreached_node_ids")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    token: Token
    unreached_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, token: _Optional[_Union[Token, _Mapping]] = ..., unreached_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class ScramCredential(_message.Message):
    __slots__ = ("salt", "iterations", "stored_key", "server_key")
    SALT_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    STORED_KEY_FIELD_NUMBER: _ClassVar[int]
    SERVER_KEY_FIELD_NUMBER: _ClassVar[int]
    salt: bytes
    iterations: int
    stored_key: bytes
    server_key: bytes
    def __init__(self, salt: _Optional[bytes] = ..., iterations: _Optional[int] = ..., stored_key: _Optional[bytes] = ..., server_key: _Optional[bytes] = ...) -> None: ...

class Password(_message.Message):
    __slots__ = ("principal", "mechanism", "iterations")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    mechanism: ScramMechanism
    iterations: int
    def __init__(self, principal: _Optional[str] = ..., mechanism: _Optional[_Union[ScramMechanism, str]] = ..., iterations: _Optional[int] = ...) -> None: ...

class SetPasswordRequest(_message.Message):
    __slots__ = ("principal", "mechanism", "password", "credential")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    principal: str
    mechanism: ScramMechanism
    password: str
    credential: ScramCredential
    def __init__(self, principal: _Optional[str] = ..., mechanism: _Optional[_Union[ScramMechanism, str]] = ..., password: _Optional[str] = ..., credential: _Optional[_Union[ScramCredential, _Mapping]] = ...) -> None: ...

class SetPasswordResponse(_message.Message):
    __slots__ = ("unreached_node_ids",)
    UNREACHED_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    unreached_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, unreached_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class DeletePasswordRequest(_message.Message):
    __slots__ = ("principal", "mechanism")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    principal: str
    mechanism: ScramMechanism
    def __init__(self, principal: _Optional[str] = ..., mechanism: _Optional[_Union[ScramMechanism, str]] = ...) -> None: ...

class DeletePasswordResponse(_message.Message):
    __slots__ = ("unreached_node_ids",)
    UNREACHED_NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    unreached_node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, unreached_node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class ListPasswordsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListPasswordsResponse(_message.Message):
    __slots__ = ("passwords", "next_page_token")
    PASSWORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    passwords: _containers.RepeatedCompositeFieldContainer[Password]
    next_page_token: str
    def __init__(self, passwords: _Optional[_Iterable[_Union[Password, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...
