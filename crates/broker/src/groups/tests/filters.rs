//! Group filters: admission of members, changes and failover.

use super::*;
use crate::broker::Broker;
use crate::testing::{Cluster, create};
use FilterRequest::{Any, Require, Restore};

const EU: &str = r#"route("eu.#")"#;
const US: &str = r#"route("us.#")"#;

async fn set(broker: &Broker, filter: Option<&str>, create: bool) -> Result<(), Error> {
    let filter = filter.map(|text| text.parse().unwrap());
    broker.set_group_filter(&context(), group(), filter, create).await.map(drop)
}

fn with(request: FilterRequest, heartbeat: Heartbeat) -> Heartbeat {
    Heartbeat { filter: Some(request), ..heartbeat }
}

fn assigned_filter(response: &HeartbeatAnswer) -> Option<&str> {
    response.assignment.as_ref().expect("an assignment").filter.as_deref()
}

#[tokio::test(start_paused = true)]
async fn a_member_joins_only_if_it_applies_the_filter_of_its_group() {
    let (different, unsupported) = (Err(Reason::InvalidArgument), Err(Reason::UnsupportedVersion));
    // The result for a missing group, a group with offsets and no filter, and a group with the filter EU.
    let table = [
        (None, [Ok(None), Ok(None), unsupported]),
        (Some(Any), [Ok(None), Ok(None), Ok(Some(EU))]),
        (Some(Require(EU.to_owned())), [Ok(Some(EU)), different, Ok(Some(EU))]),
        (Some(Require(US.to_owned())), [Ok(Some(US)), different, different]),
        (Some(Restore(US.to_owned())), [Ok(Some(US)), Ok(None), Ok(Some(EU))]),
    ];
    let node = with_topic(1).await;
    for (filter, results) in table {
        for (state, expected) in ["missing", "unfiltered", "filtered"].into_iter().zip(results) {
            match state {
                "unfiltered" => assert_eq!(commit(&node, None, vec![offset("orders", 0, 0)]).await, []),
                "filtered" => set(&node.broker, Some(EU), true).await.unwrap(),
                _ => {}
            }
            let joined = send(&node, Heartbeat { filter: filter.clone(), ..join("a", &["orders"]) }).await;
            let result = joined.as_ref().map(assigned_filter).map_err(|error| error.describe().reason);
            assert_eq!(result, expected, "{filter:?}, {state}");
            let described = node.broker.get_group(&context(), group()).await.unwrap();
            assert_eq!(described.member_count, u32::from(expected.is_ok()));
            node.broker.delete_group(&context(), group(), true).await.unwrap();
        }
    }
    assert_eq!(reason(set(&node.broker, Some(EU), false).await), Reason::NotFound);
}

#[tokio::test(start_paused = true)]
async fn a_first_member_with_a_filter_can_start_at_the_end() {
    let node = with_topic(1).await;
    node.produce(batch(&TopicName::new("orders").unwrap(), &["a", "b"], None)).await.unwrap();
    let first = Heartbeat { start_at_end: true, ..join("a", &["orders"]) };
    let joined = send(&node, with(Require(EU.to_owned()), first)).await.unwrap();
    assert_eq!(assigned_filter(&joined), Some(EU));
    assert_eq!(joined.assignment.unwrap().entries[0].committed, Some(2));
}

#[tokio::test(start_paused = true)]
async fn an_older_client_never_receives_an_assignment_with_a_filter() {
    let node = with_topic(1).await;
    let fixed = |heartbeat| Heartbeat { instance: Some(InstanceId::new("i").unwrap()), ..heartbeat };
    let old = send(&node, fixed(join("old", &["orders"]))).await.unwrap();
    let failure = set(&node.broker, Some(EU), false).await.unwrap_err().describe();
    assert!(failure.message.contains("member old at test does not support filters"), "{failure:?}");

    let away = Heartbeat { leave: Some(Leave::Temporarily), ..beat("old", old.member_epoch, SOON) };
    send(&node, fixed(away)).await.unwrap();
    set(&node.broker, Some(EU), false).await.unwrap();
    assert_eq!(reason(send(&node, fixed(join("old", &["orders"]))).await), Reason::UnsupportedVersion);
    let new = send(&node, with(Any, fixed(join("new", &["orders"])))).await.unwrap();
    assert_eq!((assigned_filter(&new), owned(&new)), (Some(EU), owned(&old)));

    // The state after a race between the join of an older client and a change.
    set(&node.broker, Some(US), false).await.unwrap();
    assert_eq!(reason(send(&node, beat("new", new.member_epoch, SOON)).await), Reason::UnsupportedVersion);
    assert_eq!(node.broker.get_group(&context(), group()).await.unwrap().member_count, 0);
}

#[tokio::test(start_paused = true)]
async fn a_change_ends_held_heartbeats_and_survives_a_failover() {
    let cluster = Cluster::start(3, |_| ()).await;
    let (coordinator, other) = (cluster.coordinator(&group()).await, cluster.another(&group()).await);
    let broker = cluster.broker(other);
    broker.create_topic(&context(), create("orders")).await.unwrap();
    let call = async |heartbeat| broker.heartbeat(&context(), with(Any, heartbeat)).await.unwrap();
    let joined = call(join("a", &["orders"])).await;
    let (changed, ()) = tokio::join!(call(beat("a", joined.member_epoch, SOON)), async {
        let held = &cluster.broker(coordinator).core.metrics.group_heartbeats_held;
        cluster.until("a held heartbeat", |_| held.get() == 1).await;
        set(broker, Some(EU), false).await.unwrap();
    });
    assert_eq!(assigned_filter(&changed), Some(EU));
    assert_eq!(changed.assignment.unwrap().entries, joined.assignment.unwrap().entries);

    let shard = cluster.broker(coordinator).groups.coordinator(&group()).unwrap();
    shard.transfer_leadership(other).await.unwrap();
    cluster.until("a new coordinator", |_| broker.groups.coordinator(&group()).is_ok()).await;
    let renew = || call(beat("a", changed.member_epoch, Duration::ZERO));
    assert_eq!(assigned_filter(&renew().await), Some(EU));
    set(broker, None, false).await.unwrap();
    assert_eq!(assigned_filter(&renew().await), None);
}
