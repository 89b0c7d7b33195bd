//! Offset commits, fetches, deletion and expiry.

use super::*;
use crate::admin::Rule;
use crate::context::Context;
use crate::groups::{CommitOffsets, Holder};
use crate::testing::administrator;
use flotilla_types::{Principal, ProducerEpoch, ProducerId, TransactionalId};

async fn delete(broker: &Broker, topic: &str) -> Result<(), Error> {
    broker.delete_kafka_offsets(&context(), &group(), vec![(topic.to_owned(), 0)]).await?.remove(0)
}

#[tokio::test(start_paused = true)]
async fn each_partition_of_a_commit_has_its_own_result() {
    let Node { broker, .. } = &start_node().await;
    assert_eq!(fetch(broker, "orders").await, Ok(None));
    let with_metadata = |partition, len| OffsetCommit {
        metadata: "m".repeat(len),
        leader_epoch: Some(3),
        ..offset_commit("orders", partition, 99)
    };
    let cases = [
        (with_metadata(0, 4096), Ok(())),
        (with_metadata(1, 4097), Err(Error::OffsetMetadataTooLarge)),
        (offset_commit("orders", 2, 0), Err(Error::UnknownTopicOrPartition)),
        (offset_commit("orders", -1, 0), Err(Error::UnknownTopicOrPartition)),
        (offset_commit("missing", 0, 0), Err(Error::UnknownTopicOrPartition)),
        (offset_commit("a/b", 0, 0), Err(Error::UnknownTopicOrPartition)),
    ];
    let (offsets, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(broker.commit_kafka_offsets(&context(), &group(), no_member(), offsets).await, Ok(expected));
    let all = broker.fetch_kafka_offsets(&context(), &group(), None, false).await.unwrap();
    let stored =
        OffsetCommit { topic_id: Some(broker.routes().topics["orders"].id), ..with_metadata(0, 4096) };
    assert_eq!((all.len(), &all[0].result), (1, &Ok(Some(stored))));
    assert_eq!(broker.get_group(&context(), group()).await.unwrap().lag, Some(0));
    assert_eq!(
        broker.fetch_kafka_offsets(&context(), &group(), Some(Vec::new()), false).await,
        Ok(Vec::new())
    );
    assert_eq!(fetch(broker, "missing").await, Ok(None));
    commit(broker, no_member(), offset_commit("orders", 0, -1)).await.unwrap();
    assert_eq!(fetch(broker, "orders").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn offsets_require_access_to_their_topic() {
    let Node { broker, .. } = &start_node().await;
    commit(broker, no_member(), offset_commit("orders", 0, 0)).await.unwrap();
    for operation in ["read", "describe", "delete"] {
        let (resource, operations) = ("group:g".parse().unwrap(), operation.parse().unwrap());
        broker
            .grant(&administrator(), Rule { principal: "billing".to_owned(), resource, operations })
            .await
            .unwrap();
    }
    broker.core.freshen().await.unwrap();
    let (caller, id) = (Context { principal: Principal::Named("billing".into()), ..context() }, group());
    for topic in ["orders", "missing"] {
        let denied = Ok(vec![Err(Error::TopicAuthorizationFailed)]);
        let partitions = vec![(topic.to_owned(), 0)];
        assert_eq!(
            broker.commit_kafka_offsets(&caller, &id, no_member(), vec![offset_commit(topic, 0, 1)]).await,
            denied
        );
        assert_eq!(broker.delete_kafka_offsets(&caller, &id, partitions.clone()).await, denied);
        let fetched = broker.fetch_kafka_offsets(&caller, &id, Some(partitions), false).await.unwrap();
        assert_eq!(fetched[0].result, Err(Error::TopicAuthorizationFailed));
    }
    assert_eq!(broker.fetch_kafka_offsets(&caller, &id, None, false).await, Ok(Vec::new()));
    assert_eq!(fetch(broker, "orders").await, Ok(Some(0)));
}

#[tokio::test(start_paused = true)]
async fn a_pending_offset_is_unstable() {
    let Node { broker, .. } = &start_node().await;
    commit(broker, no_member(), offset_commit("orders", 0, 7)).await.unwrap();
    let holder =
        Holder { id: TransactionalId::new("t").unwrap(), producer: ProducerId(1), epoch: ProducerEpoch(1) };
    let offsets = vec![offset_commit("orders", 0, 0)];
    let pending =
        CommitOffsets { group: group(), member: None, number: 0, transaction: Some(holder), offsets };
    assert!(broker.commit_offsets(&context(), pending).await.unwrap().is_empty());
    assert_eq!(fetch(broker, "orders").await, Err(Error::UnstableOffsetCommit));
    for (require_stable, expected) in [(true, Err(Error::UnstableOffsetCommit)), (false, Ok(7))] {
        let mut all = broker.fetch_kafka_offsets(&context(), &group(), None, require_stable).await.unwrap();
        assert_eq!(all.remove(0).result.map(|offset| offset.unwrap().offset), expected);
    }
    assert_eq!(broker.delete_kafka_group(&context(), &group()).await, Err(Error::NonEmptyGroup));
}

#[tokio::test(start_paused = true)]
async fn only_offsets_that_no_member_can_be_using_expire_or_are_deleted() {
    let opaque = Join { protocols: vec![("range".to_owned(), Bytes::new())], ..join_request("") };
    let connect = Join { protocol_type: "connect".to_owned(), ..join_request("") };
    for (request, error, is_decoded) in [
        (join_request(""), Error::GroupSubscribedToTopic, true),
        (opaque, Error::GroupSubscribedToTopic, false),
        (connect, Error::NonEmptyGroup, false),
    ] {
        let node = start_node().await;
        let broker = &node.broker;
        assert_eq!(delete(broker, "orders").await, Err(Error::GroupIdNotFound));
        let member = join(broker, request).await.unwrap();
        sync(broker, &member).await.unwrap();
        for topic in ["orders", "other"] {
            commit(broker, identity(&member), offset_commit(topic, 0, 0)).await.unwrap();
        }
        // The retention time starts with the first check.
        for has_expired in [false, is_decoded] {
            node.skip(broker.core.config.groups.offsets_expiry + SECOND);
            broker.groups.expire_offsets().await;
            assert_eq!(fetch(broker, "other").await.unwrap().is_none(), has_expired);
        }
        assert_eq!(delete(broker, "other").await.is_ok(), is_decoded);
        assert_eq!(delete(broker, "orders").await, Err(error));
        assert_eq!(fetch(broker, "orders").await, Ok(Some(0)));
        leave(broker, member.member.as_str()).await.unwrap();
        delete(broker, "orders").await.unwrap();
        assert_eq!(fetch(broker, "orders").await, Ok(None));
        broker.delete_kafka_group(&context(), &group()).await.unwrap();
    }
}
