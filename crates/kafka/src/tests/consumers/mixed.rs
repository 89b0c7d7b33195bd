//! Groups with classic and KIP-848 members. Their clients check ownership and offsets against a shared record.

use super::*;
use bytes::{BufMut, Bytes};
use flotilla_testkit::eventually;
use flotilla_types::random::Seeded;
use flotilla_types::{FeatureLevel, Random};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::JoinSet;

const REBALANCING: i16 = 27;
const POLL: Duration = Duration::from_millis(300);
/// The offset of the partitions in an assignment, after the version and one topic.
const PARTITIONS_AT: usize = 12 + TOPIC.len();

/// The slot that reads a partition, and its committed offset.
type Reader = (Option<usize>, i64);

type Owned = BTreeSet<i32>;

fn put_topic(out: &mut Vec<u8>, partitions: Option<&Owned>) {
    out.put_u32(1);
    out.put_u16(TOPIC.len() as u16);
    out.put_slice(TOPIC.as_bytes());
    if let Some(partitions) = partitions {
        out.put_u32(partitions.len() as u32);
        partitions.iter().for_each(|partition| out.put_i32(*partition));
    }
}

fn partitions(bytes: &[u8]) -> Owned {
    bytes.as_chunks().0.iter().map(|bytes| i32::from_be_bytes(*bytes)).collect()
}

fn classic_join(member: &str, owned: &Owned) -> JoinGroupRequest {
    let mut metadata = vec![0, 1];
    put_topic(&mut metadata, None);
    metadata.put_i32(-1);
    put_topic(&mut metadata, Some(owned));
    let mut request = groups::join(GROUP).with_protocol_type(text("consumer")).with_member_id(text(member));
    request.protocols[0].metadata = metadata.into();
    request
}

/// A leader assigns the partitions in turn, except those that another member still owns.
fn classic_sync(joined: &JoinGroupResponse) -> SyncGroupRequest {
    let owned: Vec<Owned> =
        joined.members.iter().map(|member| partitions(&member.metadata[2 * PARTITIONS_AT - 2..])).collect();
    let assignments = joined.members.iter().enumerate().map(|(index, member)| {
        let is_free = |partition: &i32| {
            owned[index].contains(partition) || !owned.iter().any(|of| of.contains(partition))
        };
        let mut assignment = vec![0, 0];
        put_topic(&mut assignment, Some(&(0..3).skip(index).step_by(owned.len()).filter(is_free).collect()));
        assignment.put_i32(-1);
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(assignment.into())
    });
    groups::sync(GROUP, joined)
        .with_protocol_type(Some(text("consumer")))
        .with_assignments(assignments.collect())
}

fn assigned(assignment: &Bytes) -> Owned {
    assignment.get(PARTITIONS_AT..assignment.len() - 4).map(partitions).unwrap_or_default()
}

/// Joins and syncs a classic member that does not have to wait for another one.
async fn enter(client: &mut Client, member: &str, owned: &[i32]) -> (JoinGroupResponse, Owned) {
    let joined = client.call(3, &classic_join(member, &owned.iter().copied().collect())).await;
    let synced = client.call(5, &classic_sync(&joined)).await;
    assert_eq!((joined.error_code, synced.error_code), (0, 0));
    assert!(synced.assignment.ends_with(&[0xff; 4]), "the user data must be null: {synced:?}");
    (joined, assigned(&synced.assignment))
}

async fn beat(client: &mut Client, joined: &JoinGroupResponse) -> i16 {
    client.call(4, &groups::heartbeat(GROUP, joined)).await.error_code
}

fn committer(joined: &JoinGroupResponse) -> Member {
    Member { id: joined.member_id.to_string(), epoch: joined.generation_id, topics: Vec::new() }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    Eager,
    Cooperative,
    Consumer,
}

/// One run of an application instance.
struct Instance {
    client: Client,
    slot: usize,
    name: Option<String>,
    readers: Arc<Mutex<[Reader; 3]>>,
    stops: Arc<AtomicBool>,
    owned: Owned,
}

impl Instance {
    async fn own(&mut self, owned: Owned) {
        self.owned.difference(&owned).for_each(|partition| self.readers.lock()[*partition as usize].0 = None);
        for &partition in owned.difference(&self.owned) {
            let fetched = groups::committed(&mut self.client, 8, GROUP, Some(vec![partition])).await.1[0].1;
            let reader = &mut self.readers.lock()[partition as usize];
            assert_eq!(*reader, (None, fetched.max(0)), "slot {} got partition {partition}", self.slot);
            reader.0 = Some(self.slot);
        }
        self.owned = owned;
    }

