//! Encodes a Fetch response around the stored batches. The generated encoder would copy each batch twice.

use crate::call::Call;
use crate::connection_error::ConnectionError;
use crate::errors::Error;
use crate::ids::{self, Endpoint};
use crate::output::{Output, put_varint};
use bytes::{Buf, BufMut, Bytes};
use flotilla_broker::fetch::FetchedPartition;
use flotilla_types::Offset;
use flotilla_types::record::kafka;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::{NodeEndpoint, PartitionData};
use std::collections::BTreeMap;

/// The base offset, length and leader epoch that precede a stored batch.
const PREFIX_BYTES: usize = 16;

/// `results` has one entry for each partition of `topics`.
pub(super) fn encode(
    call: &mut Call<'_>,
    session_id: i32,
    topics: &[FetchTopic],
    results: Vec<Result<FetchedPartition, Error>>,
) -> Result<Output, ConnectionError> {
    let mut encoder = Encoder { output: Output::default(), version: call.version, leaders: BTreeMap::new() };
    encoder.output.tail.put_i32(call.throttle_ms());
    if call.version >= 7 {
        encoder.output.tail.put_i16(0); // error_code
        encoder.output.tail.put_i32(session_id);
    }
    let mut results = results.into_iter();
    encoder.length(topics.len());
    for topic in topics {
        encoder.topic(topic);
        for (partition, result) in topic.partitions.iter().zip(&mut results) {
            match result {
                Ok(fetched) => encoder.partition(fetched),
                Err(error) => encoder.failed_partition(call, partition.partition, error)?,
            }
        }
        encoder.no_tags();
    }
    encoder.finish()
}

struct Encoder {
    output: Output,
    version: i16,
    /// The nodes that errors redirect to.
    leaders: BTreeMap<BrokerId, Endpoint>,
}

impl Encoder {
    fn topic(&mut self, topic: &FetchTopic) {
        let name = topic.topic.as_bytes();
        match self.version {
            ..=11 => self.output.tail.put_i16(name.len() as i16),
            12 => self.length(name.len()),
            _ => {}
        }
        self.output.tail.put_slice(if self.version >= 13 {
            topic.topic_id.as_bytes().as_slice()
        } else {
            name
        });
        self.length(topic.partitions.len());
    }

    fn partition(&mut self, fetched: FetchedPartition) {
        let fields = &mut self.output.tail;
        fields.put_u32(fetched.partition.get());
        fields.put_i16(0); // error_code
        // A follower that redirects to the leader reports no offsets.
        let known = |offset: Offset| if fetched.error.is_some() { -1 } else { offset.get() as i64 };
        fields.put_i64(known(fetched.high_watermark));
        fields.put_i64(known(fetched.last_stable.min(fetched.high_watermark)));
        if self.version >= 5 {
            fields.put_i64(known(fetched.log_start));
        }
        // No aborted_transactions, because the broker has already applied the isolation level.
        self.length(0);
        if self.version >= 11 {
            let preferred = fetched.preferred_replica.map(|replica| ids::broker_id(replica.node));
            self.output.tail.put_i32(preferred.map_or(-1, |node| node.0));
        }
        self.length(fetched.batches.iter().map(|batch| PREFIX_BYTES + batch.body.len()).sum());
        for batch in fetched.batches {
            let prefix: [u8; PREFIX_BYTES] =
                kafka::prefix(batch.base_offset, ids::epoch(batch.term), batch.body.len());
            self.output.tail.put_slice(&prefix);
            self.output.push(batch.body);
        }
        self.no_tags();
    }

    fn failed_partition(
        &mut self,
        call: &mut Call<'_>,
        index: i32,
        error: Error,
    ) -> Result<(), ConnectionError> {
        // Some clients cannot parse null records.
        let mut partition = PartitionData::default()
            .with_partition_index(index)
            .with_high_watermark(-1)
            .with_records(Some(Bytes::new()));
        if self.version >= 16
            && let Some((leader, epoch)) =
                Endpoint::redirect(&call.service.broker.routes(), &error, call.listener)
        {
            partition.current_leader.leader_id = leader.id;
            partition.current_leader.leader_epoch = epoch;
            self.leaders.insert(leader.id, leader);
        }
        partition.error_code = call.report(error.downgrade_if(self.version < 6));
        self.output.append(Output::encoded(&partition, self.version)?);
        Ok(())
    }

    fn finish(mut self) -> Result<Output, ConnectionError> {
        if self.leaders.is_empty() {
            self.no_tags();
            return Ok(self.output);
        }
        let mut endpoints = Output::default();
        put_varint(&mut endpoints.tail, self.leaders.len() + 1);
        for node in self.leaders.into_values() {
            let endpoint = NodeEndpoint::default()
                .with_node_id(node.id)
                .with_host(node.host)
                .with_port(node.port)
                .with_rack(node.rack);
            endpoints.append(Output::encoded(&endpoint, self.version)?);
        }
        // One tagged field: node_endpoints, with tag 0.
        self.output.tail.put_slice(&[1, 0]);
        put_varint(&mut self.output.tail, endpoints.remaining());
        self.output.append(endpoints);
        Ok(self.output)
    }

    fn length(&mut self, length: usize) {
        if self.version >= 12 {
            put_varint(&mut self.output.tail, length + 1);
        } else {
            self.output.tail.put_u32(length as u32);
        }
    }

    fn no_tags(&mut self) {
        if self.version >= 12 {
            self.output.tail.put_u8(0);
        }
    }
}
