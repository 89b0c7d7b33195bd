//! Cancellation by key, filter and offset.

use super::backlogs::{append_all, by_key, node_after, summary};
use super::filters::keyed;
use super::leaders::{leader_now, start};
use super::*;
use flotilla_filter::Filter;
use flotilla_types::random::Seeded;
use flotilla_types::{FeatureLevel, LevelRange, Random};
use std::collections::BTreeSet;

fn request(target: JobSelector) -> JobSelection {
    JobSelection {
        group: group(),
        topic: topic(),
        target,
        validate_only: false,
        revoke_leases: false,
        page_token: String::new(),
    }
}

fn key(key: &str) -> JobSelection {
    request(JobSelector::Key(key.into()))
}

fn at(offsets: &[u64]) -> JobSelection {
    request(JobSelector::Offsets(offsets.iter().map(|offset| (PartitionId(0), Offset(*offset))).collect()))
}

async fn cancel(broker: &Broker, mut request: JobSelection) -> Result<Cancelled, Error> {
    let mut total = Cancelled::default();
    loop {
        let page = broker.cancel_records(&context(), &request).await?;
        total.add(page.counts);
        if page.next_page_token.is_empty() {
            return Ok(total);
        }
        request.page_token = page.next_page_token;
    }
}

#[tokio::test(start_paused = true)]
async fn each_selection_cancels_waiting_and_delayed_records_but_not_leased_ones() {
    let filter = request(JobSelector::Filter(Filter::parse(r#"key == "a""#).unwrap()));
    for request in [key("a"), filter, at(&[0, 1, 2, 4, 99])] {
        let node = node_after(Policy::default(), &[]).await;
        append(&node, &["a", "a", "a", "b", "a"].map(keyed)).await;
        let held = take(&node.broker, 3).await;
        assert_eq!(settle(&node.broker, says(&held[0], Outcome::Acknowledge)).await, None);
        assert_eq!(settle(&node.broker, says(&held[1], Outcome::Retry)).await, None);
        let expected = Cancelled { cancelled: 2, leased: 1, ..Cancelled::default() };
        assert_eq!(
            cancel(&node.broker, JobSelection { validate_only: true, ..request.clone() }).await,
            Ok(expected)
        );
        assert_eq!(cancel(&node.broker, request.clone()).await, Ok(expected));
        assert_eq!(settle(&node.broker, says(&held[2], Outcome::Acknowledge)).await, None);
        assert_eq!(cancel(&node.broker, request).await, Ok(Cancelled::default()));
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(take_now(&node.broker).await, [3]);
        assert_eq!(summary(&node.broker).await.dead_letters, 0);
        let other = Pull { group: GroupId::new("other").unwrap(), ..pull(10) };
        assert_eq!(node.broker.pull(&context(), other).await.unwrap().len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_record_unblocks_its_key() {
    let node = node_after(by_key(), &[]).await;
    append(&node, &["a", "a"].map(keyed)).await;
    let retry = Settlement {
        delay: Some(Duration::from_secs(3_600)),
        ..says(&take(&node.broker, 2).await[0], Outcome::Retry)
    };
    assert_eq!(settle(&node.broker, retry).await, None);
    assert_eq!(cancel(&node.broker, at(&[0])).await.unwrap().cancelled, 1);
    assert_eq!(take_now(&node.broker).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_takes_several_pages_and_later_records_are_kept() {
    let node = node_after(Policy::default(), &[]).await;
    let mut large = keyed("a");
    record::add_bytes(&mut large, record::field::VALUE, &vec![7; 100_000]);
    for _ in 0..40 {
        append_all(&node, &vec![large.clone(); 3]).await;
    }
    let first = node.broker.cancel_records(&context(), &key("a")).await.unwrap();
    assert_ne!(first.next_page_token, "");
    append(&node, &[keyed("a")]).await;
    let rest =
        cancel(&node.broker, JobSelection { page_token: first.next_page_token, ..key("a") }).await.unwrap();
    assert_eq!(first.counts.cancelled + rest.cancelled, 120);
    assert_eq!(offsets(&take(&node.broker, 10).await), [120]);
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_are_refused() {
    let node = node_after(Policy::default(), &[]).await;
    let other = node.topic("other", 1, TopicSettings::default()).await;
    for (request, expected) in [
        (at(&[]), "1 to 10000"),
        (request(JobSelector::Offsets(vec![(PartitionId(1), Offset(0))])), "0 to 0"),
        (JobSelection { page_token: "x".to_owned(), ..key("a") }, "page_token"),
        (JobSelection { topic: other, ..key("a") }, "does not exist in topic other"),
        (JobSelection { group: GroupId::new("missing").unwrap(), ..key("a") }, "missing"),
    ] {
        let message = cancel(&node.broker, request).await.unwrap_err().describe().message;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_record_is_delivered_after_its_cancellation_while_leaders_restart() {
    const COUNT: u64 = 120;
    let mut cluster = start(&["job"; COUNT as usize]).await;
    until("the feature level", async || {
        cluster.brokers().all(|broker| broker.core.has_level(FeatureLevel::LATEST))
    })
    .await;
    configure(cluster.brokers().next().unwrap(), Policy { max_deliveries: 1_000, ..Policy::default() }).await;
    let (random, mut cancelled, mut delivered) = (Seeded::new(7), BTreeSet::new(), BTreeSet::new());
    for round in 0.. {
        let broker = Arc::clone(cluster.brokers().nth(round % 3).unwrap());
        if round % 20 == 10
            && round < 120
            && let Some(leader) = leader_now(&cluster)
        {
            cluster.restart(leader, LevelRange::SUPPORTED).await;
            continue;
        }
        // The target is usually among the records that the worker is about to receive.
        let start = summary(&broker).await.start.get();
        let target = start + random.bits() % 4;
        let (caller, poll) = (context(), Pull { max_wait: Duration::from_secs(1), ..pull(2) });
        let (counts, taken) = tokio::join!(cancel(&broker, at(&[target])), broker.pull(&caller, poll));
        cancelled.extend(counts.is_ok_and(|counts| counts.cancelled == 1).then_some(target));
        for delivery in taken.unwrap_or_default() {
            assert!(!cancelled.contains(&delivery.offset.get()), "{}", delivery.offset);
            delivered.insert(delivery.offset.get());
            let outcome = if random.bits().is_multiple_of(2) { Outcome::Acknowledge } else { Outcome::Retry };
            let settlement = Settlement { delay: Some(Duration::ZERO), ..says(&delivery, outcome) };
            _ = broker.settle(&caller, &group(), vec![settlement]).await;
        }
        if start == COUNT {
            break;
        }
    }
    assert!(cancelled.len() > 10 && delivered.len() > 10, "{cancelled:?} {delivered:?}");
}
