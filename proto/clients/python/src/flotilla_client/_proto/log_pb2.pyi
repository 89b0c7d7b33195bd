from flotilla_client._proto import errors_pb2 as _errors_pb2
from flotilla_client._proto import records_pb2 as _records_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ProduceRequest(_message.Message):
    __slots__ = ("correlation_id", "topic", "partition", "batch", "timeout_ms", "transactional_id", "expected_offset", "traceparent", "tracestate", "topic_id", "jobs", "copies")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    TRACESTATE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    topic: str
    partition: int
    batch: _records_pb2.RecordBatch
    timeout_ms: int
    transactional_id: str
    expected_offset: int
    traceparent: str
    tracestate: str
    topic_id: str
    jobs: bool
    copies: bool
    def __init__(self, correlation_id: _Optional[int] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., batch: _Optional[_Union[_records_pb2.RecordBatch, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., transactional_id: _Optional[str] = ..., expected_offset: _Optional[int] = ..., traceparent: _Optional[str] = ..., tracestate: _Optional[str] = ..., topic_id: _Optional[str] = ..., jobs: bool = ..., copies: bool = ...) -> None: ...

class ProduceResponse(_message.Message):
    __slots__ = ("correlation_id", "error", "partition", "base_offset", "log_append_time", "log_start_offset", "duplicate", "record_errors", "throttle_time_ms")
    class RecordError(_message.Message):
        __slots__ = ("index", "error")
        INDEX_FIELD_NUMBER: _ClassVar[int]
        ERROR_FIELD_NUMBER: _ClassVar[int]
        index: int
        error: _errors_pb2.Error
        def __init__(self, index: _Optional[int] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ...) -> None: ...
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BASE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_APPEND_TIME_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    RECORD_ERRORS_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    correlation_id: int
    error: _errors_pb2.Error
    partition: int
    base_offset: int
    log_append_time: int
    log_start_offset: int
    duplicate: bool
    record_errors: _containers.RepeatedCompositeFieldContainer[ProduceResponse.RecordError]
    throttle_time_ms: int
    def __init__(self, correlation_id: _Optional[int] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., partition: _Optional[int] = ..., base_offset: _Optional[int] = ..., log_append_time: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., duplicate: bool = ..., record_errors: _Optional[_Iterable[_Union[ProduceResponse.RecordError, _Mapping]]] = ..., throttle_time_ms: _Optional[int] = ...) -> None: ...

class FetchRequest(_message.Message):
    __slots__ = ("partitions", "min_bytes", "max_bytes", "max_wait_ms", "isolation_level", "filter", "sparse", "rack_id")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MIN_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    SPARSE_FIELD_NUMBER: _ClassVar[int]
    RACK_ID_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[FetchPartition]
    min_bytes: int
    max_bytes: int
    max_wait_ms: int
    isolation_level: _records_pb2.IsolationLevel
    filter: Filter
    sparse: bool
    rack_id: str
    def __init__(self, partitions: _Optional[_Iterable[_Union[FetchPartition, _Mapping]]] = ..., min_bytes: _Optional[int] = ..., max_bytes: _Optional[int] = ..., max_wait_ms: _Optional[int] = ..., isolation_level: _Optional[_Union[_records_pb2.IsolationLevel, str]] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., sparse: bool = ..., rack_id: _Optional[str] = ...) -> None: ...

class FetchPartition(_message.Message):
    __slots__ = ("topic", "partition", "fetch_offset", "current_leader_epoch", "last_fetched_epoch", "max_bytes", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FETCH_OFFSET_FIELD_NUMBER: _ClassVar[int]
    CURRENT_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LAST_FETCHED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    fetch_offset: int
    current_leader_epoch: int
    last_fetched_epoch: int
    max_bytes: int
    topic_id: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., fetch_offset: _Optional[int] = ..., current_leader_epoch: _Optional[int] = ..., last_fetched_epoch: _Optional[int] = ..., max_bytes: _Optional[int] = ..., topic_id: _Optional[str] = ...) -> None: ...

class Filter(_message.Message):
    __slots__ = ("keys", "header_equals", "expression")
    class HeaderEqualsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KEYS_FIELD_NUMBER: _ClassVar[int]
    HEADER_EQUALS_FIELD_NUMBER: _ClassVar[int]
    EXPRESSION_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    header_equals: _containers.ScalarMap[str, str]
    expression: str
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., header_equals: _Optional[_Mapping[str, str]] = ..., expression: _Optional[str] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("partitions", "throttle_time_ms")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[FetchedPartition]
    throttle_time_ms: int
    def __init__(self, partitions: _Optional[_Iterable[_Union[FetchedPartition, _Mapping]]] = ..., throttle_time_ms: _Optional[int] = ...) -> None: ...

class FetchedPartition(_message.Message):
    __slots__ = ("topic", "partition", "error", "high_watermark", "last_stable_offset", "log_start_offset", "batches", "next_offset", "diverging_offset", "sparse", "leader_epoch", "compacted", "preferred_read_replica")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LAST_STABLE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DIVERGING_OFFSET_FIELD_NUMBER: _ClassVar[int]
    SPARSE_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    COMPACTED_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_READ_REPLICA_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error: _errors_pb2.Error
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    batches: _containers.RepeatedCompositeFieldContainer[_records_pb2.RecordBatch]
    next_offset: int
    diverging_offset: int
    sparse: bool
    leader_epoch: int
    compacted: bool
    preferred_read_replica: _errors_pb2.Leader
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., high_watermark: _Optional[int] = ..., last_stable_offset: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., batches: _Optional[_Iterable[_Union[_records_pb2.RecordBatch, _Mapping]]] = ..., next_offset: _Optional[int] = ..., diverging_offset: _Optional[int] = ..., sparse: bool = ..., leader_epoch: _Optional[int] = ..., compacted: bool = ..., preferred_read_replica: _Optional[_Union[_errors_pb2.Leader, _Mapping]] = ...) -> None: ...

class ConsumeRequest(_message.Message):
    __slots__ = ("open", "credit", "seek")
    class Open(_message.Message):
        __slots__ = ("partitions", "isolation_level", "filter", "credit", "group_id", "member_id", "member_epoch", "sparse")
        PARTITIONS_FIELD_NUMBER: _ClassVar[int]
        ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
        FILTER_FIELD_NUMBER: _ClassVar[int]
        CREDIT_FIELD_NUMBER: _ClassVar[int]
        GROUP_ID_FIELD_NUMBER: _ClassVar[int]
        MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
        MEMBER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        SPARSE_FIELD_NUMBER: _ClassVar[int]
        partitions: _containers.RepeatedCompositeFieldContainer[FetchPartition]
        isolation_level: _records_pb2.IsolationLevel
        filter: Filter
        credit: Credit
        group_id: str
        member_id: str
        member_epoch: int
        sparse: bool
        def __init__(self, partitions: _Optional[_Iterable[_Union[FetchPartition, _Mapping]]] = ..., isolation_level: _Optional[_Union[_records_pb2.IsolationLevel, str]] = ..., filter: _Optional[_Union[Filter, _Mapping]] = ..., credit: _Optional[_Union[Credit, _Mapping]] = ..., group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., member_epoch: _Optional[int] = ..., sparse: bool = ...) -> None: ...
    class Seek(_message.Message):
        __slots__ = ("partitions", "removed")
        PARTITIONS_FIELD_NUMBER: _ClassVar[int]
        REMOVED_FIELD_NUMBER: _ClassVar[int]
        partitions: _containers.RepeatedCompositeFieldContainer[FetchPartition]
        removed: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
        def __init__(self, partitions: _Optional[_Iterable[_Union[FetchPartition, _Mapping]]] = ..., removed: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ...) -> None: ...
    OPEN_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    SEEK_FIELD_NUMBER: _ClassVar[int]
    open: ConsumeRequest.Open
    credit: Credit
    seek: ConsumeRequest.Seek
    def __init__(self, open: _Optional[_Union[ConsumeRequest.Open, _Mapping]] = ..., credit: _Optional[_Union[Credit, _Mapping]] = ..., seek: _Optional[_Union[ConsumeRequest.Seek, _Mapping]] = ...) -> None: ...

class Credit(_message.Message):
    __slots__ = ("bytes", "records")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    records: int
    def __init__(self, bytes: _Optional[int] = ..., records: _Optional[int] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("batch", "keepalive", "seek_count")
    class Keepalive(_message.Message):
        __slots__ = ("positions",)
        POSITIONS_FIELD_NUMBER: _ClassVar[int]
        positions: _containers.RepeatedCompositeFieldContainer[FetchedPartition]
        def __init__(self, positions: _Optional[_Iterable[_Union[FetchedPartition, _Mapping]]] = ...) -> None: ...
    BATCH_FIELD_NUMBER: _ClassVar[int]
    KEEPALIVE_FIELD_NUMBER: _ClassVar[int]
    SEEK_COUNT_FIELD_NUMBER: _ClassVar[int]
    batch: FetchedPartition
    keepalive: ConsumeResponse.Keepalive
    seek_count: int
    def __init__(self, batch: _Optional[_Union[FetchedPartition, _Mapping]] = ..., keepalive: _Optional[_Union[ConsumeResponse.Keepalive, _Mapping]] = ..., seek_count: _Optional[int] = ...) -> None: ...

class ListOffsetsRequest(_message.Message):
    __slots__ = ("queries", "isolation_level")
    class Query(_message.Message):
        __slots__ = ("topic", "partition", "earliest", "latest", "timestamp_ms")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        EARLIEST_FIELD_NUMBER: _ClassVar[int]
        LATEST_FIELD_NUMBER: _ClassVar[int]
        TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        earliest: bool
        latest: bool
        timestamp_ms: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., earliest: bool = ..., latest: bool = ..., timestamp_ms: _Optional[int] = ...) -> None: ...
    QUERIES_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    queries: _containers.RepeatedCompositeFieldContainer[ListOffsetsRequest.Query]
    isolation_level: _records_pb2.IsolationLevel
    def __init__(self, queries: _Optional[_Iterable[_Union[ListOffsetsRequest.Query, _Mapping]]] = ..., isolation_level: _Optional[_Union[_records_pb2.IsolationLevel, str]] = ...) -> None: ...

class ListOffsetsResponse(_message.Message):
    __slots__ = ("results",)
    class Result(_message.Message):
        __slots__ = ("topic", "partition", "error", "offset", "timestamp_ms", "leader_epoch")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        ERROR_FIELD_NUMBER: _ClassVar[int]
        OFFSET_FIELD_NUMBER: _ClassVar[int]
        TIMESTAMP_MS_FIELD_NUMBER: _ClassVar[int]
        LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        error: _errors_pb2.Error
        offset: int
        timestamp_ms: int
        leader_epoch: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error: _Optional[_Union[_errors_pb2.Error, _Mapping]] = ..., offset: _Optional[int] = ..., timestamp_ms: _Optional[int] = ..., leader_epoch: _Optional[int] = ...) -> None: ...
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ListOffsetsResponse.Result]
    def __init__(self, results: _Optional[_Iterable[_Union[ListOffsetsResponse.Result, _Mapping]]] = ...) -> None: ...
