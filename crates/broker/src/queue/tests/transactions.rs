//! Settlements in transactions: commits, aborts and refusals on one node.

mod failures;
mod operations;

use super::backlogs::Step::{Keyed, Plain};
use super::backlogs::{add_partition_with, by_key, node_after, summary};
use super::*;
use crate::groups::{Holder, cause};
use crate::telemetry::metrics::OutcomeLabel;
use crate::transactions::{GroupSettlements, InitProducer};
use flotilla_types::{Action, ProducerStamp, Sequence, TransactionalId};
use tokio::time::sleep;

const NONE: [u64; 0] = [];
const TIMEOUT: Duration = Duration::from_secs(100);
/// Longer than the default lease and the grace period of a new leader.
const LEASE_OVER: Duration = Duration::from_secs(40);

pub(super) async fn init(broker: &Broker, name: &str) -> Holder {
    let id = TransactionalId::new(name).unwrap();
    let request = InitProducer { id: id.clone(), timeout: Some(TIMEOUT), claim: None, request: 0 };
    let (producer, epoch) =
        until("a coordinator", async || broker.init_transactional(&context(), request.clone()).await.ok())
            .await;
    Holder { id, producer, epoch }
}

fn acks(deliveries: &[Delivery]) -> Vec<Settlement> {
    deliveries.iter().map(|delivery| says(delivery, Outcome::Acknowledge)).collect()
}

pub(super) async fn add(
    broker: &Broker,
    holder: &Holder,
    settlements: Vec<Settlement>,
) -> Result<Vec<Option<Reason>>, Reason> {
    let result = broker.add_settlements(&context(), holder, &group(), settlements).await;
    let failures = result.map_err(|error| error.describe().reason)?;
    assert!(failures.iter().flatten().all(|failure| failure.action == Action::AbortTransaction));
    Ok(failures.into_iter().map(|failure| failure.map(|failure| failure.reason)).collect())
}

/// Acknowledges the next record in a transaction.
pub(super) async fn ack_next(broker: &Broker, holder: &Holder) -> Vec<Delivery> {
    let held = take(broker, 1).await;
    assert_eq!(add(broker, holder, acks(&held)).await, Ok(vec![None]));
    held
}

pub(super) async fn end(broker: &Broker, holder: &Holder, commit: bool) -> Result<Holder, Reason> {
    let result = broker.end_transaction(&context(), holder.clone(), commit).await;
    let (producer, epoch) = result.map_err(|error| error.describe().reason)?;
    Ok(Holder { producer, epoch, ..holder.clone() })
}

