//! Selects the partition with which a fetch starts.
//!
//! Only the first partition with records may exceed the size limits, and the first ones may fill the response. A fetch
//! therefore starts at the position that has been passed over for the longest time, and otherwise follows the request's order.

use flotilla_types::{Offset, ShardId};
use std::collections::HashMap;

/// The positions of readers that have gone stay until there are this many. Then the older half is removed.
const POSITIONS_MAX: u64 = 65_536;

pub(super) type Position = (ShardId, Offset);

#[derive(Debug, Default)]
pub(super) struct Turns {
    passed_over: HashMap<Position, u64>,
    next: u64,
}

impl Turns {
    /// The index of the position to start with. Its turn ends, whether or not it can be read.
    pub fn take_first(&mut self, positions: impl Iterator<Item = (usize, Position)>) -> usize {
        let waiting = positions
            .filter_map(|(index, position)| Some((*self.passed_over.get(&position)?, index, position)));
        let Some((_, index, position)) = waiting.min() else { return 0 };
        self.passed_over.remove(&position);
        index
    }

    pub fn record(&mut self, position: Position, is_passed_over: bool) {
        if !is_passed_over {
            self.passed_over.remove(&position);
            return;
        }
        if self.passed_over.len() as u64 >= POSITIONS_MAX {
            self.passed_over.retain(|_, number| self.next - *number < POSITIONS_MAX / 2);
        }
        self.passed_over.entry(position).or_insert_with(|| {
            self.next += 1;
            self.next
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Node, batch, config, context, fetch_request};
    use flotilla_types::PartitionId;

    #[tokio::test(start_paused = true)]
    async fn batches_above_the_partition_limit_are_read_beside_busy_partitions() {
        let node = Node::start(config()).await;
        let topic = node.topic("orders", 8, Default::default()).await;
        for partition in (0..80).map(|number| PartitionId(number % 8)) {
            let value = "x".repeat(if partition.get() == 5 { 2000 } else { 600 });
            node.produce(crate::produce::Request { partition, ..batch(&topic, &[&value], None) })
                .await
                .unwrap();
        }
        for is_kafka in [false, true] {
            let mut request =
                fetch_request(&(0..8).map(|partition| (&topic, partition, 0)).collect::<Vec<_>>());
            request.partitions.iter_mut().for_each(|of| of.max_bytes = 1000);
            for _ in 0..10 {
                let results = match is_kafka {
                    true => node.broker.fetch_kafka(&context(), request.clone()).await,
                    false => node.broker.fetch(&context(), request.clone()).await.unwrap().partitions,
                };
                request
                    .partitions
                    .iter_mut()
                    .zip(results)
                    .for_each(|(of, result)| of.offset = result.next_offset);
            }
            assert_eq!(
                request.partitions.iter().map(|of| of.offset.get()).collect::<Vec<_>>(),
                [10, 10, 10, 10, 10, 5, 10, 10]
            );
        }
    }
}
