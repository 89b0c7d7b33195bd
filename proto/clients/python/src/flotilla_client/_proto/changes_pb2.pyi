from flotilla_client._proto import admin_pb2 as _admin_pb2
from flotilla_client._proto import groups_pb2 as _groups_pb2
from flotilla_client._proto import queue_pb2 as _queue_pb2
from flotilla_client._proto import schedules_pb2 as _schedules_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ChangeRequest(_message.Message):
    __slots__ = ("update_topic", "delete_topic", "trim_topic", "create_queue", "update_queue", "delete_queue", "delete_group", "delete_offsets", "seek_group", "purge_queue", "put_schedule", "delete_schedule", "change_acls", "change_quota", "validate_only", "confirm_effects", "confirm_all")
    class EffectIds(_message.Message):
        __slots__ = ("ids",)
        IDS_FIELD_NUMBER: _ClassVar[int]
        ids: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, ids: _Optional[_Iterable[str]] = ...) -> None: ...
    class CreateQueue(_message.Message):
        __slots__ = ("queue", "topic")
        QUEUE_FIELD_NUMBER: _ClassVar[int]
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        queue: QueueChange
        topic: _admin_pb2.Topic
        def __init__(self, queue: _Optional[_Union[QueueChange, _Mapping]] = ..., topic: _Optional[_Union[_admin_pb2.Topic, _Mapping]] = ...) -> None: ...
    class PutSchedule(_message.Message):
        __slots__ = ("schedule", "kept_fields")
        SCHEDULE_FIELD_NUMBER: _ClassVar[int]
        KEPT_FIELDS_FIELD_NUMBER: _ClassVar[int]
        schedule: _schedules_pb2.Schedule
        kept_fields: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, schedule: _Optional[_Union[_schedules_pb2.Schedule, _Mapping]] = ..., kept_fields: _Optional[_Iterable[str]] = ...) -> None: ...
    class ChangeQuota(_message.Message):
        __slots__ = ("entry", "kept_fields")
        ENTRY_FIELD_NUMBER: _ClassVar[int]
        KEPT_FIELDS_FIELD_NUMBER: _ClassVar[int]
        entry: _admin_pb2.QuotaEntry
        kept_fields: _containers.RepeatedScalarFieldContainer[str]
        def __init__(self, entry: _Optional[_Union[_admin_pb2.QuotaEntry, _Mapping]] = ..., kept_fields: _Optional[_Iterable[str]] = ...) -> None: ...
    UPDATE_TOPIC_FIELD_NUMBER: _ClassVar[int]
    DELETE_TOPIC_FIELD_NUMBER: _ClassVar[int]
    TRIM_TOPIC_FIELD_NUMBER: _ClassVar[int]
    CREATE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    DELETE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    DELETE_GROUP_FIELD_NUMBER: _ClassVar[int]
    DELETE_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    SEEK_GROUP_FIELD_NUMBER: _ClassVar[int]
    PURGE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    PUT_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DELETE_SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_ACLS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_QUOTA_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_EFFECTS_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_ALL_FIELD_NUMBER: _ClassVar[int]
    update_topic: _admin_pb2.UpdateTopicRequest
    delete_topic: _admin_pb2.DeleteTopicRequest
    trim_topic: _admin_pb2.TrimTopicRequest
    create_queue: ChangeRequest.CreateQueue
    update_queue: QueueChange
    delete_queue: _queue_pb2.DeleteQueueRequest
    delete_group: _groups_pb2.DeleteGroupRequest
    delete_offsets: _groups_pb2.DeleteOffsetsRequest
    seek_group: _groups_pb2.SeekGroupRequest
    purge_queue: str
    put_schedule: ChangeRequest.PutSchedule
    delete_schedule: _schedules_pb2.DeleteScheduleRequest
    change_acls: _admin_pb2.ChangeAclsRequest
    change_quota: ChangeRequest.ChangeQuota
    validate_only: bool
    confirm_effects: ChangeRequest.EffectIds
    confirm_all: bool
    def __init__(self, update_topic: _Optional[_Union[_admin_pb2.UpdateTopicRequest, _Mapping]] = ..., delete_topic: _Optional[_Union[_admin_pb2.DeleteTopicRequest, _Mapping]] = ..., trim_topic: _Optional[_Union[_admin_pb2.TrimTopicRequest, _Mapping]] = ..., create_queue: _Optional[_Union[ChangeRequest.CreateQueue, _Mapping]] = ..., update_queue: _Optional[_Union[QueueChange, _Mapping]] = ..., delete_queue: _Optional[_Union[_queue_pb2.DeleteQueueRequest, _Mapping]] = ..., delete_group: _Optional[_Union[_groups_pb2.DeleteGroupRequest, _Mapping]] = ..., delete_offsets: _Optional[_Union[_groups_pb2.DeleteOffsetsRequest, _Mapping]] = ..., seek_group: _Optional[_Union[_groups_pb2.SeekGroupRequest, _Mapping]] = ..., purge_queue: _Optional[str] = ..., put_schedule: _Optional[_Union[ChangeRequest.PutSchedule, _Mapping]] = ..., delete_schedule: _Optional[_Union[_schedules_pb2.DeleteScheduleRequest, _Mapping]] = ..., change_acls: _Optional[_Union[_admin_pb2.ChangeAclsRequest, _Mapping]] = ..., change_quota: _Optional[_Union[ChangeRequest.ChangeQuota, _Mapping]] = ..., validate_only: bool = ..., confirm_effects: _Optional[_Union[ChangeRequest.EffectIds, _Mapping]] = ..., confirm_all: bool = ...) -> None: ...

