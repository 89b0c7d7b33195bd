//! Changes of leader, and answers that are lost on the way.

use super::*;
use crate::admin::CreateTopic;
use crate::groups::ListGroups;
use crate::testing::{Cluster, create};
use flotilla_types::random::Seeded;
use flotilla_types::{NodeId, Random};
use futures::future::join_all;

/// Three nodes; the topic has these records.
pub(super) async fn start(values: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, |_| ()).await;
    let create = CreateTopic { replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap();
    let appended = async || {
        let broker = cluster.broker(leader_now(&cluster)?);
        let request = batch(&topic(), values, None);
        let permit = broker.admit(request.body.len(), request.timeout).await.ok()?;
        broker.produce(&context(), request, permit).await.await.ok()
    };
    until("a leader of the topic", appended).await;
    cluster
}

pub(super) fn leader_now(cluster: &Cluster) -> Option<NodeId> {
    cluster.ids().into_iter().find(|id| {
        let broker = cluster.broker(*id);
        broker.core.locate(&broker.routes(), &topic(), PartitionId(0), None).is_ok()
    })
}

/// The partition's leader, and the brokers of the others.
pub(super) fn leader_and_others(cluster: &Cluster) -> (NodeId, Vec<Arc<Broker>>) {
    let leader = leader_now(cluster).expect("it has just appended");
    let others = cluster.ids().into_iter().filter(|id| *id != leader);
    (leader, others.map(|id| cluster.broker(id).clone()).collect())
}

/// Settles a record, however often the answer is that the outcome is unknown. Answers the first clear reason, and
/// whether an earlier try may have done it.
async fn settle_surely(broker: &Broker, settlement: Settlement) -> (Option<Reason>, bool) {
    let mut may_be_done = false;
    let settled = async || {
        let answers = broker.settle(&context(), &group(), vec![settlement.clone()]).await.ok()?;
        match &answers[0] {
            Some(failure) if failure.outcome_unknown => {
                may_be_done = true;
                None
            }
            Some(failure) if failure.reason == Reason::LeaderNotAvailable => None,
            answer => Some(answer.as_ref().map(|failure| failure.reason)),
        }
    };
    let reason = until("a clear answer", settled).await;
    (reason, may_be_done)
}

#[tokio::test(start_paused = true)]
async fn a_settlement_counts_whatever_became_of_the_leader() {
    let mut cluster = start(&["a", "b", "c"]).await;
    let (leader, others) = leader_and_others(&cluster);
    let held = take(&others[0], 2).await;
    assert_eq!(offsets(&held), [0, 1]);
    cluster.kill(leader);
    let (reason, _) = settle_surely(&others[1], says(&held[0], Outcome::Acknowledge)).await;
    assert_eq!(reason, None);
    let free = take(&others[1], 10).await;
    assert_eq!(offsets(&free), [2]);
    assert_eq!(settle(&others[1], says(&free[0], Outcome::Acknowledge)).await, None);
    // The other lease expires no earlier than promised, and that uses an attempt.
    let next = take(&others[1], 10).await;
    assert_eq!((offsets(&next), next[0].delivery_count), (vec![1], 2));
    assert!(others[1].core.clock.wall() >= held[1].lease_expires);
    let (reason, _) = settle_surely(&others[0], says(&held[1], Outcome::Acknowledge)).await;
    assert_eq!(reason, Some(Reason::LeaseExpired));
    let (reason, _) = settle_surely(&others[0], says(&next[0], Outcome::Acknowledge)).await;
    assert_eq!(reason, None);
}

#[tokio::test(start_paused = true)]
async fn every_node_knows_the_queue_groups_of_the_others() {
    let cluster = start(&["a"]).await;
    take(cluster.broker(NodeId(1)), 1).await;
    for broker in cluster.brokers() {
        let page = broker.list_queue_groups(&context(), ListGroups::default()).await.unwrap();
        let [listed] = page.groups.as_slice() else { panic!("one group, not {page:?}") };
        assert_eq!((&listed.group, listed.is_used, listed.topics.len()), (&group(), true, 1));
        assert!(broker.is_queue_group(&group()).await);
    }
    // Whichever of them coordinates the name.
    assert_eq!(make_consumer_group(cluster.broker(NodeId(1))).await, Some(Reason::GroupTypeMismatch));
}

#[tokio::test(start_paused = true)]
async fn a_worker_takes_its_records_along_to_the_next_leader() {
    let mut cluster = start(&["a", "b", "c"]).await;
    let (leader, others) = leader_and_others(&cluster);
    let room = Room { records: 2, bytes: 1 << 20 };
    let elsewhere = others[0].receive(&context(), open("a", Vec::new())).await.unwrap_err().describe();
    assert_eq!(elsewhere.leader.map(|hint| hint.node), Some(leader));
    let stream = cluster.broker(leader).receive(&context(), open("a", Vec::new())).await.unwrap();
    let Event::Records(held) = stream.next(room).await.unwrap() else { panic!("nothing is lost yet") };
    cluster.kill(leader);
    let over = tokio::time::timeout(SOON, stream.next(Room { records: 0, bytes: 0 })).await;
    assert!(over.expect("the stream ends").is_err());

    let ids: Vec<_> = held.iter().map(|delivery| delivery.id.clone()).collect();
    let opened = async || {
        for broker in &others {
            if let Ok(stream) = broker.receive(&context(), open("a", ids.clone())).await {
                return Some(stream);
            }
        }
        None
    };
    let stream = until("the next leader", opened).await;
    assert_eq!(offsets(&take(&others[0], 10).await), [2], "the others are in work");
    let acknowledged = held.iter().map(|delivery| says(delivery, Outcome::Acknowledge)).collect();
    assert_eq!(others[1].settle(&context(), &group(), acknowledged).await.unwrap(), [None, None]);
    drop(stream);
}

