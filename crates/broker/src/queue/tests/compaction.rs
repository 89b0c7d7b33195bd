//! Compacted topics reject queue groups, dead letters and republished records without a key.

use super::*;
use crate::admin::Trim;
use crate::fetch::chunks::tests::seal;
use crate::forward::Component;
use crate::queue::manager::append_once::{AppendOnce, UniqueRecord};
use flotilla_types::topic::Cleanup;

#[tokio::test(start_paused = true)]
async fn compacted_records_and_queues_exclude_each_other() {
    let node = node_with(&["a", "b"]).await;
    seal(&node, &[2], &[1]).await;
    let plain = node.topic("plain", 1, TopicSettings::default()).await;
    let settings = TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() };
    let compacted = node.topic("prices", 1, settings).await;
    let create = async |topics: Vec<TopicName>, dead_letter_topic: Option<TopicName>| {
        let policy = Policy { dead_letter_topic, ..Policy::default() };
        let update = UpdateQueue { group: group(), topics, changes: Vec::new(), policy };
        node.broker.update_queue_group(&context(), update).await.err()
    };
    for (name, text) in
        [(compacted.clone(), "prices is compacted"), (topic(), "compacted records before offset 2")]
    {
        let stream = Open { partitions: vec![(name.clone(), PartitionId(0))], ..open("a", Vec::new()) };
        for error in [
            create(vec![plain.clone(), name.clone()], None).await,
            create(vec![plain.clone()], Some(name.clone())).await,
            node.broker.receive(&context(), stream).await.err(),
            node.broker.pull(&context(), Pull { topic: name, ..pull(1) }).await.err(),
        ] {
            let failure = error.unwrap().describe();
            assert_eq!(failure.reason, Reason::InvalidArgument);
            assert!(failure.message.contains(text), "{failure:?}");
        }
    }
    assert_eq!(node.broker.get_queue_group(&context(), &group()).await.unwrap(), None);

    let shard = node.broker.routes().topics[&compacted].partitions[0].shard;
    for (field, expected) in
        [(record::field::VALUE, Err(Reason::InvalidArgument)), (record::field::KEY, Ok(()))]
    {
        let mut bytes = Vec::new();
        record::add_bytes(&mut bytes, field, b"a");
        let replayed = UniqueRecord { id: 1, timestamp: 1, record: bytes.into(), schema_id: None };
        let result = node.broker.queues.call(AppendOnce { shard, records: vec![replayed] }).await;
        assert_eq!(result.map_err(|error| error.describe().reason), expected);
    }

    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(2)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!(create(vec![topic()], None).await, None);
}
