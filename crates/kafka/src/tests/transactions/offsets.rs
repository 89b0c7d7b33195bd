//! Offsets that are committed in a transaction.

use super::{offset_codes, start};
use crate::groups::text;
use crate::tests::groups::{GROUP, committed, id, join, sync};
use crate::tests::{Client, TOPIC, consumers, name};
use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;

/// Returns the error code and the offset of partitions 0 and 1.
async fn stable(client: &mut Client) -> Vec<(i16, i64)> {
    let topic = OffsetFetchRequestTopic::default().with_name(name(TOPIC)).with_partition_indexes(vec![0, 1]);
    let request = OffsetFetchRequest::default()
        .with_group_id(id(GROUP))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let topic = client.call(7, &request).await.topics.remove(0);
    topic.partitions.iter().map(|partition| (partition.error_code, partition.committed_offset)).collect()
}

#[tokio::test(start_paused = true)]
async fn offsets_are_unstable_until_the_transaction_ends() {
    let (_node, mut client, producer) = start().await;
    let mut stored = (0, -1, -1, String::new());
    for version in 0..=3_i16 {
        for (offset, commit) in [(99, false), (i64::from(version), true)] {
            assert_eq!(client.call(version, &producer.group()).await.error_code, 0);
            assert_eq!(offset_codes(&mut client, version, &producer.offset(offset)).await, [0]);
            assert_eq!(stable(&mut client).await, [(88, -1), (0, -1)]);
            assert_eq!(committed(&mut client, 9, GROUP, Some(vec![0])).await, (0, vec![stored.clone()]));
            producer.complete(&mut client, commit).await;
            if commit {
                stored = (0, offset, if version >= 2 { 1 } else { -1 }, "note".to_owned());
            }
            assert_eq!(stable(&mut client).await, [(0, stored.1), (0, -1)]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_is_checked_only_if_the_request_names_one() {
    let (_node, mut client, producer) = start().await;
    let instance = Some(text("pod-1"));
    let member = client.call(5, &join(GROUP).with_group_instance_id(instance.clone())).await;
    assert_eq!(client.call(5, &sync(GROUP, &member)).await.error_code, 0);
    assert_eq!(client.call(3, &producer.group()).await.error_code, 0);
    let of_member = |offset| {
        producer
            .offset(offset)
            .with_member_id(member.member_id.clone())
            .with_generation_id(member.generation_id)
    };
    for (request, code) in [
        (producer.offset(1), 0),
        (of_member(2), 0),
        (of_member(3).with_generation_id(99), 22),
        (of_member(4).with_member_id(text("other")), 25),
        (of_member(5).with_member_id(text("other")).with_group_instance_id(instance), 82),
    ] {
        assert_eq!(offset_codes(&mut client, 3, &request).await, [code]);
    }
    producer.complete(&mut client, true).await;
    assert_eq!(stable(&mut client).await[0], (0, 2));
}

#[tokio::test(start_paused = true)]
async fn a_member_with_server_side_assignment_is_fenced_by_its_epoch() {
    let (_node, mut client, producer) = start().await;
    for member in ["a", "b", "c"] {
        assert_eq!(client.call(1, &consumers::join(member)).await.error_code, 0);
    }
    assert_eq!(client.call(3, &producer.group()).await.error_code, 0);
    // Member a owns the partition in epoch 1, and the group is in epoch 3.
    let senders = [("", -1, 0), ("a", 1, 0), ("a", 3, 22), ("b", 2, 22), ("d", 3, 25)];
    for (offset, (member, epoch, code)) in (1..).zip(senders) {
        let request = producer.offset(offset).with_member_id(text(member)).with_generation_id(epoch);
        assert_eq!(offset_codes(&mut client, 3, &request).await, [code], "{member} {epoch}");
    }
    producer.complete(&mut client, true).await;
    assert_eq!(stable(&mut client).await[0], (0, 2));
}

#[tokio::test(start_paused = true)]
async fn invalid_offsets_fail_individually() {
    let (_node, mut client, producer) = start().await;
    let mut request = producer.offset(5);
    let valid = request.topics[0].partitions[0].clone();
    request.topics[0].partitions.extend([
        valid.clone().with_partition_index(9),
        valid.with_partition_index(1).with_committed_metadata(Some(text("m".repeat(30_000)))),
    ]);
    assert_eq!(client.call(3, &producer.group()).await.error_code, 0);
    assert_eq!(offset_codes(&mut client, 3, &request).await, [0, 3, 12]);
    producer.complete(&mut client, true).await;
    assert_eq!(stable(&mut client).await, [(0, 5), (0, -1)]);
}
