//! Queue groups on a partition from which records were removed.

use super::*;
use crate::fetch::tests::gaps::{END, SHAPES, is_record_at, node, reader, shard, thinned};
use crate::queue::partition::read_queue;

#[tokio::test(start_paused = true)]
async fn a_group_delivers_the_remaining_records_and_its_start_passes_every_gap() {
    for (shape, remaining) in SHAPES {
        let node = node().await;
        let queues = Arc::new(QueueManager {
            core: node.broker.core.clone(),
            log: Arc::new(LogReader::new(Arc::new(reader(&node, thinned(remaining, 1), END)))),
            writer: node.broker.queues.writer.clone(),
            admin: node.broker.queues.admin.clone(),
            groups: node.broker.groups.clone(),
            transactions: node.broker.transactions.clone(),
            local: Local::default(),
        });
        let start = || read_queue(&shard(&node), &group(), |queue| queue.start().get());
        let request = || Pull { max_wait: Duration::ZERO, ..pull(100) };

        let deliveries = until("a response", async || queues.pull(&context(), request()).await.ok()).await;
        assert_eq!(offsets(&deliveries), remaining, "{shape}");
        for delivery in &deliveries {
            let offset = delivery.offset.get();
            assert_eq!(start(), Some(offset), "{shape}");
            assert!(is_record_at(&delivery.record, offset), "{shape}: {offset}");
            let ack = vec![says(delivery, Outcome::Acknowledge)];
            let failures = queues.settle(Some(&context()), &group(), ack).await.unwrap();
            assert!(matches!(failures[..], [None]), "{shape}: {failures:?}");
        }
        assert_eq!(start(), Some(END), "{shape}");
        assert!(queues.pull(&context(), request()).await.unwrap().is_empty(), "{shape}");
    }
}
