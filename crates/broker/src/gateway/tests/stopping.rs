//! Requests that are still retried when their node stops.

use super::*;
use crate::groups::FetchOffsets;
use crate::queue::{Pull, Side};
use crate::transactions::InitProducer;
use flotilla_types::TransactionalId;
use futures::FutureExt;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn a_stopped_node_does_not_wait_for_new_leaders() {
    let (mut cluster, context, records) = (start(1).await, context(), [record(0, "value")]);
    let (_, broker) = leader_and_other(&cluster);
    let init =
        InitProducer { id: TransactionalId::new("t").unwrap(), timeout: None, claim: None, request: 0 };
    let offsets = FetchOffsets {
        group: GroupId::new("readers").unwrap(),
        partitions: Vec::new(),
        member_epoch: None,
        require_stable: false,
    };
    let max_wait = Duration::from_secs(20);
    let pull =
        Pull { group: group(), topic: orders(), max_records: 1, max_wait, side: Side::Stable, lease: None };
    send(&broker, &records).await.unwrap();
    broker.pull(&context, pull.clone()).await.unwrap();
    broker.init_transactional(&context, init.clone()).await.unwrap();

    broker.shutdown().await;
    for node in cluster.ids().into_iter().filter(|node| *node != broker.node()) {
        cluster.kill(node);
    }
    for (name, has_result) in [
        ("transaction", broker.init_transactional(&context, init).map(|result| result.is_ok()).boxed()),
        ("group", broker.fetch_offsets(&context, offsets).map(|result| result.is_ok()).boxed()),
        ("controller", broker.create_topic(&context, create("other")).map(|result| result.is_ok()).boxed()),
        ("send", send(&broker, &records).map(|result| result.is_ok()).boxed()),
        ("pull", broker.pull(&context, pull).map(|result| result.is_ok_and(|jobs| !jobs.is_empty())).boxed()),
    ] {
        assert_eq!(timeout(Duration::from_millis(500), has_result).await, Ok(false), "{name}");
    }
}
