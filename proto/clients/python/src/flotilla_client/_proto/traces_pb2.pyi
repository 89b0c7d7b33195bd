from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetTraceRequest(_message.Message):
    __slots__ = ("trace_id", "record")
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    trace_id: str
    record: RecordPosition
    def __init__(self, trace_id: _Optional[str] = ..., record: _Optional[_Union[RecordPosition, _Mapping]] = ...) -> None: ...

class RecordPosition(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class GetTraceResponse(_message.Message):
    __slots__ = ("trace_id", "spans", "node_id", "kept_since")
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    SPANS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    KEPT_SINCE_FIELD_NUMBER: _ClassVar[int]
    trace_id: str
    spans: _containers.RepeatedCompositeFieldContainer[TraceSpan]
    node_id: int
    kept_since: _timestamp_pb2.Timestamp
    def __init__(self, trace_id: _Optional[str] = ..., spans: _Optional[_Iterable[_Union[TraceSpan, _Mapping]]] = ..., node_id: _Optional[int] = ..., kept_since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class TraceSpan(_message.Message):
    __slots__ = ("trace_id", "span_id", "parent_span_id", "name", "kind", "service", "start_unix_ns", "end_unix_ns", "attributes", "events", "links", "failed", "status_message")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        KIND_UNSPECIFIED: _ClassVar[TraceSpan.Kind]
        KIND_INTERNAL: _ClassVar[TraceSpan.Kind]
        KIND_SERVER: _ClassVar[TraceSpan.Kind]
        KIND_CLIENT: _ClassVar[TraceSpan.Kind]
        KIND_PRODUCER: _ClassVar[TraceSpan.Kind]
        KIND_CONSUMER: _ClassVar[TraceSpan.Kind]
    KIND_UNSPECIFIED: TraceSpan.Kind
    KIND_INTERNAL: TraceSpan.Kind
    KIND_SERVER: TraceSpan.Kind
    KIND_CLIENT: TraceSpan.Kind
    KIND_PRODUCER: TraceSpan.Kind
    KIND_CONSUMER: TraceSpan.Kind
    class Attribute(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class SpanEvent(_message.Message):
        __slots__ = ("name", "time_unix_ns", "attributes")
        NAME_FIELD_NUMBER: _ClassVar[int]
        TIME_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
        ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
        name: str
        time_unix_ns: int
        attributes: _containers.RepeatedCompositeFieldContainer[TraceSpan.Attribute]
        def __init__(self, name: _Optional[str] = ..., time_unix_ns: _Optional[int] = ..., attributes: _Optional[_Iterable[_Union[TraceSpan.Attribute, _Mapping]]] = ...) -> None: ...
    class SpanLink(_message.Message):
        __slots__ = ("trace_id", "span_id")
        TRACE_ID_FIELD_NUMBER: _ClassVar[int]
        SPAN_ID_FIELD_NUMBER: _ClassVar[int]
        trace_id: str
        span_id: str
        def __init__(self, trace_id: _Optional[str] = ..., span_id: _Optional[str] = ...) -> None: ...
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    SPAN_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_SPAN_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    START_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    END_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    LINKS_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    STATUS_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    trace_id: str
    span_id: str
    parent_span_id: str
    name: str
    kind: TraceSpan.Kind
    service: str
    start_unix_ns: int
    end_unix_ns: int
    attributes: _containers.RepeatedCompositeFieldContainer[TraceSpan.Attribute]
    events: _containers.RepeatedCompositeFieldContainer[TraceSpan.SpanEvent]
    links: _containers.RepeatedCompositeFieldContainer[TraceSpan.SpanLink]
    failed: bool
    status_message: str
    def __init__(self, trace_id: _Optional[str] = ..., span_id: _Optional[str] = ..., parent_span_id: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[_Union[TraceSpan.Kind, str]] = ..., service: _Optional[str] = ..., start_unix_ns: _Optional[int] = ..., end_unix_ns: _Optional[int] = ..., attributes: _Optional[_Iterable[_Union[TraceSpan.Attribute, _Mapping]]] = ..., events: _Optional[_Iterable[_Union[TraceSpan.SpanEvent, _Mapping]]] = ..., links: _Optional[_Iterable[_Union[TraceSpan.SpanLink, _Mapping]]] = ..., failed: bool = ..., status_message: _Optional[str] = ...) -> None: ...
