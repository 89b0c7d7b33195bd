//! A queue group at the limits of its state and of the node's memory.

use super::*;
use flotilla_machine::queue::DEAD_MAX;

#[tokio::test(start_paused = true)]
async fn a_worker_that_rejects_a_backlog_is_slowed_down_and_not_refused() {
    let node = node_with(&[]).await;
    for _ in 0..3 {
        node.produce(batch(&topic(), &vec!["a"; DEAD_MAX / 2], None)).await.unwrap();
    }
    let mut rejected = 0;
    while rejected < 3 * DEAD_MAX / 2 {
        let rejects: Vec<_> =
            take(&node.broker, 1000).await.iter().map(|one| says(one, Outcome::Reject)).collect();
        rejected += rejects.len();
        let results = node.broker.settle(&context(), &group(), rejects).await.unwrap();
        assert!(results.iter().all(Option::is_none), "after {rejected} records");
    }
}
