//! The table of supported APIs. To add one, add a row, and a module with its `LAYOUT` and its [`Handler`].
//!
//! The lowest versions are those of Kafka 4 (KIP-896). Like Kafka, a node advertises Produce from version 0 but rejects
//! versions below 3, because older librdkafka otherwise disables compression (KAFKA-18659).

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod sasl_authenticate;
mod sasl_handshake;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod sync_group;
mod txn_offset_commit;

pub(crate) use api_versions::{KAFKA_VERSION, UnsupportedApiVersions};

use crate::call::{DynHandler, Handler};
use crate::connection_error::ConnectionError;
use crate::guard::Field;
use bytes::Bytes;
use kafka_protocol::messages::{self, ApiKey};
use kafka_protocol::protocol::Decodable;
use std::ops::RangeInclusive;

macro_rules! api {
    ($key:ident, $versions:expr, $mode:ident, $request:ident, $module:ident) => {
        api!($key, $versions, $mode, $module with decode::<messages::$request>)
    };
    // For an API that has a version which `kafka-protocol` lacks.
    ($key:ident, $versions:expr, $mode:ident, $module:ident with $decode:expr) => {
        Api {
            key: ApiKey::$key,
            name: stringify!($key),
            versions: $versions,
            mode: Mode::$mode,
            layout: $module::LAYOUT,
            decode: $decode,
        }
    };
}

