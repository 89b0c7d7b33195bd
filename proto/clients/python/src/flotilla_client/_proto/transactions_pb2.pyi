from flotilla_client._proto import errors_pb2 as _errors_pb2
from flotilla_client._proto import groups_pb2 as _groups_pb2
from flotilla_client._proto import queue_pb2 as _queue_pb2
from flotilla_client._proto import records_pb2 as _records_pb2
from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class InitProducerRequest(_message.Message):
    __slots__ = ("transactional_id", "transaction_timeout", "producer_id", "producer_epoch", "request_id")
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    transaction_timeout: _duration_pb2.Duration
    producer_id: int
    producer_epoch: int
    request_id: str
    def __init__(self, transactional_id: _Optional[str] = ..., transaction_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class InitProducerResponse(_message.Message):
    __slots__ = ("producer_id", "producer_epoch")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ...) -> None: ...

class TransactionContext(_message.Message):
    __slots__ = ("transactional_id", "producer_id", "producer_epoch")
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    producer_id: int
    producer_epoch: int
    def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ...) -> None: ...

class AddToTransactionRequest(_message.Message):
    __slots__ = ("transaction", "offsets", "settlements")
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    transaction: TransactionContext
    offsets: _groups_pb2.CommitOffsetsRequest
    settlements: _queue_pb2.SettleRequest
    def __init__(self, transaction: _Optional[_Union[TransactionContext, _Mapping]] = ..., offsets: _Optional[_Union[_groups_pb2.CommitOffsetsRequest, _Mapping]] = ..., settlements: _Optional[_Union[_queue_pb2.SettleRequest, _Mapping]] = ...) -> None: ...

class AddToTransactionResponse(_message.Message):
    __slots__ = ("errors", "results")
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    errors: _containers.RepeatedCompositeFieldContainer[_errors_pb2.PartitionError]
    results: _containers.RepeatedCompositeFieldContainer[_queue_pb2.SettleResult]
    def __init__(self, errors: _Optional[_Iterable[_Union[_errors_pb2.PartitionError, _Mapping]]] = ..., results: _Optional[_Iterable[_Union[_queue_pb2.SettleResult, _Mapping]]] = ...) -> None: ...

class EndTransactionRequest(_message.Message):
    __slots__ = ("transaction", "commit")
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    transaction: TransactionContext
    commit: bool
    def __init__(self, transaction: _Optional[_Union[TransactionContext, _Mapping]] = ..., commit: bool = ...) -> None: ...

class EndTransactionResponse(_message.Message):
    __slots__ = ("producer_id", "producer_epoch")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ...) -> None: ...

class Transaction(_message.Message):
    __slots__ = ("transactional_id", "producer_id", "producer_epoch", "state", "start_time", "timeout", "partitions", "group_ids", "coordinator_node_id", "settlements")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[Transaction.State]
        STATE_EMPTY: _ClassVar[Transaction.State]
        STATE_ONGOING: _ClassVar[Transaction.State]
        STATE_PREPARE_COMMIT: _ClassVar[Transaction.State]
        STATE_PREPARE_ABORT: _ClassVar[Transaction.State]
        STATE_COMPLETE_COMMIT: _ClassVar[Transaction.State]
        STATE_COMPLETE_ABORT: _ClassVar[Transaction.State]
        STATE_DEAD: _ClassVar[Transaction.State]
    STATE_UNSPECIFIED: Transaction.State
    STATE_EMPTY: Transaction.State
    STATE_ONGOING: Transaction.State
    STATE_PREPARE_COMMIT: Transaction.State
    STATE_PREPARE_ABORT: Transaction.State
    STATE_COMPLETE_COMMIT: Transaction.State
    STATE_COMPLETE_ABORT: Transaction.State
    STATE_DEAD: Transaction.State
    class Settlements(_message.Message):
        __slots__ = ("group_id", "accepted", "unconfirmed")
        GROUP_ID_FIELD_NUMBER: _ClassVar[int]
        ACCEPTED_FIELD_NUMBER: _ClassVar[int]
        UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
        group_id: str
        accepted: int
        unconfirmed: int
        def __init__(self, group_id: _Optional[str] = ..., accepted: _Optional[int] = ..., unconfirmed: _Optional[int] = ...) -> None: ...
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    START_TIME_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    producer_id: int
    producer_epoch: int
    state: Transaction.State
    start_time: _timestamp_pb2.Timestamp
    timeout: _duration_pb2.Duration
    partitions: _containers.RepeatedCompositeFieldContainer[_records_pb2.TopicPartition]
    group_ids: _containers.RepeatedScalarFieldContainer[str]
    coordinator_node_id: int
    settlements: _containers.RepeatedCompositeFieldContainer[Transaction.Settlements]
    def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., state: _Optional[_Union[Transaction.State, str]] = ..., start_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[_records_pb2.TopicPartition, _Mapping]]] = ..., group_ids: _Optional[_Iterable[str]] = ..., coordinator_node_id: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Transaction.Settlements, _Mapping]]] = ...) -> None: ...

class ListTransactionsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "filter")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    filter: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., filter: _Optional[str] = ...) -> None: ...

class ListTransactionsResponse(_message.Message):
    __slots__ = ("transactions", "next_page_token")
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedCompositeFieldContainer[Transaction]
    next_page_token: str
    def __init__(self, transactions: _Optional[_Iterable[_Union[Transaction, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetTransactionRequest(_message.Message):
    __slots__ = ("transactional_id",)
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    def __init__(self, transactional_id: _Optional[str] = ...) -> None: ...

class AbortTransactionRequest(_message.Message):
    __slots__ = ("transactional_id", "transaction")
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    transaction: TransactionContext
    def __init__(self, transactional_id: _Optional[str] = ..., transaction: _Optional[_Union[TransactionContext, _Mapping]] = ...) -> None: ...