#[tokio::test(start_paused = true)]
async fn a_settlement_whose_answer_was_lost_is_sent_again_and_does_no_harm() {
    let cluster = start(&["a", "b"]).await;
    let (_, others) = leader_and_others(&cluster);
    let held = take(&others[0], 1).await.remove(0);
    cluster.lose_next_answer();
    let (reason, may_be_done) = settle_surely(&others[0], says(&held, Outcome::Acknowledge)).await;
    assert_eq!((reason, may_be_done), (None, true));
    let repeated = others[0].settle(&context(), &group(), vec![says(&held, Outcome::Reject)]).await;
    let failure = repeated.unwrap().remove(0).unwrap();
    assert!(
        failure.metadata.contains(&("applied", "false".to_owned())),
        "also through another node: {failure:?}"
    );
    assert_eq!(offsets(&take(&others[0], 10).await), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_is_stored_once_though_the_leader_dies() {
    let mut cluster = start(&["poison", "more"]).await;
    let (leader, others) = leader_and_others(&cluster);
    let held = take(&others[0], 2).await;
    // The first one makes the topic of dead letters, for which three nodes are needed.
    assert_eq!(settle(&others[0], says(&held[0], Outcome::Reject)).await, None);
    until_letters(&others[1], 1).await;
    assert_eq!(settle(&others[0], says(&held[1], Outcome::Reject)).await, None);
    cluster.kill(leader);
    let stored = until_letters(&others[1], 2).await;
    let mut dead: Vec<_> = stored.iter().map(|letter| (letter.offset, letter.known_cause())).collect();
    dead.sort_by_key(|(offset, _)| *offset);
    assert_eq!(dead, [0, 1].map(|offset| (Offset(offset), Some(Cause::Rejected))));
    // Whatever an earlier try has left would have come by then.
    tokio::time::sleep(Duration::from_secs(60)).await;
    until_letters(&others[1], 2).await;
}

const RECORDS: u64 = 60;

/// Takes records until all are settled: forgets some, gives some back, and settles the rest. `settled` counts the
/// settlements of each record that were certainly carried out.
async fn work(brokers: &[Arc<Broker>], settled: &Mutex<BTreeMap<u64, u32>>, seed: u64) {
    let random = Seeded::new(seed);
    while settled.lock().len() < RECORDS as usize {
        let broker = &brokers[random.below(brokers.len() as u64) as usize];
        let (max_wait, lease) = (Duration::from_secs(1), Some(Duration::from_secs(3)));
        let pull = Pull { max_wait, lease, ..pull(4) };
        let taken = broker.pull(&context(), pull).await.unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(20)).await;
        for delivery in taken {
            let offset = delivery.offset.get();
            match random.below(6) {
                0 => {}
                1 => _ = settle_surely(broker, says(&delivery, Outcome::Release)).await,
                _ => match settle_surely(broker, says(&delivery, Outcome::Acknowledge)).await {
                    (None, _) => *settled.lock().entry(offset).or_default() += 1,
                    // By this worker, or by the next one after a lease that ended.
                    (Some(Reason::InvalidRecordState), _) => _ = settled.lock().entry(offset).or_default(),
                    (Some(reason), _) => assert_eq!(reason, Reason::LeaseExpired, "record {offset}"),
                },
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_record_is_settled_once_though_workers_and_a_leader_die() {
    let values: Vec<String> = (0..RECORDS).map(|number| number.to_string()).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let mut cluster = start(&values).await;
    let (leader, others) = leader_and_others(&cluster);
    configure(&others[0], Policy { max_deliveries: 1_000, ..Policy::default() }).await;
    let settled = Mutex::new(BTreeMap::new());
    let workers = join_all((0..5).map(|seed| work(&others, &settled, seed)));
    let crash = async {
        while settled.lock().len() < 10 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        cluster.kill(leader);
    };
    let (_, ()) = tokio::time::timeout(SOON * 5, async { tokio::join!(workers, crash) })
        .await
        .expect("all records are settled");
    let settled = settled.into_inner();
    assert!(settled.values().all(|times| *times <= 1), "settled twice: {settled:?}");
    let summary = async || others[0].queue_stats(&context(), &group(), None).await.ok()?.pop()?.summary.ok();
    assert_eq!(until("a leader", summary).await.start, Offset(RECORDS));
}

#[tokio::test(start_paused = true)]
async fn jobs_whose_response_was_lost_do_not_wait_for_their_lease() {
    let cluster = start(&["a"]).await;
    let (_, others) = leader_and_others(&cluster);
    configure(&others[0], Policy { lease_ms: 3_600_000, ..Policy::default() }).await;
    cluster.lose_next_answer();
    others[0].pull(&context(), Pull { max_wait: Duration::ZERO, ..pull(1) }).await.unwrap_err();
    let next = others[0].pull(&context(), pull(1)).await.unwrap();
    assert_eq!((offsets(&next), next[0].delivery_count), (vec![0], 1));
}