    /// Commits each partition. Returns whether to continue.
    async fn process(&mut self, member: &Member) -> bool {
        sleep(POLL).await;
        for &partition in &self.owned {
            let next = self.readers.lock()[partition as usize].1 + 1;
            assert_eq!(member.commit(&mut self.client, partition, next).await, 0);
            self.readers.lock()[partition as usize].1 = next;
        }
        !self.stops.load(Ordering::Relaxed)
    }

    async fn run_consumer(mut self, id: String) {
        let mut member = Member::default();
        let request = join(&id).with_instance_id(self.name.as_ref().map(text));
        // The classic members may change during the join.
        while code(&mut self.client, request.clone()).await == 14 {}
        member.send(&mut self.client, request).await;
        loop {
            self.own(member.partitions().into_iter().collect()).await;
            if !self.process(&member).await {
                break;
            }
            member.acknowledge(&mut self.client).await;
        }
        self.own(Owned::new()).await;
        let leave = member.request().with_member_epoch(if self.name.is_some() { -2 } else { -1 });
        assert_eq!(code(&mut self.client, leave).await, 0);
    }

    async fn run_classic(mut self, is_cooperative: bool) {
        let mut id = String::new();
        'rebalance: loop {
            if !is_cooperative {
                self.own(Owned::new()).await;
            }
            let request = classic_join(&id, &self.owned).with_group_instance_id(self.name.as_ref().map(text));
            let joined = self.client.call(9, &request).await;
            id = joined.member_id.to_string();
            match joined.error_code {
                0 => {}
                79 | REBALANCING => continue,
                // A conversion drops the member ids that were only reserved.
                25 if self.owned.is_empty() => {
                    id.clear();
                    continue;
                }
                code => panic!("the join failed with {code}"),
            }
            let synced = self.client.call(5, &classic_sync(&joined)).await;
            if synced.error_code == REBALANCING {
                continue;
            }
            assert_eq!(synced.error_code, 0);
            let owned = assigned(&synced.assignment);
            // Revoking takes time, during which the partitions are still read.
            let revokes = !self.owned.is_subset(&owned);
            if revokes {
                sleep(POLL).await;
            }
            self.own(owned).await;
            if revokes {
                continue;
            }
            while self.process(&committer(&joined)).await {
                match beat(&mut self.client, &joined).await {
                    REBALANCING => continue 'rebalance,
                    code => assert_eq!(code, 0),
                }
            }
            break;
        }
        self.own(Owned::new()).await;
        if self.name.is_none() {
            let leave =
                LeaveGroupRequest::default().with_group_id(groups::id(GROUP)).with_member_id(text(id));
            assert_eq!(self.client.call(1, &leave).await.error_code, 0);
        }
    }
}

/// Restarts three instances with random protocols, also during rebalances, and then with each protocol in turn.
#[tokio::test(start_paused = true)]
async fn restarts_with_any_protocol_keep_one_owner_and_all_offsets() {
    use Protocol::{Consumer, Cooperative, Eager};
    for seed in 0..4 {
        let (_node, mut client) = start_latest().await;
        let (random, readers) = (Seeded::new(seed), Arc::default());
        let classic = if seed % 2 == 0 { Eager } else { Cooperative };
        let mut slots: [(JoinSet<()>, Arc<AtomicBool>); 3] = Default::default();
        let mut steps: Vec<_> = (0..40)
            .map(|_| (random.below(3) as usize, [classic, classic, Consumer][random.below(3) as usize]))
            .collect();
        steps.extend(
            [classic, Consumer, classic]
                .into_iter()
                .flat_map(|protocol| (0..3).map(move |slot| (slot, protocol))),
        );
        for (step, (slot, protocol)) in steps.into_iter().enumerate() {
            println!("seed {seed}, step {step}: slot {slot} starts as {protocol:?}");
            let (running, stops) = &mut slots[slot];
            stops.store(true, Ordering::Relaxed);
            std::mem::take(running).join_all().await;
            stops.store(false, Ordering::Relaxed);
            let instance = Instance {
                client: client.another(),
                slot,
                name: (seed >= 2).then(|| format!("pod-{slot}")),
                readers: Arc::clone(&readers),
                stops: Arc::clone(stops),
                owned: Owned::new(),
            };
            match protocol {
                Consumer => running.spawn(instance.run_consumer(format!("member-{step}"))),
                _ => running.spawn(instance.run_classic(protocol == Cooperative)),
            };
            sleep(Duration::from_millis(random.below(1000))).await;
            if step >= 42 {
                let owners = || readers.lock().iter().filter_map(|reader| reader.0).collect::<BTreeSet<_>>();
                eventually("one partition for each instance", || owners().len() == 3).await;
                let is_classic = protocol == classic && slot == 2;
                assert_eq!(listed(&mut client).await[0], if is_classic { "classic" } else { "consumer" });
            }
        }
        for (running, stops) in slots {
            stops.store(true, Ordering::Relaxed);
            running.join_all().await;
        }
    }
}

