//! The table of supported APIs. To add one, add a row, and a module with its `LAYOUT` and its [`Handler`].

mod alter_configs;
mod api_versions;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod fetch;
mod find_coordinator;
mod incremental_alter_configs;
mod init_producer_id;
mod list_offsets;
mod metadata;
mod offset_for_leader_epoch;
mod produce;

pub(crate) use api_versions::UnsupportedApiVersions;

use crate::call::Handler;
use crate::connection_error::ConnectionError;
use crate::guard::Field;
use bytes::Bytes;
use kafka_protocol::messages::{self, ApiKey};
use kafka_protocol::protocol::Decodable;
use std::ops::RangeInclusive;

macro_rules! api {
    ($key:ident, $versions:expr, $mode:ident, $request:ident, $module:ident) => {
        Api {
            key: ApiKey::$key,
            name: stringify!($key),
            versions: $versions,
            mode: Mode::$mode,
            layout: $module::LAYOUT,
            decode: decode::<messages::$request>,
        }
    };
}

pub(crate) static APIS: &[Api] = &[
    api!(Produce, 3..=11, Pipelined, ProduceRequest, produce),
    api!(Fetch, 4..=16, LongPoll, FetchRequest, fetch),
    api!(ListOffsets, 1..=7, Serial, ListOffsetsRequest, list_offsets),
    api!(Metadata, 0..=12, Serial, MetadataRequest, metadata),
    api!(FindCoordinator, 0..=4, Serial, FindCoordinatorRequest, find_coordinator),
    api!(ApiVersions, 0..=4, Serial, ApiVersionsRequest, api_versions),
    api!(InitProducerId, 0..=4, Serial, InitProducerIdRequest, init_producer_id),
    api!(OffsetForLeaderEpoch, 2..=4, Serial, OffsetForLeaderEpochRequest, offset_for_leader_epoch),
    api!(CreateTopics, 2..=7, Serial, CreateTopicsRequest, create_topics),
    api!(DeleteTopics, 1..=6, Serial, DeleteTopicsRequest, delete_topics),
    api!(DeleteRecords, 0..=2, Serial, DeleteRecordsRequest, delete_records),
    api!(DescribeConfigs, 1..=4, Serial, DescribeConfigsRequest, describe_configs),
    api!(AlterConfigs, 0..=2, Serial, AlterConfigsRequest, alter_configs),
    api!(CreatePartitions, 0..=3, Serial, CreatePartitionsRequest, create_partitions),
    api!(IncrementalAlterConfigs, 0..=1, Serial, IncrementalAlterConfigsRequest, incremental_alter_configs),
    api!(DescribeCluster, 0..=1, Serial, DescribeClusterRequest, describe_cluster),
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

pub(crate) type Decoded = Result<Box<dyn Handler>, ConnectionError>;

impl Api {
    /// Whether the version has compact lengths and tagged fields (KIP-482).
    pub fn is_flexible(&self, version: i16) -> bool {
        self.key.request_header_version(version) >= 2
    }
}

fn decode<R: Decodable + Handler + 'static>(body: &mut Bytes, version: i16) -> Decoded {
    let request = R::decode(body, version).map_err(|error| ConnectionError::Malformed(error.to_string()))?;
    Ok(Box::new(request))
}
