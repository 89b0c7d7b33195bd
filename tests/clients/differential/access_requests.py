"""The requests of the access matrix: at least one of each API that Flotilla serves."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from kafka.record.default_records import DefaultRecordBatchBuilder

import wire
from messages import Message

PREFIX = "acl-"
TOPIC, DELETED, DELETED_BY_ID = "acl-topic", "acl-deleted", "acl-by-id"
# Groups with offsets, with a member of each newer protocol, and a share group without members.
OFFSETS, CONSUMERS, SHARED, IDLE = "acl-offsets", "acl-consumers", "acl-shared", "acl-idle"
TRANSACTION = "acl-open"
# A resource of any type without relevant state.
OTHER = "acl-other"
MEMBER = "bWVtYmVyLW9mLW1hdHJpeA"
TIMEOUT = {"TimeoutMs": wire.TIMEOUT_MS}
PARTITION = [{"Name": TOPIC, "Partitions": [{}]}]
OPERATIONS = {"IncludeAuthorizedOperations": True}


class Request(NamedTuple):
    # The API, optionally followed by a dot and a variant.
    name: str
    version: int
    body: Message
    # The key type and the key of its coordinator. Other requests go to broker 1, which leads the topics.
    coordinator: tuple[int, str] | None = None

    @property
    def api(self) -> str:
        return self.name.split(".")[0]


def request(name: str, version: int, coordinator: tuple[int, str] | None = None, /, **body: Any) -> Request:
    return Request(name, version, body, coordinator)


def to_group(name: str, version: int, group: str, **body: Any) -> Request:
    return request(name, version, (0, group), GroupId=group, **body)


def produce(name: str, records: bytes, **body: Any) -> Request:
    return request(name, 9, Acks=-1, TopicData=[{"Name": TOPIC, "PartitionData": [{"Records": records}]}], **TIMEOUT, **body)


def init_transactional(name: str) -> Request:
    return request("InitProducerId.transactional", 4, (1, name), TransactionalId=name, TransactionTimeoutMs=900_000)


def add_partition(name: str, producer: Message) -> Request:
    body = {"TransactionalId": name, "Topics": [{"Name": TOPIC, "Partitions": [0]}]}
    body |= {field: producer[field] for field in ("ProducerId", "ProducerEpoch")}
    return Request("AddPartitionsToTxn", 3, {f"V3AndBelow{field}": value for field, value in body.items()}, (1, name))


def alter_quota(user: str | None, key: str, rate: int | None) -> Request:
    change = {"Key": key, "Value": rate or 0, "Remove": rate is None}
    return request("AlterClientQuotas", 1, Entries=[{"Entity": [{"EntityType": "user", "EntityName": user}], "Ops": [change]}])


def acls_of(principal: str) -> Message:
    wildcards = dict.fromkeys(("ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"), 1)
    return {"PrincipalFilter": principal, "ResourceNameFilter": None, "HostFilter": None, **wildcards}


JOIN = {"MemberId": MEMBER, "SubscribedTopicNames": [TOPIC]}
JOIN_CONSUMERS = to_group("ConsumerGroupHeartbeat", 1, CONSUMERS, RebalanceTimeoutMs=60_000, TopicPartitions=[], **JOIN)
JOIN_SHARED = to_group("ShareGroupHeartbeat", 1, SHARED, **JOIN)
COMMIT = to_group("OffsetCommit", 8, OFFSETS, Topics=PARTITION)
MOVE_IDLE = to_group("AlterShareGroupOffsets", 0, IDLE, Topics=[{"TopicName": TOPIC, "Partitions": [{}]}])


def requests(ids: dict[str, bytes], missing: str) -> Iterator[Request]:
    """`ids` has the ids of the topics. The topic `missing` does not exist."""
    yield from _records(ids[TOPIC])
    yield from _topics(ids, missing)
    yield from _groups()
    yield from _share_groups(ids[TOPIC])
    yield from _transactions()
    yield from _cluster()


def _records(topic_id: bytes) -> Iterator[Request]:
    partition = [{"Topic": TOPIC, "Partitions": [{}]}]
    yield produce("Produce", wire.batch([wire.Record()]))
    yield request("InitProducerId", 4, TransactionalId=None)
    yield request("Fetch", 12, Topics=partition)
    yield request("Fetch.id", 16, Topics=[{"TopicId": topic_id, "Partitions": [{}]}])
    yield request("Fetch.follower", 12, ReplicaId=9, Topics=partition)
    yield request("ListOffsets", 7, ReplicaId=-1, Topics=PARTITION)
    yield request("OffsetForLeaderEpoch", 4, ReplicaId=-1, Topics=partition)
    yield request("DescribeProducers", 0, Topics=[{"Name": TOPIC, "PartitionIndexes": [0]}])
    yield request("DeleteRecords", 2, Topics=PARTITION, **TIMEOUT)


def _topics(ids: dict[str, bytes], missing: str) -> Iterator[Request]:
    yield request("Metadata", 12, Topics=[{"Name": TOPIC}], IncludeTopicAuthorizedOperations=True)
    yield request("Metadata.id", 12, Topics=[{"Name": None, "TopicId": ids[TOPIC]}])
    yield request("Metadata.all", 12, Topics=None)
    yield request("Metadata.cluster", 10, IncludeClusterAuthorizedOperations=True)
    yield request("Metadata.missing", 12, Topics=[{"Name": missing}], AllowAutoTopicCreation=False)
    yield request("Metadata.create", 12, Topics=[{"Name": missing}])
    yield request("CreateTopics", 7, Topics=[{"Name": OTHER, "NumPartitions": 1, "ReplicationFactor": 1}], validateOnly=True)
    yield request("CreateTopics.invalid", 7, Topics=[{"Name": OTHER}])
    yield request(
        "CreatePartitions", 3, Topics=[{"Name": TOPIC, "Count": 2, "Assignments": None}], ValidateOnly=True, **TIMEOUT
    )
    yield request("DeleteTopics", 5, TopicNames=[DELETED], **TIMEOUT)
    yield request("DeleteTopics.id", 6, Topics=[{"TopicId": ids[DELETED_BY_ID]}], **TIMEOUT)
    for variant, kind, name, config in (
        ("topic", wire.TOPIC, TOPIC, "retention.ms"),
        ("group", wire.GROUP, IDLE, "share.record.lock.duration.ms"),
        ("broker", wire.BROKER, "", "log.retention.ms"),
    ):
        resource = {"ResourceType": kind, "ResourceName": name}
        described = resource | {"ResourceName": name or "1", "ConfigurationKeys": [config]}
        yield request(f"DescribeConfigs.{variant}", 4, Resources=[described])
        changed = [resource | {"Configs": [{"Name": config, "Value": "30000"}]}]
        for api in ("AlterConfigs", "IncrementalAlterConfigs"):
            yield request(f"{api}.{variant}", 1, Resources=changed, ValidateOnly=True)


def _groups() -> Iterator[Request]:
    yield request("FindCoordinator.group", 3, Key=OFFSETS)
    yield to_group("JoinGroup", 9, OTHER, SessionTimeoutMs=6000, ProtocolType="matrix", Protocols=[{"Name": "matrix"}])
    for api in ("SyncGroup", "Heartbeat", "LeaveGroup"):
        yield to_group(api, 2, OTHER, MemberId=MEMBER)
    yield request("DescribeGroups", 5, (0, OFFSETS), Groups=[OFFSETS], **OPERATIONS)
    yield request("ListGroups", 5, (0, OFFSETS), TypesFilter=["classic"])
    yield COMMIT
    yield to_group("OffsetFetch", 7, OFFSETS, Topics=[{"Name": TOPIC, "PartitionIndexes": [0]}])
    yield to_group("OffsetFetch.all", 7, OFFSETS, Topics=None)
    yield to_group("OffsetDelete", 0, OFFSETS, Topics=PARTITION)
    yield request("DeleteGroups", 2, (0, OFFSETS), GroupsNames=[OFFSETS])
    yield request("ConsumerGroupDescribe", 1, (0, CONSUMERS), GroupIds=[CONSUMERS], **OPERATIONS)
    yield JOIN_CONSUMERS


def _share_groups(topic_id: bytes) -> Iterator[Request]:
    yield request("ShareGroupDescribe", 1, (0, SHARED), GroupIds=[SHARED], **OPERATIONS)
    yield request("ListGroups.share", 5, (0, SHARED), TypesFilter=["share"])
    yield JOIN_SHARED
    member = {"GroupId": SHARED, "MemberId": MEMBER}
    yield request("ShareFetch", 1, MaxRecords=1, BatchSize=1, Topics=[{"TopicId": topic_id, "Partitions": [{}]}], **member)
    accepted = [{"TopicId": topic_id, "Partitions": [{"AcknowledgementBatches": [{"AcknowledgeTypes": [1]}]}]}]
    yield request("ShareAcknowledge", 1, ShareSessionEpoch=-1, Topics=accepted, **member)
    for variant, topics in (("", [{"TopicName": TOPIC, "Partitions": [0]}]), (".all", None)):
        yield request(f"DescribeShareGroupOffsets{variant}", 0, (0, IDLE), Groups=[{"GroupId": IDLE, "Topics": topics}])
    yield MOVE_IDLE
    yield to_group("DeleteShareGroupOffsets", 0, IDLE, Topics=[{"TopicName": TOPIC}])


def _transactions() -> Iterator[Request]:
    # No such producer exists, so the permitted requests change nothing.
    producer: Message = {"TransactionalId": OTHER, "ProducerId": 1 << 40, "ProducerEpoch": 0}
    builder = DefaultRecordBatchBuilder(2, 0, True, producer["ProducerId"], 0, 0, wire.MIB)
    builder.append(0, None, None, b"value", [])
    yield request("FindCoordinator.transaction", 3, Key=TRANSACTION, KeyType=1)
    yield init_transactional(OTHER)
    yield add_partition(OTHER, producer)
    yield produce("Produce.transactional", bytes(builder.build()), TransactionalId=OTHER)
    yield request("AddOffsetsToTxn", 3, (1, OTHER), GroupId=OFFSETS, **producer)
    yield to_group("TxnOffsetCommit", 3, OFFSETS, Topics=PARTITION, **producer)
    yield request("EndTxn", 3, (1, OTHER), **producer)
    yield request("DescribeTransactions", 0, (1, TRANSACTION), TransactionalIds=[TRANSACTION])
    yield request("ListTransactions", 1, (1, TRANSACTION))


def _cluster() -> Iterator[Request]:
    yield request("ApiVersions", 2)
    yield request("DescribeCluster", 1, IncludeClusterAuthorizedOperations=True)
    yield request("DescribeLogDirs", 4, Topics=None)
    yield request("DescribeQuorum", 0, Topics=[{"TopicName": "__cluster_metadata", "Partitions": [{}]}])
    yield request("ElectLeaders", 2, TopicPartitions=[{"Topic": TOPIC, "Partitions": [0]}])
    # An unclean election changes nothing while all partitions have leaders.
    yield request("ElectLeaders.all", 2, ElectionType=1, TopicPartitions=None)
    yield request("AlterPartitionReassignments", 0, Topics=PARTITION)
    yield request("ListPartitionReassignments", 0)
    acl = {"ResourceType": 2, "ResourceName": OTHER, "Host": "*", "Operation": 3, "PermissionType": 3}
    yield request("DescribeAcls", 3, **acls_of(f"User:{OTHER}"))
    yield request("CreateAcls", 3, Creations=[acl | {"Principal": f"User:{OTHER}"}])
    yield request("DeleteAcls", 3, Filters=[acls_of(f"User:{OTHER}")])
    # Kafka never responds to a denied request for all users.
    yield request("DescribeUserScramCredentials", 0, Users=[{"Name": OTHER}])
    yield request("AlterUserScramCredentials", 0, Deletions=[{"Name": OTHER, "Mechanism": 1}])
    yield request("DescribeClientQuotas", 1)
    yield alter_quota(OTHER, "producer_byte_rate", None)