async fn start_latest() -> (testing::Node, Client) {
    let (node, client) = start().await;
    node.await_level(FeatureLevel::LATEST).await;
    (node, client)
}

#[tokio::test(start_paused = true)]
async fn a_classic_member_keeps_its_partitions_until_it_reports_them_or_expires() {
    let (node, mut client) = start_latest().await;
    let client = &mut client;
    let (old, _) = enter(client, "", &[]).await;
    let mut new = Member::join(client, join("new")).await;
    let types: Vec<_> = describe(client).await.members.iter().map(|member| member.member_type).collect();
    assert_eq!((types, beat(client, &old).await), (vec![0, 1], REBALANCING));
    let update = flotilla_broker::groups::UpdateGroup {
        group: group(),
        fields: vec!["paused_until".to_owned()],
        paused_until: Some(flotilla_types::Clock::wall(&*node.clock) + 60_000),
    };
    assert!(
        node.broker.update_group(&context(), update).await.unwrap_err().to_string().contains("cannot pause")
    );

    let (_, kept) = enter(client, &old.member_id, &[0, 1, 2]).await;
    assert_eq!((kept, new.acknowledge(client).await), ([0, 1].into(), 0));
    assert_eq!(committer(&old).commit(client, 2, 7).await, 0);
    enter(client, &old.member_id, &[0, 1]).await;
    assert_eq!((beat(client, &old).await, new.acknowledge(client).await), (0, 1));
    assert_eq!(committer(&old).commit(client, 2, 6).await, 22);
    assert_eq!(code(client, committer(&old).request()).await, 25);

    // Its own session is 30 s, and that of KIP-848 members is longer.
    let started = client.service.clock.monotonic();
    new.reach(client, 3).await;
    assert_eq!(client.service.clock.monotonic().since(started).as_secs() / 5, 6);
    assert_eq!(client.call(3, &classic_join(&old.member_id, &[0, 1].into())).await.error_code, 25);
}

#[tokio::test(start_paused = true)]
async fn a_silent_classic_member_expires_after_either_conversion() {
    for is_reverted in [false, true] {
        let (_node, mut client) = start_latest().await;
        let client = &mut client;
        enter(client, "", &[]).await;
        let mut new = Member::join(client, join("new")).await;
        if is_reverted {
            assert_eq!(code(client, new.request().with_member_epoch(-1)).await, 0);
            assert_eq!(listed(client).await, ["classic", "consumer", "PreparingRebalance"]);
            sleep(31 * SECOND).await;
            assert_eq!(listed(client).await, ["classic", "consumer", "Empty"]);
        } else {
            new.reach(client, 3).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_assignor_that_needs_its_user_data_is_not_replaced() {
    let (_node, mut client) = start_latest().await;
    let client = &mut client;
    let mut custom = classic_join("", &Owned::new());
    let mut metadata = vec![0, 0];
    put_topic(&mut metadata, None);
    metadata.extend([0, 0, 0, 1, 7]);
    (custom.protocols[0].name, custom.protocols[0].metadata) = (text("stream"), metadata.into());

    let new = Member::join(client, join("new")).await;
    assert_eq!(client.call(3, &custom).await.error_code, 23);
    assert_eq!(code(client, new.request().with_member_epoch(-1)).await, 0);
    assert_eq!(client.call(3, &custom).await.error_code, 0);
    let refused = client.call(1, &join("new")).await;
    assert_eq!(refused.error_code, 69);
    assert!(refused.error_message.unwrap().contains("cannot replace the assignor"));
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_continues_the_rebalance_of_a_mixed_group() {
    let cluster = clusters::start().await;
    let leader = cluster.coordinator(&group()).await;
    let client = &mut clusters::connect(&cluster, leader).await;
    let (old, _) = enter(client, "", &[]).await;
    let mut new = Member::join(client, join("new")).await;

    cluster.silence(leader);
    let client = &mut clusters::connect(&cluster, cluster.coordinator(&group()).await).await;
    assert_eq!((new.acknowledge(client).await, beat(client, &old).await), (0, REBALANCING));
    assert_eq!(enter(client, &old.member_id, &[]).await.1, [0, 1].into());
    assert_eq!((new.acknowledge(client).await, beat(client, &old).await), (1, 0));
    new.reach(client, 3).await;
}