pub(crate) static APIS: &[Api] = &[
    api!(Produce, 3..=11, Pipelined, ProduceRequest, produce),
    api!(Fetch, 4..=16, LongPoll, FetchRequest, fetch),
    api!(ListOffsets, 1..=7, Serial, ListOffsetsRequest, list_offsets),
    api!(Metadata, 0..=12, Serial, MetadataRequest, metadata),
    api!(FindCoordinator, 0..=6, Serial, FindCoordinatorRequest, find_coordinator),
    api!(OffsetCommit, 2..=9, Serial, OffsetCommitRequest, offset_commit),
    api!(OffsetFetch, 1..=9, Serial, OffsetFetchRequest, offset_fetch),
    api!(JoinGroup, 0..=9, LongPoll, JoinGroupRequest, join_group),
    api!(Heartbeat, 0..=4, Serial, HeartbeatRequest, heartbeat),
    api!(LeaveGroup, 0..=5, Serial, LeaveGroupRequest, leave_group),
    api!(SyncGroup, 0..=5, LongPoll, SyncGroupRequest, sync_group),
    api!(ConsumerGroupHeartbeat, 0..=1, Serial, ConsumerGroupHeartbeatRequest, consumer_group_heartbeat),
    api!(ConsumerGroupDescribe, 0..=1, Serial, ConsumerGroupDescribeRequest, consumer_group_describe),
    api!(DescribeGroups, 0..=5, Serial, DescribeGroupsRequest, describe_groups),
    api!(ListGroups, 0..=5, Serial, ListGroupsRequest, list_groups),
    api!(DeleteGroups, 0..=2, Serial, DeleteGroupsRequest, delete_groups),
    api!(OffsetDelete, 0..=0, Serial, OffsetDeleteRequest, offset_delete),
    api!(ApiVersions, 0..=4, Serial, ApiVersionsRequest, api_versions),
    api!(SaslHandshake, 0..=1, Serial, SaslHandshakeRequest, sasl_handshake),
    api!(SaslAuthenticate, 0..=2, Serial, SaslAuthenticateRequest, sasl_authenticate),
    api!(InitProducerId, 0..=4, Serial, InitProducerIdRequest, init_producer_id),
    api!(OffsetForLeaderEpoch, 2..=4, Serial, OffsetForLeaderEpochRequest, offset_for_leader_epoch),
    api!(AddPartitionsToTxn, 0..=3, Serial, AddPartitionsToTxnRequest, add_partitions_to_txn),
    api!(AddOffsetsToTxn, 0..=3, Serial, AddOffsetsToTxnRequest, add_offsets_to_txn),
    api!(EndTxn, 0..=3, Serial, EndTxnRequest, end_txn),
    api!(TxnOffsetCommit, 0..=3, Serial, TxnOffsetCommitRequest, txn_offset_commit),
    api!(DescribeProducers, 0..=0, Serial, DescribeProducersRequest, describe_producers),
    api!(DescribeTransactions, 0..=0, Serial, DescribeTransactionsRequest, describe_transactions),
    api!(ListTransactions, 0..=1, Serial, ListTransactionsRequest, list_transactions),
    api!(CreateTopics, 2..=7, Serial, CreateTopicsRequest, create_topics),
    api!(DeleteTopics, 1..=6, Serial, DeleteTopicsRequest, delete_topics),
    api!(DeleteRecords, 0..=2, Serial, DeleteRecordsRequest, delete_records),
    api!(DescribeConfigs, 1..=4, Serial, DescribeConfigsRequest, describe_configs),
    api!(AlterConfigs, 0..=2, Serial, AlterConfigsRequest, alter_configs),
    api!(CreatePartitions, 0..=3, Serial, CreatePartitionsRequest, create_partitions),
    api!(IncrementalAlterConfigs, 0..=1, Serial, IncrementalAlterConfigsRequest, incremental_alter_configs),
    api!(DescribeCluster, 0..=1, Serial, DescribeClusterRequest, describe_cluster),
    api!(AlterClientQuotas, 0..=1, Serial, AlterClientQuotasRequest, alter_client_quotas),
    api!(
        AlterPartitionReassignments,
        0..=1,
        Serial,
        AlterPartitionReassignmentsRequest,
        alter_partition_reassignments
    ),
    api!(
        AlterUserScramCredentials,
        0..=0,
        Serial,
        AlterUserScramCredentialsRequest,
        alter_user_scram_credentials
    ),
    api!(CreateAcls, 1..=3, Serial, CreateAclsRequest, create_acls),
    api!(DeleteAcls, 1..=3, Serial, DeleteAclsRequest, delete_acls),
    api!(DescribeAcls, 1..=3, Serial, DescribeAclsRequest, describe_acls),
    api!(DescribeClientQuotas, 0..=1, Serial, DescribeClientQuotasRequest, describe_client_quotas),
    api!(DescribeLogDirs, 1..=4, Serial, DescribeLogDirsRequest, describe_log_dirs),
    api!(DescribeQuorum, 0..=2, Serial, DescribeQuorumRequest, describe_quorum),
    api!(
        DescribeUserScramCredentials,
        0..=0,
        Serial,
        DescribeUserScramCredentialsRequest,
        describe_user_scram_credentials
    ),
    api!(ElectLeaders, 0..=2, Serial, ElectLeadersRequest, elect_leaders),
    api!(
        ListPartitionReassignments,
        0..=0,
        Serial,
        ListPartitionReassignmentsRequest,
        list_partition_reassignments
    ),
    api!(ShareGroupHeartbeat, 1..=1, Serial, ShareGroupHeartbeatRequest, share_group_heartbeat),
    api!(ShareGroupDescribe, 1..=1, Serial, ShareGroupDescribeRequest, share_group_describe),
    api!(ShareFetch, 1..=2, LongPoll, share_fetch with share_fetch::decode),
    api!(ShareAcknowledge, 1..=2, Serial, share_acknowledge with share_acknowledge::decode),
    api!(DescribeShareGroupOffsets, 0..=1, Serial, describe_share_group_offsets with describe_share_group_offsets::decode),
    api!(AlterShareGroupOffsets, 0..=0, Serial, AlterShareGroupOffsetsRequest, alter_share_group_offsets),
    api!(DeleteShareGroupOffsets, 0..=0, Serial, DeleteShareGroupOffsetsRequest, delete_share_group_offsets),
];

/// A supported API.
pub(crate) struct Api {
    pub key: ApiKey,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    pub mode: Mode,
    pub layout: &'static [Field],
    pub decode: fn(&mut Bytes, i16) -> Decoded,
}

/// How a connection schedules the requests of an API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Starts when all earlier responses have been sent.
    Serial,
    /// Like `Serial`, but a long wait is not traced as slow.
    LongPoll,
    /// Starts while earlier requests are in flight. The broker charges quotas and records spans for each batch.
    Pipelined,
}

pub(crate) type Decoded = Result<Box<dyn DynHandler>, ConnectionError>;

impl Api {
    pub fn is_sasl(&self) -> bool {
        matches!(self.key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
    }

    /// Whether the version has compact lengths and tagged fields (KIP-482).
    pub fn is_flexible(&self, version: i16) -> bool {
        self.key.request_header_version(version) >= 2
    }
}

fn decode<R: Decodable + Handler>(body: &mut Bytes, version: i16) -> Decoded {
    let request = R::decode(body, version).map_err(|error| ConnectionError::Malformed(error.to_string()))?;
    Ok(Box::new(request))
}
