//! The view of open transactions, and the abort of one epoch.

use super::*;
use crate::forward::wire::encode_failure;
use crate::monitor::{NODE_TIMEOUT, NodeFailure};
use crate::testing::Script;
use flotilla_types::Failure;

#[tokio::test(start_paused = true)]
async fn an_abort_affects_only_its_epoch() {
    let cluster = Cluster::start(3, |_| ()).await;
    let (by, context) = (NodeId(1), context());
    let topic = CreateTopic { partition_count: 1, replication_factor: 3, ..create("orders") };
    cluster.broker(by).create_topic(&context, topic).await.unwrap();
    let abort = async |holder: &Holder| {
        let only = Some((holder.producer, holder.epoch));
        cluster.broker(NodeId(2)).abort_transaction(&context, holder.id.clone(), only).await
    };
    let first = hold(&cluster, by, "copier").await;
    assert_eq!(reason(abort(&first).await), Reason::InvalidTxnState);
    send(&cluster, request(&first, 0, 0, &["a"])).await.unwrap();
    let second = end(&cluster, by, &first, true).await.unwrap();
    send(&cluster, request(&second, 0, 0, &["b"])).await.unwrap();
    assert_eq!(reason(abort(&first).await), Reason::InvalidTxnState);

    abort(&second).await.unwrap();
    until_seen(&cluster, 0, 1, 2).await;
    assert_eq!(reason(send(&cluster, request(&second, 0, 1, &["c"])).await), Reason::TransactionAbortable);
    assert_eq!(reason(end(&cluster, by, &second, true).await), Reason::TransactionAbortable);
    let third = end(&cluster, by, &second, false).await.unwrap();
    send(&cluster, request(&third, 0, 0, &["d"])).await.unwrap();
    end(&cluster, by, &third, true).await.unwrap();
    until_seen(&cluster, 0, 2, 3).await;
}

#[tokio::test(start_paused = true)]
async fn the_views_report_blocked_records_and_missing_nodes() {
    let (cluster, context) = (start(1).await, context());
    let (viewer, other) = (NodeId(1), NodeId(3));
    let broker = Arc::clone(cluster.broker(viewer));
    for name in ["a", "b"] {
        send(&cluster, request(&hold(&cluster, viewer, name).await, 0, 0, &["x", "y"])).await.unwrap();
    }
    hold(&cluster, viewer, "idle").await;
    let open = broker.open_transactions(&context, None).await.unwrap();
    assert_eq!(open.transactions.into_keys().collect::<Vec<_>>(), [id("a"), id("b")]);
    assert_eq!(open.blocked.into_values().flat_map(BTreeMap::into_values).collect::<Vec<_>>(), [0..4, 2..4]);

    let unknown = Failure::new(Reason::InvalidArgument, "forwarded call cannot be read: unknown request");
    let reject = |name: &str| {
        let replies = vec![Some(Ok(encode_failure(&unknown)))];
        cluster.replace_script(Some(Script { from: viewer, name: name.to_owned(), replies, attempts: 0 }));
    };
    reject("TransactionReport");
    let open = broker.open_transactions(&context, None).await.unwrap();
    assert_eq!((open.is_partial, open.missing[&other]), (true, NodeFailure::NeedsUpgrade));
    reject("ReaderReport");
    let readers = broker.topic_readers(&context).await.unwrap();
    assert_eq!((readers.is_partial, readers.missing[&other]), (true, NodeFailure::NeedsUpgrade));

    cluster.replace_script(None);
    tokio::time::sleep(crate::forward::REJECTION_TTL).await;
    cluster.silence(other);
    let open = tokio::time::timeout(NODE_TIMEOUT * 2, broker.open_transactions(&context, None)).await;
    assert_eq!(open.unwrap().unwrap().missing[&other], NodeFailure::NoResponse);
}
