//! Requests that are refused, and recoveries that fail halfway.

use super::fixture::{Fixture, ids, name, replicate, sources_of};
use crate::ForwardError;
use crate::recovery::plan::lost_nodes;
use crate::testing::{Script, context};
use flotilla_types::NodeId;
use flotilla_types::Reason::{InvalidArgument, LeaderNotAvailable, NotFound};
use flotilla_types::error::Describe;

#[test]
fn a_plan_id_has_the_lost_nodes_and_a_digest() {
    let cases: [(&str, Option<&[u32]>); 9] = [
        ("9f3c5a7be0d14c26", Some(&[])),
        ("2-3-9f3c5a7be0d14c26", Some(&[2, 3])),
        ("", None),
        ("2-3", None),
        ("2-3-9f3c5a7be0d14c2", None),
        ("2-3-9f3c5a7be0d14c2g", None),
        ("2--9f3c5a7be0d14c26", None),
        ("2,3-9f3c5a7be0d14c26", None),
        ("4294967296-9f3c5a7be0d14c26", None),
    ];
    for (id, lost) in cases {
        assert_eq!(lost_nodes(id).ok(), lost.map(ids), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_and_outdated_requests_are_refused() {
    let (mut fixture, _) = Fixture::with_orders(3, &[3]).await;
    fixture.topic("audit", &[3]).await;
    let unneeded = fixture.plan(&[]).await;
    assert!(unneeded.id.is_empty() && unneeded.shards.is_empty(), "{unneeded:?}");
    fixture.lose(&[3]).await;
    let broker = fixture.broker();
    let outdated = fixture.plan(&[3]).await.id;
    broker.delete_topic(&context(), &name("audit"), None).await.unwrap();
    replicate().await;
    let current = fixture.plan(&[3]).await.id;

    let plan = async |lost: &[u32]| broker.plan_recovery(&context(), &ids(lost)).await;
    let apply = async |id: &str| broker.apply_recovery(&context(), id).await;
    let remedy = "stop it, or do not list it as lost";
    let cases = [
        (plan(&[3, 9]).await, NotFound, "node 9 does not exist; the members are 1, 2, 3".to_owned()),
        (
            plan(&[2, 3]).await,
            InvalidArgument,
            format!("node 2 is not lost: it is connected to node 1; {remedy}"),
        ),
        (
            plan(&[1, 3]).await,
            InvalidArgument,
            format!("node 1 is not lost: it has received this request; {remedy}"),
        ),
        (
            plan(&[]).await,
            InvalidArgument,
            "node 1 cannot reach node 3: start it with the existing data, or list it as lost".to_owned(),
        ),
        (
            apply("3").await,
            InvalidArgument,
            r#"plan_id is "3", expected the id of a recovery plan, such as 2-3-9f3c5a7be0d14c26"#.to_owned(),
        ),
        (
            apply(&format!("2-{current}")).await,
            InvalidArgument,
            format!("node 2 is not lost: it is connected to node 1; {remedy}"),
        ),
        (
            apply(&outdated).await,
            InvalidArgument,
            format!("plan {outdated} is outdated: the surviving replicas have changed; create a new plan"),
        ),
        (
            {
                assert!(broker.routes().stores.is_empty(), "a refusal declares no store lost");
                assert_eq!(sources_of(&apply(&current).await.unwrap()), ["orders/0 empty on 1"]);
                apply(&current).await
            },
            InvalidArgument,
            format!(
                "plan {current} is outdated: no shard can be recovered now, so it may have been applied already"
            ),
        ),
    ];
    for (result, reason, message) in cases {
        let failure = result.unwrap_err().describe();
        assert_eq!((failure.reason, failure.message), (reason, message));
    }
}

/// Both replicas of `pair` survive, but cannot reach each other.
#[tokio::test(start_paused = true)]
async fn no_plan_is_created_or_applied_while_a_shard_with_a_majority_has_no_leader() {
    let (mut fixture, _) = Fixture::with_orders(4, &[4]).await;
    fixture.topic("pair", &[2, 3]).await;
    fixture.lose(&[4]).await;
    let (broker, plan) = (fixture.broker(), fixture.plan(&[4]).await);
    fixture.cluster.cut(NodeId(2), NodeId(3));
    replicate().await;

    let planned = broker.plan_recovery(&context(), &ids(&[4])).await;
    let applied = broker.apply_recovery(&context(), &plan.id).await;
    for result in [planned, applied] {
        let failure = result.unwrap_err().describe();
        assert_eq!(failure.reason, LeaderNotAvailable, "{failure}");
        assert!(failure.message.starts_with("the plan requires a leader for pair/0; retry"), "{failure}");
    }
    fixture.cluster.end_silence();
    assert_eq!(sources_of(&fixture.apply(&plan).await), ["orders/0 empty on 1"]);
}

/// Node 4 applies the plan, and one kind of its requests to node 5 fails.
#[tokio::test(start_paused = true)]
async fn a_new_plan_completes_an_interrupted_recovery() {
    let lost = [1, 2, 3];
    let all = ["controller from 5", "coordinator 1 empty on 4", "orders/0 from 5"];
    for (request, completed) in
        [("ForceController", 0), ("DeclareLost", 1), ("AwaitFence", 1), ("ForceReplica", 1)]
    {
        let (mut fixture, _) = Fixture::with_orders(5, &[1, 2, 5]).await;
        // The block of producer ids is an entry that node 4's replica of the controller lacks.
        fixture.cluster.silence(NodeId(4));
        fixture.begin(&["orders"], "t").await;
        replicate().await;
        fixture.lose(&lost).await;
        let plan = fixture.plan(&lost).await;
        assert_eq!(sources_of(&plan), all);

        let replies =
            vec![Some(Err(ForwardError::Unreachable { node: NodeId(5), why: "scripted".to_owned() }))];
        let script = Script { from: NodeId(4), name: request.to_owned(), replies, attempts: 0 };
        fixture.cluster.replace_script(Some(script));
        let error = fixture.broker().apply_recovery(&context(), &plan.id).await.unwrap_err().to_string();
        assert!(error.starts_with("the recovery is incomplete: "), "{request}: {error}");
        assert!(
            error.ends_with("scripted; create a new plan for the remaining shards"),
            "{request}: {error}"
        );
        fixture.cluster.replace_script(None);
        replicate().await;

        let rest = fixture.recover(&lost).await;
        assert_eq!(sources_of(&rest), all[completed..], "{request}");
        assert_eq!((rest.transactions.len(), &rest.transactions), (1, &plan.transactions), "{request}");
        fixture.produce("orders", "b").await;
        fixture.assert_records("orders", "ab").await;
        fixture.commit_offset("billing", 3).await;
        assert!(fixture.plan(&lost).await.shards.is_empty(), "{request}");
    }
}
