//! The queue group `workers` on the topic `jobs`.

use super::site::Site;
use crate::node::tests::access;
use flotilla_broker::queue::{
    Delivery, LetterPage, ListLetters, Outcome, Policy, Pull, Settlement, Side, UpdateQueue,
};
use flotilla_broker::testing::record;
use flotilla_types::{GroupId, TopicName};
use std::time::Duration;

pub(super) fn group() -> GroupId {
    GroupId::new("workers").unwrap()
}

pub(super) fn topic() -> TopicName {
    TopicName::new("jobs").unwrap()
}

/// Its leases outlast a test.
pub(super) fn policy() -> Policy {
    Policy { lease_ms: 3_600_000, ..Policy::default() }
}

pub(super) async fn create(site: &Site, policy: Policy) {
    access::topic(site.broker(), "jobs").await;
    configure(site, group(), policy).await;
}

pub(super) async fn configure(site: &Site, group: GroupId, policy: Policy) {
    let update = UpdateQueue { group, topics: vec![topic()], policy, changes: Vec::new() };
    site.broker().update_queue_group(&site.context(), update).await.unwrap();
}

pub(super) async fn produce(site: &Site, count: usize) {
    site.append("jobs", &vec![record(b"payload", None); count], None).await;
}

pub(super) async fn take(site: &Site, count: usize) -> Vec<Delivery> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let (max_records, max_wait) = ((count - taken.len()).min(100) as u32, Duration::from_secs(1));
        let pull =
            Pull { group: group(), topic: topic(), max_records, max_wait, lease: None, side: Side::Stable };
        taken.extend(site.broker().pull(&site.context(), pull).await.unwrap());
    }
    taken
}

pub(super) async fn settle(
    site: &Site,
    deliveries: Vec<Delivery>,
    outcome: Outcome,
    delay: Option<Duration>,
    reason: &str,
) {
    let settlement = |delivery: Delivery| Settlement {
        id: delivery.id,
        outcome,
        delay,
        reason: reason.to_owned(),
        unprocessed: false,
    };
    let settlements = deliveries.into_iter().map(settlement).collect();
    let failures = site.broker().settle(&site.context(), &group(), settlements).await.unwrap();
    assert!(failures.iter().all(Option::is_none), "{failures:?}");
}

/// Rejects the next records, and waits until their dead letters are stored.
pub(super) async fn reject(site: &Site, count: usize, reason: &str) {
    settle(site, take(site, count).await, Outcome::Reject, None, reason).await;
    loop {
        let stats = site.broker().queue_stats(&site.context(), &group(), Some(&topic())).await.unwrap();
        if stats[0].summary.as_ref().unwrap().depth.archiving == 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(super) async fn letters(site: &Site) -> LetterPage {
    site.broker()
        .list_dead_letters(&site.context(), &group(), &topic(), ListLetters::default())
        .await
        .unwrap()
}