async fn until_resolved(broker: &Broker) -> QueueSummary {
    until("the marker", async || {
        Some(summary(broker).await)
            .filter(|found| found.pending_commit.is_none() && found.depth.acquired == 0)
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn output_and_acknowledgement_take_effect_together() {
    // The output goes to another topic, or to the partition of the input.
    for (output, inputs) in [("results", 0), ("orders", 1)] {
        let node = node_after(Policy::default(), &[Plain(1)]).await;
        node.topic("results", 1, TopicSettings::default()).await;
        let (broker, output) = (&node.broker, TopicName::new(output).unwrap());
        let mut holder = init(broker, "t").await;
        for commit in [false, true] {
            assert_eq!(offsets(&ack_next(broker, &holder).await), [0]);
            let stamp =
                ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(0) };
            let mut request = batch(&output, &["result"], Some(stamp));
            request.transactional_id = Some(holder.id.clone());
            (request.header.transactional, request.has_checksum) = (true, false);
            node.produce(request).await.unwrap();
            holder = end(broker, &holder, commit).await.unwrap();
            assert_eq!(until_resolved(broker).await.start > Offset(0), commit);
        }
        let read = async || {
            Some(node.fetch(&output, 0, Duration::ZERO).await)
                .filter(|fetched| fetched.next_offset == Offset(inputs + 2))
        };
        assert_eq!(until("the output", read).await.batches.len() as u64, inputs + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn every_outcome_is_reported_while_pending_and_applied_on_commit() {
    let node = node_after(Policy::default(), &[Plain(4)]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    let held = take(broker, 4).await;
    let outcomes = [Outcome::Acknowledge, Outcome::Release, Outcome::Retry, Outcome::Reject];
    let mut settlements: Vec<_> =
        held.iter().zip(outcomes).map(|(delivery, outcome)| says(delivery, outcome)).collect();
    // More retries than a record may be released.
    for _ in 0..25 {
        settlements.reverse();
        assert_eq!(add(broker, &holder, settlements.clone()).await, Ok(vec![None; 4]));
    }
    let described = broker.get_transaction(&context(), holder.id.clone()).await.unwrap();
    assert_eq!(described.settlements, [GroupSettlements { group: group(), accepted: 4, unconfirmed: 0 }]);
    assert_eq!(described.partitions, [(topic(), PartitionId(0))]);
    let stats = summary(broker).await;
    let (records, open) = stats.pending_commit.unwrap();
    assert_eq!((stats.depth.acquired, stats.depth.total(), records, &open.id), (4, 4, 4, &holder.id));
    let findings = broker.get_queue_group(&context(), &group()).await.unwrap().unwrap().findings(0);
    assert!(findings.iter().any(|finding| finding.cause == cause::OPEN_TRANSACTION), "{findings:?}");

    end(broker, &holder, true).await.unwrap();
    assert_eq!(until_letters(broker, 1).await[0].offset, Offset(3));
    for expected in [(1, 1), (2, 2)] {
        let next = take(broker, 1).await.remove(0);
        assert_eq!((next.offset.get(), next.delivery_count), expected);
    }
    let metrics = broker.metrics();
    for (outcome, count) in [("added", 4), ("committed", 4), ("aborted", 0), ("refused", 0)] {
        assert_eq!(
            metrics.queue_transaction_settlements.get_or_create(&OutcomeLabel { outcome }).get(),
            count
        );
    }
    for outcome in outcomes.map(Outcome::name) {
        assert_eq!(metrics.queue_settlements.get_or_create(&OutcomeLabel { outcome }).get(), 1);
    }
    assert_eq!(add(broker, &holder, settlements).await, Err(Reason::InvalidProducerEpoch));
}

#[tokio::test(start_paused = true)]
async fn a_refused_settlement_prevents_the_commit() {
    for (event, expected) in [
        ("redelivered", Reason::LeaseExpired),
        ("acknowledged", Reason::InvalidRecordState),
        ("rejected", Reason::InvalidRecordState),
        ("other transaction", Reason::InvalidRecordState),
        ("group deleted", Reason::LeaseExpired),
        ("topic deleted", Reason::UnknownTopicOrPartition),
    ] {
        let node = node_after(Policy::default(), &[Plain(1)]).await;
        let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
        let held = take(broker, 1).await;
        match event {
            "redelivered" => drop(take(broker, 1).await),
            "acknowledged" => assert_eq!(settle(broker, says(&held[0], Outcome::Acknowledge)).await, None),
            "rejected" => assert_eq!(settle(broker, says(&held[0], Outcome::Reject)).await, None),
            "other transaction" => {
                assert_eq!(add(broker, &init(broker, "u").await, acks(&held)).await, Ok(vec![None]));
            }
            "group deleted" => broker.delete_queue_group(&context(), &group(), true).await.unwrap(),
            _ => {
                broker.delete_topic(&context(), &topic(), None).await.unwrap();
            }
        }
        assert_eq!(add(broker, &holder, acks(&held)).await, Ok(vec![Some(expected)]), "{event}");
        assert_eq!(end(broker, &holder, true).await, Err(Reason::TransactionAbortable), "{event}");
        end(broker, &holder, false).await.unwrap();
        // This waits for the markers.
        assert!(init(broker, "t").await.epoch > holder.epoch, "{event}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_only_some_partitions_accept_is_undone_by_the_abort() {
    let node = node_after(Policy::default(), &[Plain(1)]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    add_partition_with(&node, Vec::new()).await;
    let held = [take(broker, 1).await, take(broker, 1).await].concat();
    assert_eq!(settle(broker, says(&held[1], Outcome::Acknowledge)).await, None);
    assert_eq!(add(broker, &holder, acks(&held)).await, Ok(vec![None, Some(Reason::InvalidRecordState)]));
    assert_eq!(add(broker, &holder, acks(&held[..1])).await, Ok(vec![None]));
    assert_eq!(end(broker, &holder, true).await, Err(Reason::TransactionAbortable));
    end(broker, &holder, false).await.unwrap();
    assert_eq!(take(broker, 2).await[0].partition, held[0].partition);
}

#[tokio::test(start_paused = true)]
async fn a_pending_record_outlasts_its_lease_and_stream_and_blocks_its_key() {
    for commit in [true, false] {
        let node = node_after(by_key(), &[Keyed(2)]).await;
        let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
        let stream = broker.receive(&context(), open("a", Vec::new())).await.unwrap();
        let event = stream.next(Room { records: 2, bytes: 1 << 20 }).await.unwrap();
        let Event::Records(held) = event else { panic!("expected records: {event:?}") };
        assert_eq!(add(broker, &holder, acks(&held)).await, Ok(vec![None]));
        drop(stream);
        drop(broker.receive(&context(), open("a", Vec::new())).await.unwrap());
        configure(broker, Policy { max_deliveries: 9, ..by_key() }).await;
        assert_eq!(settle(broker, says(&held[0], Outcome::Release)).await, Some(Reason::InvalidRecordState));
        assert_eq!(settle(broker, says(&held[0], Outcome::Extend)).await, None);
        sleep(LEASE_OVER).await;
        assert_eq!(take_now(broker).await, NONE);
        end(broker, &holder, commit).await.unwrap();
        assert_eq!(offsets(&take(broker, 2).await), [u64::from(commit)]);
        assert_eq!(broker.metrics().queue_leases_expired.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_abort_counts_an_attempt_until_the_record_is_dead_lettered() {
    let node = node_after(Policy { max_deliveries: 4, ..Policy::default() }, &[Plain(1)]).await;
    let broker = &node.broker;
    let causes = [
        Reason::InvalidProducerEpoch,
        Reason::TransactionTimedOut,
        Reason::ProducerFenced,
        Reason::TransactionAbortable,
    ];
    for (attempt, cause) in (1..).zip(causes) {
        let holder = init(broker, "t").await;
        let held = ack_next(broker, &holder).await;
        assert_eq!(held[0].delivery_count, attempt);
        match cause {
            Reason::InvalidProducerEpoch => _ = end(broker, &holder, false).await.unwrap(),
            Reason::TransactionTimedOut => sleep(TIMEOUT).await,
            Reason::ProducerFenced => _ = init(broker, "t").await,
            _ => _ = broker.abort_transaction(&context(), holder.id.clone(), None).await.unwrap(),
        }
        until_resolved(broker).await;
        assert_eq!(add(broker, &holder, acks(&held)).await, Err(cause));
        assert_eq!(settle(broker, says(&held[0], Outcome::Acknowledge)).await, Some(Reason::LeaseExpired));
    }
    let letter = until_letters(broker, 1).await.remove(0);
    assert_eq!((letter.attempts, letter.reason.as_str()), (4, "transaction aborted"));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_changes_nothing() {
    let node = node_after(Policy::default(), &[Plain(1)]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    let held = take(broker, 1).await;
    let foreign =
        broker.pull(&context(), Pull { group: GroupId::new("other").unwrap(), ..pull(1) }).await.unwrap();
    let retry = || says(&held[0], Outcome::Retry);
    for invalid in [
        vec![says(&held[0], Outcome::Extend)],
        vec![Settlement { id: bytes::Bytes::new(), ..retry() }],
        vec![Settlement { delay: Some(Duration::MAX), ..retry() }],
        vec![retry(); SETTLEMENTS_MAX],
        acks(&foreign),
    ] {
        assert_eq!(add(broker, &holder, [acks(&held), invalid].concat()).await, Err(Reason::InvalidArgument));
    }
    assert_eq!(add(broker, &holder, Vec::new()).await, Ok(Vec::new()));
    assert_eq!(summary(broker).await.pending_commit, None);
    assert_eq!(broker.get_transaction(&context(), holder.id).await.unwrap().started_at, None);
}
