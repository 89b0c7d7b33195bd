//! Records that failed for good: stored once, listed, sent again, purged.

use super::*;
use crate::forward::Component;
use crate::queue::manager::append_once::{AppendOnce, UniqueRecord};
use crate::schemas::{NewSchema, RegisterSchema};
use flotilla_machine::queue::{RETURNED_MAX, Settlement as Decision};
use flotilla_store::DiskUsage;
use flotilla_types::{Clock, SubjectName};

/// Has a worker reject all records that there are.
pub(super) async fn reject_all(node: &Node) {
    for delivery in take(&node.broker, 100).await {
        let reason = format!("bad {}", delivery.offset);
        let reject = Settlement { reason, ..says(&delivery, Outcome::Reject) };
        assert_eq!(settle(&node.broker, reject).await, None);
    }
}

pub(super) fn selection(filter: &str, offsets: &[Offset]) -> LetterSelection {
    LetterSelection { group: group(), topic: topic(), filter: filter.to_owned(), offsets: offsets.to_vec() }
}

/// Whether this is a record's value.
fn holds(record: &[u8], value: u8) -> bool {
    record.windows(3).any(|field| field == [0x22, 1, value])
}

/// What a run says at its end: matched, done, failed.
pub(super) async fn finish(run: Result<LetterRun, Error>) -> (u64, u64, u64) {
    let mut run = run.unwrap();
    let mut last = Progress::default();
    while let Some(progress) = run.next().await {
        last = progress.unwrap();
    }
    assert!(last.is_finished);
    (last.matched, last.done, last.failed)
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_listed_replayed_and_purged() {
    let node = node_with(&["a", "b", "c"]).await;
    assert_eq!(letters(&node.broker, "").await.unwrap(), LetterPage::default());
    reject_all(&node).await;
    let dead = until_letters(&node.broker, 3).await;
    let first = &dead[0];
    assert_eq!((&first.topic, first.partition, first.offset), (&topic(), PartitionId(0), Offset(0)));
    assert_eq!((first.known_cause(), first.reason.as_str()), (Some(Cause::Rejected), "bad 0"));
    assert_eq!((first.attempts, first.is_copy, first.stored_in.0.as_str()), (1, true, "orders.workers.dlq"));
    assert!(first.first_delivery.is_some() && holds(&first.record, b'a'));
    let found = letters(&node.broker, "cause=REJECTED reason~d,1").await;
    assert!(found.is_err(), "a comma ends a word");
    let found = letters(&node.broker, "cause=REJECTED,reason~1").await.unwrap();
    assert_eq!((found.letters, found.total), (vec![dead[1].clone()], 3));
    let page = ListLetters { page_size: 2, ..ListLetters::default() };
    let page = node.broker.list_dead_letters(&context(), &group(), &topic(), page).await.unwrap();
    assert_eq!((page.letters.len(), page.next), (2, Some(dead[2].stored_offset)));

    // Only counted, then back to the group, then to the end of the topic.
    let replay = async |selection, to, dry| {
        finish(node.broker.replay_dead_letters(&context(), selection, to, None, dry).await).await
    };
    assert_eq!(replay(selection("", &[]), ReplayTo::Group, true).await, (3, 0, 0));
    assert_eq!(take_now(&node.broker).await, [0_u64; 0]);
    assert_eq!(replay(selection("reason~1", &[]), ReplayTo::Group, false).await, (1, 1, 0));
    let again = take(&node.broker, 10).await;
    assert_eq!((offsets(&again), again[0].delivery_count), (vec![1], 1));
    let third = [dead[2].stored_offset];
    assert_eq!(replay(selection("", &third), ReplayTo::Topic, false).await, (1, 1, 0));
    let copy = take(&node.broker, 10).await;
    assert_eq!(offsets(&copy), [3]);
    assert!(holds(&copy[0].record, b'c'));

    let purge =
        async |dry| finish(node.broker.purge_dead_letters(&context(), selection("", &[]), dry).await).await;
    assert_eq!(purge(true).await, (1, 0, 0));
    assert_eq!(purge(false).await, (1, 1, 0));
    assert_eq!(purge(false).await, (0, 0, 0));
    assert_eq!(letters(&node.broker, "").await.unwrap().total, 0);
}

#[tokio::test(start_paused = true)]
async fn of_many_dead_letters_only_the_chosen_ones_are_purged() {
    let node = node_with(&["a", "b", "c", "d", "e", "f"]).await;
    reject_all(&node).await;
    until_letters(&node.broker, 6).await;
    let purge = async |offsets: &[u64]| {
        let offsets: Vec<Offset> = offsets.iter().copied().map(Offset).collect();
        finish(node.broker.purge_dead_letters(&context(), selection("", &offsets), false).await).await
    };
    assert_eq!(purge(&[2]).await, (1, 1, 0));
    assert_eq!(purge(&[4, 2, 1, 77]).await, (2, 2, 0), "one is gone, and one was never there");
    assert_eq!(purge(&[2, 4]).await, (0, 0, 0));
    let left: Vec<_> =
        until_letters(&node.broker, 3).await.iter().map(|letter| letter.stored_offset).collect();
    assert_eq!(left, [0, 3, 5].map(Offset));
}

#[tokio::test(start_paused = true)]
async fn a_record_whose_time_was_over_is_handed_out_after_its_replay() {
    let node = node_with(&[]).await;
    let mut over = Vec::new();
    record::add_number(&mut over, record::field::EXPIRE_AT_MS, node.clock.wall() - 1);
    append(&node, &[over]).await;
    assert_eq!(take_now(&node.broker).await, [0_u64; 0]);
    assert_eq!(until_letters(&node.broker, 1).await[0].known_cause(), Some(Cause::Expired));
    let all = selection("", &[]);
    let run = node.broker.replay_dead_letters(&context(), all, ReplayTo::Group, None, false).await;
    assert_eq!(finish(run).await, (1, 1, 0));
    assert_eq!(offsets(&take(&node.broker, 1).await), [0]);
}

#[tokio::test(start_paused = true)]
async fn while_no_dead_letter_can_be_stored_the_log_is_not_filled_with_tries() {
    let mut config = config();
    config.disk.interval = Duration::from_secs(3600);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let mut over = Vec::new();
    record::add_number(&mut over, record::field::EXPIRE_AT_MS, node.clock.wall() - 1);
    // More than may wait to be stored.
    for _ in 0..3 {
        append(&node, &vec![over.clone(); 5_000]).await;
    }
    node.broker.core.disk.observe(DiskUsage { total: 100 << 30, free: 9 << 30, used: 0, reserved: 0 });
    let ask_in_vain = async || {
        let pull = Pull { max_wait: Duration::from_secs(20), ..pull(10) };
        assert_eq!(offsets(&node.broker.pull(&context(), pull).await.unwrap()), [0_u64; 0]);
    };
    ask_in_vain().await;
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    assert!(!queue.read_state(|state| state.has_room_for_dead()).unwrap());
    let entries = || queue.shard.progress().applied.map_or(0, |last| last.index.get());
    let before = entries();
    ask_in_vain().await;
    let more = entries() - before;
    assert!(more < 50, "{more} entries in 20 seconds");
}

#[tokio::test(start_paused = true)]
async fn a_replay_keeps_to_its_rate() {
    let node = node_with(&["a", "b", "c"]).await;
    reject_all(&node).await;
    until_letters(&node.broker, 3).await;
    let begun = node.clock.monotonic();
    let all = selection("", &[]);
    let run =
        node.broker.replay_dead_letters(&context(), all, ReplayTo::Group, "10/m".parse().ok(), false).await;
    assert_eq!(finish(run).await, (3, 3, 0));
    assert_eq!(node.clock.monotonic().since(begun).as_secs(), 12, "no wait follows the last record");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_call_fails_after_its_acl_is_removed_and_takes_no_record() {
    for call in ["pull", "receive", "replay", "purge"] {
        for revoked in ["topic:*", "group:*"] {
            let node = node_with(&["a", "b"]).await;
            let (broker, admin) = (&node.broker, crate::testing::administrator());
            reject_all(&node).await;
            until_letters(broker, 2).await;
            let rule = |resource: &str| crate::admin::Rule {
                principal: "billing".to_owned(),
                resource: resource.parse().unwrap(),
                operations: "read,alter,delete".parse().unwrap(),
            };
            let caller = node.reader_ahead_by(Duration::ZERO).await;
            broker.grant(&admin, rule("topic:*")).await.unwrap();
            broker.grant(&admin, rule("group:*")).await.unwrap();
            let all = selection("", &[]);
            let wait = async {
                match call {
                    "pull" => broker.pull(&caller, pull(1)).await.err(),
                    "receive" => {
                        let stream = broker.receive(&caller, open("one", Vec::new())).await.unwrap();
                        stream.next(Room { records: 1, bytes: 1 }).await.err()
                    }
                    "replay" => {
                        let run = broker.replay_dead_letters(
                            &caller,
                            all,
                            ReplayTo::Group,
                            "1/m".parse().ok(),
                            false,
                        );
                        let mut run = run.await.unwrap();
                        assert_eq!(run.next().await.unwrap().unwrap().done, 1);
                        assert_eq!(take_now(broker).await, [0]);
                        run.next().await.unwrap().err()
                    }
                    _ => {
                        let mut run = broker.purge_dead_letters(&caller, all, false).await.unwrap();
                        tokio::time::sleep(Duration::from_secs(5)).await;
                        run.next().await.unwrap().err()
                    }
                }
            };
            let revoke = async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                broker.revoke(&admin, rule(revoked)).await.unwrap();
                node.produce(batch(&topic(), &["secret"], None)).await.unwrap();
            };
            let (error, ()) = tokio::join!(wait, revoke);
            assert!(matches!(error, Some(Error::Denied(_))), "{call}, {revoked}: {error:?}");
            let available = take_now(broker).await;
            assert!(available.contains(&2) && !available.contains(&1), "{call}, {revoked}: {available:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_waits_until_its_group_has_room() {
    let node = node_with(&["a"]).await;
    reject_all(&node).await;
    until_letters(&node.broker, 1).await;
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    let noted =
        async || queue.read_state(|state| state.is_closed(Offset(0))).ok().filter(|is_noted| *is_noted);
    until("the note that its letter is stored", noted).await;
    // As many records as may have come back.
    const STEP: usize = 5_000;
    for from in (1..=RETURNED_MAX as u64).step_by(STEP) {
        append(&node, &vec![Vec::new(); STEP]).await;
        let to = from + STEP as u64;
        queue.settle_all(vec![Decision::Finish { from: Offset(from), to: Offset(to) }]).await.unwrap();
        let reopen = |offset| Decision::Reopen { offset: Offset(offset) };
        queue.settle_all((from..to).map(reopen).collect()).await.unwrap();
    }
    let all = selection("", &[]);
    let run = node.broker.replay_dead_letters(&context(), all, ReplayTo::Group, None, false).await;
    let mut run = run.unwrap();
    let told = |progress: Progress| (progress.done, progress.failed, progress.is_finished);
    assert_eq!(told(run.next().await.unwrap().unwrap()), (0, 0, false));
    queue.settle_all(vec![Decision::Finish { from: Offset(1), to: Offset(2) }]).await.unwrap();
    assert_eq!(told(run.next().await.unwrap().unwrap()), (1, 0, true));
}

#[tokio::test(start_paused = true)]
async fn a_replay_does_not_make_a_deleted_group_again() {
    let node = node_with(&["a"]).await;
    reject_all(&node).await;
    until_letters(&node.broker, 1).await;
    node.broker.delete_queue_group(&context(), &group(), true).await.unwrap();
    let all = selection("", &[]);
    let run = node.broker.replay_dead_letters(&context(), all, ReplayTo::Group, None, false).await;
    let refused = run.unwrap().next().await.unwrap().unwrap_err().describe();
    assert_eq!(refused.reason, Reason::NotFound);
    assert_eq!(node.broker.get_queue_group(&context(), &group()).await.unwrap(), None);
    assert_eq!(letters(&node.broker, "").await.unwrap().total, 1, "it can still be republished");
}

#[tokio::test(start_paused = true)]
async fn a_replay_does_not_wait_for_a_full_disk_with_every_letter() {
    let mut config = config();
    config.disk.interval = Duration::from_secs(3600);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node.produce(batch(&topic(), &["a", "b", "c"], None)).await.unwrap();
    reject_all(&node).await;
    until_letters(&node.broker, 3).await;
    node.broker.core.disk.observe(DiskUsage { total: 100 << 30, free: 9 << 30, used: 0, reserved: 0 });
    let (all, begun) = (selection("", &[]), node.clock.monotonic());
    let run = node.broker.replay_dead_letters(&context(), all, ReplayTo::Topic, None, false).await;
    assert_eq!(finish(run).await, (3, 0, 3));
    assert!(node.clock.monotonic().since(begun) < Duration::from_secs(10), "two tries take that long");
}

#[tokio::test(start_paused = true)]
async fn a_record_that_fails_too_often_goes_where_the_policy_says() {
    let node = node_with(&["a"]).await;
    let dead_letter_topic = Some(TopicName::new("dead").unwrap());
    let backoff = Backoff { initial_ms: 0, ..Backoff::default() };
    let policy =
        Policy { max_deliveries: 2, dead_letter_topic, copy_value: false, backoff, ..Policy::default() };
    configure(&node.broker, policy).await;
    for reason in ["first", "last"] {
        let delivery = take(&node.broker, 1).await.remove(0);
        let retry = Settlement { reason: reason.to_owned(), ..says(&delivery, Outcome::Retry) };
        assert_eq!(settle(&node.broker, retry).await, None);
    }
    let dead = until_letters(&node.broker, 1).await.remove(0);
    assert_eq!((dead.known_cause(), dead.attempts), (Some(Cause::MaxDeliveries), 2));
    assert_eq!((dead.reason.as_str(), dead.stored_in.0.as_str()), ("last", "dead"));
    assert!(!dead.is_copy && !holds(&dead.record, b'a'), "it only says where the record is");
    let all = selection("", &[]);
    let run = node.broker.replay_dead_letters(&context(), all, ReplayTo::Topic, None, false).await;
    assert_eq!(finish(run).await, (1, 1, 0));
    let copy = take(&node.broker, 1).await.remove(0);
    assert!(copy.offset == Offset(1) && holds(&copy.record, b'a'));
}

#[tokio::test(start_paused = true)]
async fn a_record_is_appended_once_however_often_it_is_sent() {
    let node = node_with(&[]).await;
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let once = |id: u128| UniqueRecord {
        id,
        timestamp: 1_000 + id as i64,
        record: bytes::Bytes::new(),
        schema_id: None,
    };
    for records in [vec![once(1)], vec![once(1), once(2)], vec![once(1), once(2)]] {
        node.broker.queues.call(AppendOnce { shard, records }).await.unwrap();
    }
    let kept = node
        .broker
        .queues
        .call(manager::read::ReadRecords { shard, offsets: vec![Offset(0), Offset(1)] })
        .await
        .unwrap();
    let times: Vec<_> = kept.into_iter().map(|original| original.unwrap().timestamp).collect();
    assert_eq!(times, [1_001, 1_002]);
    assert_eq!(node.fetch(&topic(), 0, Duration::ZERO).await.next_offset, Offset(2));
}

#[tokio::test(start_paused = true)]
async fn dead_letters_keep_their_schema_id_and_are_not_validated() {
    let (node, subject) = (node_with(&[]).await, SubjectName::new("objects").unwrap());
    let schema = NewSchema {
        subject: subject.clone(),
        format: "json-schema".into(),
        definition: r#"{"type":"object"}"#.into(),
        references: Vec::new(),
        labels: BTreeMap::new(),
    };
    let register = RegisterSchema { schema, settings: Vec::new(), import: None, validate_only: false };
    until("the registry", async || node.broker.register_schema(&context(), register.clone()).await.ok())
        .await;
    node.topic(
        "orders.workers.dlq",
        1,
        TopicSettings { schema_subject: Some(subject), ..TopicSettings::default() },
    )
    .await;
    let ids = [Some(7), None, Some(8)];
    for id in ids {
        let mut request = batch(&topic(), &["not JSON"], None);
        (request.header.schema_id, request.has_checksum) = (id, false);
        node.produce(request).await.unwrap();
    }
    let rejections =
        take(&node.broker, 3).await.iter().map(|delivery| says(delivery, Outcome::Reject)).collect();
    node.broker.settle(&context(), &group(), rejections).await.unwrap();
    assert!(until_letters(&node.broker, 3).await.iter().map(|letter| letter.schema_id).eq(ids));
    finish(
        node.broker.replay_dead_letters(&context(), selection("", &[]), ReplayTo::Topic, None, false).await,
    )
    .await;
    assert!(take(&node.broker, 3).await.iter().map(|delivery| delivery.schema_id).eq(ids));
}
