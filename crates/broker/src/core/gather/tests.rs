//! No request that queries several nodes presents a partial result as complete.

use crate::admin::CreateTopic;
use crate::admin::partitions::ListPartitions;
use crate::groups::ListGroups;
use crate::testing::{Cluster, Script, context, create};
use crate::{Broker, GroupType, TopicUsage, health};
use flotilla_types::{GroupId, NodeId, TopicName};

const VIEWER: NodeId = NodeId(1);

/// Whether the result of the public request that sends `request` to other nodes claims to be complete.
async fn is_complete(broker: &Broker, operation: &str) -> bool {
    let (context, topic, group) =
        (&context(), &TopicName::new("orders").unwrap(), &GroupId::new("g").unwrap());
    match operation {
        "list groups" => {
            let list = broker.list_groups_by_type(context, &[GroupType::Queue], ListGroups::default()).await;
            !list.unwrap().is_partial
        }
        "check a name" => broker.groups.find_queue(group).await.is_ok(),
        "warn before a trim" => {
            let usage = TopicUsage { trim: true, ..TopicUsage::default() };
            broker.usage_warnings(context, topic, usage).await.unwrap().is_empty()
        }
        "queue statistics" => broker
            .queue_stats(context, group, Some(topic))
            .await
            .unwrap()
            .iter()
            .all(|stats| stats.summary.is_ok()),
        "reset the log time" => {
            broker.reset_log_time(context, true).await.is_ok_and(|reset| reset.missing_nodes.is_empty())
        }
        "health" => broker.health(context).await.unwrap().status == health::Status::Healthy,
        "list partitions" => broker
            .list_partitions(context, ListPartitions::default())
            .await
            .unwrap()
            .partitions
            .iter()
            .all(|state| state.known),
        "offset ranges" => {
            broker.offset_ranges(context, topic, None).await.unwrap().iter().all(Option::is_some)
        }
        "spread a change" => broker.core.spread(broker.routes().version).await.is_empty(),
        "lag" => broker.group_lags(context).await.unwrap().missing.is_empty(),
        "open transactions" => broker.open_transactions(context, None).await.unwrap().missing.is_empty(),
        _ => unreachable!("{operation}"),
    }
}

#[tokio::test(start_paused = true)]
async fn silent_nodes_never_yield_a_complete_result() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let broker = cluster.broker(VIEWER).clone();
    let create = CreateTopic { partition_count: 6, replication_factor: 3, ..create("orders") };
    broker.create_topic(&context(), create).await.unwrap();
    for (operation, request) in [
        ("queue statistics", "Queue.Stats"),
        ("reset the log time", "ResetLogTime"),
        ("health", "Summary"),
        ("list partitions", "Report"),
        ("offset ranges", "Ends"),
        ("spread a change", "Reach"),
        ("lag", "LagReport"),
        ("open transactions", "TransactionReport"),
    ] {
        flotilla_testkit::until(operation, async || is_complete(&broker, operation).await).await;
        tokio::time::sleep(crate::monitor::MAX_AGE).await;
        let script = Script { from: VIEWER, name: request.to_owned(), replies: vec![None], attempts: 0 };
        cluster.replace_script(Some(script));
        assert!(!is_complete(&broker, operation).await, "{operation}");
        assert!(cluster.replace_script(None).unwrap().attempts > 0, "{operation}");
    }
    cluster.kill(NodeId(3));
    cluster.until("node 3 is offline", |_| !broker.core.is_online(NodeId(3))).await;
    assert_eq!(broker.reset_log_time(&context(), true).await.unwrap().missing_nodes, [NodeId(3)]);
    // Once its partitions have new leaders, a node that is down hides nothing.
    for operation in ["list groups", "check a name", "warn before a trim"] {
        flotilla_testkit::until(operation, async || is_complete(&broker, operation).await).await;
    }
}
