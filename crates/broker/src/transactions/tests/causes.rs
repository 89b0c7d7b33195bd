//! Each cause that ends a transaction has one reason, whichever request encounters it.

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Timeout,
    Operator,
    Takeover,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    /// A batch for a partition that has joined the transaction.
    Produce,
    AddPartition,
    AddOffsets,
    Commit,
    Abort,
}

/// The reason with which a call fails, or `None` if it succeeds.
async fn result_of(cluster: &Cluster, holder: &Holder, call: Call) -> Option<Reason> {
    let by = NodeId(2);
    match call {
        Call::Produce => {
            send(cluster, request(holder, 0, 1, &["b"])).await.err().map(|e| e.describe().reason)
        }
        Call::AddPartition => {
            send(cluster, request(holder, 1, 0, &["b"])).await.err().map(|e| e.describe().reason)
        }
        Call::AddOffsets => {
            let offset = offset_commit("orders", 0, 0);
            let offsets = vec![offset];
            let offsets =
                CommitOffsets { group: group(), member: None, number: 0, transaction: None, offsets };
            let add = TransactionOffsets { holder: holder.clone(), offsets };
            cluster.broker(by).add_offsets(&context(), add).await.err().map(|e| e.describe().reason)
        }
        Call::Commit | Call::Abort => {
            end(cluster, by, holder, call == Call::Commit).await.err().map(|e| e.describe().reason)
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_call_reports_why_its_transaction_ended() {
    let cluster = start(2).await;
    let broker = cluster.broker(NodeId(1));
    let causes = [
        (Cause::Timeout, Reason::TransactionTimedOut),
        (Cause::Operator, Reason::TransactionAbortable),
        (Cause::Takeover, Reason::ProducerFenced),
    ];
    for (end_offset, (cause, expected)) in (1..).zip(causes) {
        let name = format!("copier-{end_offset}");
        // Shorter than the time for which the partition's leader caches the coordinator's confirmation.
        let timeout = (cause == Cause::Timeout).then_some(Duration::from_secs(5));
        let initialize = InitProducer { timeout, ..init(&name) };
        let (producer, epoch) = broker.init_transactional(&context(), initialize).await.unwrap();
        let holder = Holder { id: id(&name), producer, epoch };
        send(&cluster, request(&holder, 0, 0, &["a"])).await.unwrap();
        match cause {
            Cause::Timeout => {}
            Cause::Operator => drop(broker.abort_transaction(&context(), id(&name), None).await.unwrap()),
            Cause::Takeover => drop(hold(&cluster, NodeId(3), &name).await),
        }
        until_seen(&cluster, 0, 0, end_offset).await;
        for call in [Call::Produce, Call::AddPartition, Call::AddOffsets, Call::Commit, Call::Abort] {
            // An abort is the remedy for `TRANSACTION_ABORTABLE`, so it must succeed.
            let is_remedy = (cause, call) == (Cause::Operator, Call::Abort);
            let found = result_of(&cluster, &holder, call).await;
            assert_eq!(found, (!is_remedy).then_some(expected), "{cause:?}, {call:?}");
        }
    }
}
