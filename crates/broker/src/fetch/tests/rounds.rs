//! Batches that share a log entry are read like any others.

use super::gaps::{shard, topic};
use crate::fetch::kafka::tests::{flush, start};
use crate::testing::batch;
use flotilla_store::Store;
use flotilla_types::{FeatureLevel, Offset, ProducerEpoch, ProducerId, ProducerStamp, Sequence};
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn every_batch_of_a_shared_entry_is_read_from_memory_and_from_disk() {
    let node = start().await;
    node.await_level(FeatureLevel::LATEST).await;
    let (mut pending, mut expected) = (Vec::new(), Vec::new());
    for number in 0..20 {
        let stamp =
            ProducerStamp { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: Sequence(number) };
        let request = || batch(&topic(), &[&"x".repeat(number as usize + 1)], Some(stamp));
        expected.push((Offset(number), request().body));
        // Every third batch is sent twice, so an entry has bodies without index rows.
        for _ in 0..if number % 3 == 0 { 2 } else { 1 } {
            pending.push((number, node.begin(request()).await));
        }
    }
    for (number, pending) in pending {
        assert_eq!(pending.await.unwrap().base_offset, Offset(number));
    }
    for source in ["memory", "disk"] {
        for from in 0..expected.len() {
            let fetched = node.fetch(&topic(), from as u64, Duration::ZERO).await;
            let read: Vec<_> =
                fetched.batches.into_iter().map(|batch| (batch.base_offset, batch.body)).collect();
            assert_eq!(read, expected[from..], "from {from} in {source}");
        }
        flush(&node).await;
    }
    let rows = node.store.index_range(shard(&node).id(), Offset(0), 20).unwrap();
    assert!(rows.iter().any(|row| row.position > 3), "entries were shared: {rows:?}");
}
