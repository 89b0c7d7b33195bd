from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RestorePoint(_message.Message):
    __slots__ = ("number", "time", "topic_count", "partition_count", "partial_shards", "problems", "topic_id", "topic_offset_count")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_SHARDS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_OFFSET_COUNT_FIELD_NUMBER: _ClassVar[int]
    number: int
    time: _timestamp_pb2.Timestamp
    topic_count: int
    partition_count: int
    partial_shards: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    topic_id: str
    topic_offset_count: int
    def __init__(self, number: _Optional[int] = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., topic_count: _Optional[int] = ..., partition_count: _Optional[int] = ..., partial_shards: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., topic_id: _Optional[str] = ..., topic_offset_count: _Optional[int] = ...) -> None: ...

class RestoreStatus(_message.Message):
    __slots__ = ("topic", "source_cluster_id", "point", "time", "partition_count", "readable_partitions", "replicated_partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    POINT_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    READABLE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATED_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    source_cluster_id: str
    point: int
    time: _timestamp_pb2.Timestamp
    partition_count: int
    readable_partitions: int
    replicated_partitions: int
    def __init__(self, topic: _Optional[str] = ..., source_cluster_id: _Optional[str] = ..., point: _Optional[int] = ..., time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., partition_count: _Optional[int] = ..., readable_partitions: _Optional[int] = ..., replicated_partitions: _Optional[int] = ...) -> None: ...

class GetArchiveStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ArchiveStatus(_message.Message):
    __slots__ = ("url", "interval", "retention", "last_point", "last_complete", "problems", "restores", "last_verified", "held_points", "warnings", "failed_attempts", "retirement")
    URL_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    LAST_POINT_FIELD_NUMBER: _ClassVar[int]
    LAST_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    RESTORES_FIELD_NUMBER: _ClassVar[int]
    LAST_VERIFIED_FIELD_NUMBER: _ClassVar[int]
    HELD_POINTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    FAILED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    RETIREMENT_FIELD_NUMBER: _ClassVar[int]
    url: str
    interval: _duration_pb2.Duration
    retention: _duration_pb2.Duration
    last_point: RestorePoint
    last_complete: RestorePoint
    problems: _containers.RepeatedScalarFieldContainer[str]
    restores: _containers.RepeatedCompositeFieldContainer[RestoreStatus]
    last_verified: RestorePoint
    held_points: _containers.RepeatedScalarFieldContainer[int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    failed_attempts: int
    retirement: Retirement
    def __init__(self, url: _Optional[str] = ..., interval: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., last_point: _Optional[_Union[RestorePoint, _Mapping]] = ..., last_complete: _Optional[_Union[RestorePoint, _Mapping]] = ..., problems: _Optional[_Iterable[str]] = ..., restores: _Optional[_Iterable[_Union[RestoreStatus, _Mapping]]] = ..., last_verified: _Optional[_Union[RestorePoint, _Mapping]] = ..., held_points: _Optional[_Iterable[int]] = ..., warnings: _Optional[_Iterable[str]] = ..., failed_attempts: _Optional[int] = ..., retirement: _Optional[_Union[Retirement, _Mapping]] = ...) -> None: ...

class ListRestorePointsRequest(_message.Message):
    __slots__ = ("topic", "at", "page_size", "page_token")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topic: str
    at: _timestamp_pb2.Timestamp
    page_size: int
    page_token: str
    def __init__(self, topic: _Optional[str] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListRestorePointsResponse(_message.Message):
    __slots__ = ("points", "next_page_token")
    POINTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    points: _containers.RepeatedCompositeFieldContainer[RestorePoint]
    next_page_token: str
    def __init__(self, points: _Optional[_Iterable[_Union[RestorePoint, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class FlushArchiveRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FlushArchiveResponse(_message.Message):
    __slots__ = ("point",)
    POINT_FIELD_NUMBER: _ClassVar[int]
    point: int
    def __init__(self, point: _Optional[int] = ...) -> None: ...

class AdoptArchiveRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AdoptArchiveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Retirement(_message.Message):
    __slots__ = ("last_point", "successor_cluster_id")
    LAST_POINT_FIELD_NUMBER: _ClassVar[int]
    SUCCESSOR_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    last_point: int
    successor_cluster_id: str
    def __init__(self, last_point: _Optional[int] = ..., successor_cluster_id: _Optional[str] = ...) -> None: ...

class RetireClusterRequest(_message.Message):
    __slots__ = ("grace",)
    GRACE_FIELD_NUMBER: _ClassVar[int]
    grace: _duration_pb2.Duration
    def __init__(self, grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class RetireClusterResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResumeClusterRequest(_message.Message):
    __slots__ = ("force",)
    FORCE_FIELD_NUMBER: _ClassVar[int]
    force: bool
    def __init__(self, force: bool = ...) -> None: ...

class ResumeClusterResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReleaseRestorePointRequest(_message.Message):
    __slots__ = ("point",)
    POINT_FIELD_NUMBER: _ClassVar[int]
    point: int
    def __init__(self, point: _Optional[int] = ...) -> None: ...

class ReleaseRestorePointResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class VerifyArchiveRequest(_message.Message):
    __slots__ = ("point", "full", "page_token")
    POINT_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    point: int
    full: bool
    page_token: str
    def __init__(self, point: _Optional[int] = ..., full: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class VerifyArchiveResponse(_message.Message):
    __slots__ = ("point", "checked_shards", "shard_count", "checked_chunks", "checked_bytes", "problems", "next_page_token")
    POINT_FIELD_NUMBER: _ClassVar[int]
    CHECKED_SHARDS_FIELD_NUMBER: _ClassVar[int]
    SHARD_COUNT_FIELD_NUMBER: _ClassVar[int]
    CHECKED_CHUNKS_FIELD_NUMBER: _ClassVar[int]
    CHECKED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    point: RestorePoint
    checked_shards: int
    shard_count: int
    checked_chunks: int
    checked_bytes: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    next_page_token: str
    def __init__(self, point: _Optional[_Union[RestorePoint, _Mapping]] = ..., checked_shards: _Optional[int] = ..., shard_count: _Optional[int] = ..., checked_chunks: _Optional[int] = ..., checked_bytes: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RestoreTopicRequest(_message.Message):
    __slots__ = ("topic", "new_name", "at", "with_offsets", "accept_data_loss", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    WITH_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_DATA_LOSS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    new_name: str
    at: _timestamp_pb2.Timestamp
    with_offsets: bool
    accept_data_loss: bool
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., new_name: _Optional[str] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., with_offsets: bool = ..., accept_data_loss: bool = ..., validate_only: bool = ...) -> None: ...

class RestoreTopicResponse(_message.Message):
    __slots__ = ("topic", "topic_id", "point", "partition_count", "replication_factor", "group_ids", "warnings")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    POINT_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    topic_id: str
    point: RestorePoint
    partition_count: int
    replication_factor: int
    group_ids: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[str] = ..., topic_id: _Optional[str] = ..., point: _Optional[_Union[RestorePoint, _Mapping]] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., group_ids: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class FinishRestoreRequest(_message.Message):
    __slots__ = ("topic", "force", "validate_only")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topic: str
    force: bool
    validate_only: bool
    def __init__(self, topic: _Optional[str] = ..., force: bool = ..., validate_only: bool = ...) -> None: ...

class FinishRestoreResponse(_message.Message):
    __slots__ = ("restore", "finished", "expiring")
    class ExpiringTopic(_message.Message):
        __slots__ = ("topic", "before", "all_records")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        BEFORE_FIELD_NUMBER: _ClassVar[int]
        ALL_RECORDS_FIELD_NUMBER: _ClassVar[int]
        topic: str
        before: _timestamp_pb2.Timestamp
        all_records: bool
        def __init__(self, topic: _Optional[str] = ..., before: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., all_records: bool = ...) -> None: ...
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    EXPIRING_FIELD_NUMBER: _ClassVar[int]
    restore: RestoreStatus
    finished: bool
    expiring: _containers.RepeatedCompositeFieldContainer[FinishRestoreResponse.ExpiringTopic]
    def __init__(self, restore: _Optional[_Union[RestoreStatus, _Mapping]] = ..., finished: bool = ..., expiring: _Optional[_Iterable[_Union[FinishRestoreResponse.ExpiringTopic, _Mapping]]] = ...) -> None: ...
