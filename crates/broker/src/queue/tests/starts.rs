//! A new queue starts at the oldest record, at the end or at a time, and no later change moves it.

use super::changes::world::{self, change, make, send};
use super::names::{cluster_with, drain};
use super::*;
use crate::ChangeResult;
use crate::admin::UpdateTopic;
use crate::produce::NewRecord;
use crate::testing::{administrator, create_on};
use flotilla_types::effect::{Confirm, Count, EffectKind};
use flotilla_types::{FeatureLevel, LevelRange, NodeId, TimestampMs};

const SECOND: Duration = Duration::from_secs(1);

/// Stores two records, and one more at the returned time.
async fn fill(broker: &Broker, name: &str) -> TimestampMs {
    send(broker, name, 2).await;
    tokio::time::sleep(SECOND).await;
    let time = broker.core.clock.wall();
    send(broker, name, 1).await;
    tokio::time::sleep(SECOND).await;
    time
}

async fn existing(broker: &Broker, line: &str, confirm: Confirm) -> Result<Option<Count>, Reason> {
    match broker.change(&administrator(), change(line), confirm).await.map(|changed| changed.result) {
        Ok(ChangeResult::Queue(queue)) => Ok(queue.existing_records),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.describe().reason),
    }
}

fn addresses(topic: &str, offsets: std::ops::Range<u64>) -> Vec<String> {
    offsets.map(|offset| format!("{topic}/0@{offset}")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_queue_receives_the_records_from_its_start_and_reports_their_number() {
    let cluster = cluster_with(3, &["orders", "refunds"], true).await;
    let broker = cluster.broker(NodeId(2));
    let time = fill(broker, "orders").await;
    let later = fill(broker, "refunds").await;
    let cases = [
        ("a", "oldest".to_owned(), "oldest".to_owned(), 0),
        ("b", time.to_string(), later.to_string(), 2),
        ("c", "end".to_owned(), "end".to_owned(), 3),
    ];
    for (name, start, added, first) in &cases {
        let count = Ok(Some(Count::Exact(3 - first)));
        for line in [
            format!("create-queue {name} topic=orders start={start}"),
            format!("update-queue {name} topic=orders topic=refunds start={added}"),
        ] {
            assert_eq!(existing(broker, &line, Confirm::DryRun).await, count, "{line}");
            assert_eq!(existing(broker, &line, Confirm::Nothing).await, count, "{line}");
        }
    }
    for name in ["orders", "refunds"] {
        send(broker, name, 1).await;
    }
    for (name, _, _, first) in cases {
        let again = format!("{name} topic=orders topic=refunds start=end");
        let created = existing(broker, &format!("create-queue {again}"), Confirm::Everything).await;
        assert_eq!(created, Err(Reason::AlreadyExists));
        assert_eq!(existing(broker, &format!("update-queue {again}"), Confirm::Everything).await, Ok(None));
        let expected = [addresses("orders", first..4), addresses("refunds", first..4)].concat();
        assert_eq!(drain(broker, name).await, expected, "{name}");
    }
    let future = format!("create-queue d topic=orders start={}", broker.core.clock.wall() + 60_000);
    for (line, expected) in [
        ("create-queue d topic=orders filter=key=='a'", Ok(Some(Count::UpTo(4)))),
        ("create-queue new start=end", Ok(Some(Count::Exact(0)))),
        (future.as_str(), Err(Reason::InvalidArgument)),
    ] {
        for confirm in [Confirm::DryRun, Confirm::Nothing] {
            assert_eq!(existing(broker, line, confirm).await, expected, "{line}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_a_worker_has_created_skips_to_its_start_once_that_is_confirmed() {
    for verb in ["create-queue", "update-queue"] {
        let (cluster, admin) = (cluster_with(1, &["orders"], true).await, administrator());
        let broker = cluster.broker(NodeId(1));
        let time = fill(broker, "orders").await;
        let _connected = broker.receive(&admin, open("a", Vec::new())).await.unwrap();
        let line = format!("{verb} workers topic=orders start={time}");
        assert_eq!(existing(broker, &line, Confirm::Nothing).await, Err(Reason::InvalidArgument));
        let effects = broker.change(&admin, change(&line), Confirm::DryRun).await.unwrap().effects;
        let listed: Vec<_> = effects.iter().map(|effect| (effect.kind, effect.count)).collect();
        assert_eq!(listed, [(EffectKind::Jobs, Some(Count::Exact(2)))]);
        assert_eq!(existing(broker, &line, Confirm::of(&effects)).await, Ok(Some(Count::UpTo(1))));
        assert_eq!(make(broker, "update-queue workers topic=orders start=end").await, []);
        assert_eq!(drain(broker, "workers").await, addresses("orders", 2..3), "{verb}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_start_holds_in_partitions_that_get_the_queue_later() {
    let (mut cluster, admin) = (cluster_with(3, &[], true).await, administrator());
    let (broker, away) = (Arc::clone(cluster.broker(NodeId(1))), NodeId(3));
    create_on(&broker, crate::testing::create("orders"), vec![away]).await;
    fill(&broker, "orders").await;
    cluster.kill(away);
    cluster.report_down(away);
    // The change is stored, although it fails for the partition without a leader.
    until("the queue", async || {
        existing(&broker, "create-queue mail topic=orders start=end", Confirm::Nothing).await
            == Err(Reason::AlreadyExists)
    })
    .await;
    tokio::time::sleep(SECOND).await;
    cluster.restart(away, LevelRange { min: FeatureLevel::OLDEST, max: FeatureLevel::LATEST }).await;
    let grow = UpdateTopic {
        name: topic(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 2,
        replication_factor: 0,
        validate_only: false,
    };
    until("a new partition", async || broker.update_topic(&admin, grow.clone()).await.ok()).await;
    for partition in [0, 1] {
        let record = NewRecord { partition: Some(PartitionId(partition)), ..NewRecord::default() };
        broker.send_records(&admin, &world::topic("orders"), &[record]).await.unwrap();
    }
    assert_eq!(drain(&broker, "mail").await, ["orders/0@3", "orders/1@0"]);
}
