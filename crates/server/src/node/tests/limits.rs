//! The node's `limits.message_bytes` bounds both batches and the topics' `max_batch_bytes`.

use super::*;

const LIMIT: i32 = 64 << 10;

fn topic(max_batch_bytes: i32) -> Option<v1::Topic> {
    let config = Some(v1::TopicConfig { max_batch_bytes, ..Default::default() });
    Some(v1::Topic { topic: "t".to_owned(), partition_count: 1, config, ..Default::default() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_nodes_batch_limit_applies_to_settings_and_batches() {
    let dev =
        dev_with(|config| config.limits.message_bytes = flotilla_types::bytesize::ByteSize(LIMIT as u64))
            .await;
    let mut admin = AdminClient::new(dev.channel.clone());
    let expected =
        "config.max_batch_bytes is 65537, expected at most 65536 (limits.message_bytes of this node)";

    let too_large = v1::CreateTopicRequest { topic: topic(LIMIT + 1), validate_only: false };
    let status = admin.create_topic(too_large).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::InvalidArgument, expected));
    create(&dev.channel, "t", 1).await;

    let updates = [
        ("config", LIMIT + 1, Some(expected)),
        ("config.max_batch_bytes", LIMIT + 1, Some(expected)),
        ("config.retention", LIMIT + 1, None),
        ("config.max_batch_bytes", LIMIT, None),
    ];
    for (path, bytes, error) in updates {
        let update_mask = Some(prost_types::FieldMask { paths: vec![path.to_owned()] });
        let update = v1::UpdateTopicRequest { topic: topic(bytes), update_mask, ..Default::default() };
        let status = admin.update_topic(update).await.err();
        assert_eq!(status.as_ref().map(tonic::Status::message), error, "{path} {bytes}");
    }

    let value = "x".repeat(100);
    let responses = produce(&dev.channel, vec![request(1, "t", 0, &vec![value.as_str(); 700])]).await;
    let message = &responses[0].error.as_ref().unwrap().message;
    assert_eq!(message, "batch has 72800 bytes, limit 66560 on this node (limits.message_bytes)");
    dev.node.stop().await;
}
