//! How a recovery ends the transactions that it affects, and that their ids can be used again.

use super::fixture::{Fixture, offsets, replicate, sources_of};
use crate::groups::{CommitOffsets, Holder};
use crate::recovery::EndedTransaction;
use crate::testing::context;
use crate::transactions::TransactionOffsets;
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, Reason};
use std::time::Duration;

/// `outcome` is whether it is committed, or `None` if that is uncertain.
pub(super) fn ended(holder: &Holder, outcome: Option<bool>, participants: &[&str]) -> EndedTransaction {
    EndedTransaction {
        id: holder.id.clone(),
        producer: holder.producer,
        epoch: holder.epoch,
        commit: outcome == Some(true),
        is_uncertain: outcome.is_none(),
        participants: participants.iter().copied().map(str::to_owned).collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_no_survivor_has_recorded_is_aborted_as_uncertain() {
    let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.commit_offset("billing", 0).await;
    let holder = fixture.begin(&["orders"], "t").await;
    let add = TransactionOffsets { holder: holder.clone(), offsets: offsets("billing", 1) };
    assert_eq!(fixture.broker().add_offsets(&context(), add).await.unwrap(), []);
    replicate().await;
    fixture.cluster.silence(NodeId(3));
    fixture.commit(&holder).await;
    fixture.lose(&[1, 2]).await;
    let last_stable = || fixture.broker().core.shard(orders).unwrap().progress().last_stable.get();
    assert_eq!(last_stable(), 1);

    let plan = fixture.recover(&[1, 2]).await;
    assert_eq!(plan.transactions, [ended(&holder, None, &["group billing", "orders/0"])]);
    let new = fixture.produce("orders", "b").await.base_offset;
    fixture.assert_records("orders", "ab").await;
    assert_eq!(last_stable(), new.get() + 1);
    assert_eq!(fixture.committed_offset("billing").await, Some(0));

    let stale = fixture.broker().end_transaction(&context(), holder.clone(), true).await;
    assert_eq!(stale.unwrap_err().describe().reason, Reason::ProducerStateExpired);
    let next = fixture.begin(&["orders"], "u").await;
    assert!(next.producer > holder.producer, "{next:?} after {holder:?}");
    fixture.commit(&next).await;
    fixture.assert_records("orders", "abu").await;
}

#[tokio::test(start_paused = true)]
async fn an_available_coordinator_keeps_its_decision_and_aborts_an_ongoing_transaction() {
    for (is_committed, records) in [(false, "ab"), (true, "atb")] {
        let (mut fixture, _) = Fixture::with_orders(3, &[2, 3]).await;
        let holder = fixture.begin(&["orders"], "t").await;
        replicate().await;
        fixture.lose(&[3]).await;
        if is_committed {
            // The partition has no majority for the marker.
            fixture.commit(&holder).await;
        }

        let plan = fixture.recover(&[3]).await;
        assert_eq!(sources_of(&plan), ["orders/0 from 2"]);
        assert_eq!(plan.transactions, [ended(&holder, Some(is_committed), &["orders/0"])]);
        fixture.produce("orders", "b").await;
        fixture.assert_records("orders", records).await;
        let again = fixture.broker().end_transaction(&context(), holder.clone(), true).await;
        let reason = again.err().map(|error| error.describe().reason);
        assert_eq!(reason, (!is_committed).then_some(Reason::TransactionAbortable));

        let next = fixture.begin(&["orders"], "u").await;
        assert_eq!(next.producer, holder.producer);
        fixture.commit(&next).await;
        fixture.assert_records("orders", &format!("{records}u")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn writes_that_arrive_after_the_recovery_are_aborted() {
    for reuses_id in [false, true] {
        let (mut fixture, orders) = Fixture::with_orders(3, &[1, 2, 3]).await;
        fixture.commit_offset("billing", 0).await;
        let holder = fixture.begin(&[], "t").await;
        replicate().await;
        fixture.lose(&[1, 2]).await;
        assert_eq!(fixture.recover(&[1, 2]).await.transactions, []);
        if reuses_id {
            fixture.begin(&[], "u").await;
        }

        // Both writes had joined the transaction on the lost nodes.
        let broker = fixture.leader(orders).await;
        let (term, now) =
            (broker.core.shard(orders).unwrap().leadership().term, broker.core.clock.monotonic());
        let joins = &broker.transactions.local.joins;
        drop(joins.enter(orders, &holder, term, false, now));
        joins.confirm(orders, &holder, term, now);
        joins.leave(orders, holder.producer, || ());
        fixture.append(&holder, "orders", "t").await;
        let late = CommitOffsets { transaction: Some(holder), ..offsets("billing", 1) };
        assert_eq!(broker.groups.commit_offsets(&context(), late).await.unwrap(), []);

        fixture.produce("orders", "b").await;
        fixture.assert_records("orders", "ab").await;
        replicate().await;
        assert_eq!(fixture.committed_offset("billing").await, Some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_transaction_commits_in_a_recovered_cluster() {
    let (mut fixture, _) = Fixture::with_orders(3, &[1, 2, 3]).await;
    fixture.lose(&[1, 2]).await;
    fixture.recover(&[1, 2]).await;
    let holder = fixture.begin(&["orders"], "t").await;
    let add = TransactionOffsets { holder: holder.clone(), offsets: offsets("billing", 1) };
    assert_eq!(fixture.broker().add_offsets(&context(), add).await.unwrap(), []);
    tokio::time::sleep(Duration::from_secs(30)).await;
    fixture.commit(&holder).await;
    fixture.assert_records("orders", "at").await;
    replicate().await;
    assert_eq!(fixture.committed_offset("billing").await, Some(1));
}
