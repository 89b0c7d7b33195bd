//! DescribeLogDirs: the sizes of the partitions on this node.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::Code;
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("topic", Text), field("partitions", Array(&Fixed(4)))];

impl Handler for DescribeLogDirsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeLogDirsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let local = match call.service.broker.local_replicas(&call.context) {
            Ok(local) => local,
            Err(denied) => {
                // Before version 3, an empty list reports it.
                response.error_code = call.report(admin::cluster_error(&denied, Code::InvalidRequest));
                return call.respond(&response);
            }
        };
        let listed = self.topics.iter().flatten();
        let requested: HashSet<_> = listed
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.as_str(), *index)))
            .collect();
        let mut directory = DescribeLogDirsResult::default()
            .with_log_dir(call.service.options.data_dir.clone().into())
            .with_total_bytes(local.total_bytes as i64)
            .with_usable_bytes(local.free_bytes as i64);
        for (name, sizes) in &local.topics {
            let selected = sizes.iter().filter(|(index, _)| {
                self.topics.is_none() || requested.contains(&(name.as_str(), *index as i32))
            });
            let partitions = selected.map(|(index, bytes)| {
                DescribeLogDirsPartition::default()
                    .with_partition_index(*index as i32)
                    .with_partition_size(*bytes as i64)
            });
            let topic = DescribeLogDirsTopic::default()
                .with_name(ids::topic_name(name))
                .with_partitions(partitions.collect());
            directory.topics.extend((!topic.partitions.is_empty()).then_some(topic));
        }
        response.results.push(directory);
        call.respond(&response)
    }
}