class QueueChange(_message.Message):
    __slots__ = ("group_id", "topics", "policy", "policy_fields", "settings")
    class SettingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELDS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    policy: _queue_pb2.QueuePolicy
    policy_fields: _containers.RepeatedScalarFieldContainer[str]
    settings: _containers.ScalarMap[str, str]
    def __init__(self, group_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., policy: _Optional[_Union[_queue_pb2.QueuePolicy, _Mapping]] = ..., policy_fields: _Optional[_Iterable[str]] = ..., settings: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ChangeResponse(_message.Message):
    __slots__ = ("effects", "topic", "trimmed", "queue", "deleted_queue", "deleted_offsets", "seeked", "schedule", "changed_acls")
    EFFECTS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    TRIMMED_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    DELETED_QUEUE_FIELD_NUMBER: _ClassVar[int]
    DELETED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    SEEKED_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_ACLS_FIELD_NUMBER: _ClassVar[int]
    effects: _containers.RepeatedCompositeFieldContainer[Effect]
    topic: _admin_pb2.Topic
    trimmed: _admin_pb2.TrimTopicResponse
    queue: _groups_pb2.Group
    deleted_queue: _queue_pb2.DeleteQueueResponse
    deleted_offsets: _groups_pb2.DeleteOffsetsResponse
    seeked: _groups_pb2.SeekGroupResponse
    schedule: _schedules_pb2.Schedule
    changed_acls: _admin_pb2.ChangeAclsResponse
    def __init__(self, effects: _Optional[_Iterable[_Union[Effect, _Mapping]]] = ..., topic: _Optional[_Union[_admin_pb2.Topic, _Mapping]] = ..., trimmed: _Optional[_Union[_admin_pb2.TrimTopicResponse, _Mapping]] = ..., queue: _Optional[_Union[_groups_pb2.Group, _Mapping]] = ..., deleted_queue: _Optional[_Union[_queue_pb2.DeleteQueueResponse, _Mapping]] = ..., deleted_offsets: _Optional[_Union[_groups_pb2.DeleteOffsetsResponse, _Mapping]] = ..., seeked: _Optional[_Union[_groups_pb2.SeekGroupResponse, _Mapping]] = ..., schedule: _Optional[_Union[_schedules_pb2.Schedule, _Mapping]] = ..., changed_acls: _Optional[_Union[_admin_pb2.ChangeAclsResponse, _Mapping]] = ...) -> None: ...

class Effect(_message.Message):
    __slots__ = ("id", "kind", "name", "topic", "count", "precision", "needs_confirmation", "message")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        KIND_UNSPECIFIED: _ClassVar[Effect.Kind]
        KIND_TOPIC: _ClassVar[Effect.Kind]
        KIND_RECORDS: _ClassVar[Effect.Kind]
        KIND_QUEUE: _ClassVar[Effect.Kind]
        KIND_JOBS: _ClassVar[Effect.Kind]
        KIND_DEAD_LETTERS: _ClassVar[Effect.Kind]
        KIND_OFFSETS: _ClassVar[Effect.Kind]
        KIND_SCHEDULE: _ClassVar[Effect.Kind]
        KIND_PROTECTION: _ClassVar[Effect.Kind]
    KIND_UNSPECIFIED: Effect.Kind
    KIND_TOPIC: Effect.Kind
    KIND_RECORDS: Effect.Kind
    KIND_QUEUE: Effect.Kind
    KIND_JOBS: Effect.Kind
    KIND_DEAD_LETTERS: Effect.Kind
    KIND_OFFSETS: Effect.Kind
    KIND_SCHEDULE: Effect.Kind
    KIND_PROTECTION: Effect.Kind
    class Precision(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        PRECISION_UNSPECIFIED: _ClassVar[Effect.Precision]
        PRECISION_EXACT: _ClassVar[Effect.Precision]
        PRECISION_UP_TO: _ClassVar[Effect.Precision]
        PRECISION_UNKNOWN: _ClassVar[Effect.Precision]
    PRECISION_UNSPECIFIED: Effect.Precision
    PRECISION_EXACT: Effect.Precision
    PRECISION_UP_TO: Effect.Precision
    PRECISION_UNKNOWN: Effect.Precision
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    PRECISION_FIELD_NUMBER: _ClassVar[int]
    NEEDS_CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    id: str
    kind: Effect.Kind
    name: str
    topic: str
    count: int
    precision: Effect.Precision
    needs_confirmation: bool
    message: str
    def __init__(self, id: _Optional[str] = ..., kind: _Optional[_Union[Effect.Kind, str]] = ..., name: _Optional[str] = ..., topic: _Optional[str] = ..., count: _Optional[int] = ..., precision: _Optional[_Union[Effect.Precision, str]] = ..., needs_confirmation: bool = ..., message: _Optional[str] = ...) -> None: ...
