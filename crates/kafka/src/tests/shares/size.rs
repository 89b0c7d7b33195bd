//! A share session is bounded by memory, not by the partitions of a native fetch.

use super::*;

const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

fn open(topic: Uuid, partitions: i32) -> ShareFetchRequest {
    let mut request = share_fetch(topic, 0, &[]).with_max_bytes(1 << 20);
    request.topics[0].partitions =
        (0..partitions).map(|index| wire::FetchPartition::default().with_partition_index(index)).collect();
    request
}

#[tokio::test(start_paused = true)]
async fn a_session_has_all_partitions_or_is_refused_with_a_warning() {
    // The sessions may have 8,192 partitions together. Those that do not exist count too.
    let config = Config {
        fetch_max_partitions: 2,
        read_bytes: flotilla_types::bytesize::ByteSize(32 << 20),
        ..testing::config()
    };
    let (node, mut client) = groups::start_with(config).await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    let topic = subscribe(&mut client, &[TOPIC]).await;
    sleep(SECOND).await;
    for partition in 0..3 {
        assert_eq!(client.produce(&produce_request(partition, batch("a"))).await, (0, 0));
    }
    let response = client.call(1, &open(topic, 8_000)).await;
    assert_eq!(
        response.responses[0]
            .partitions
            .iter()
            .filter(|partition| !partition.acquired_records.is_empty())
            .count(),
        3
    );

    let (mut large, mut small) = (client.another(), client.another());
    let other =
        |partitions| open(topic, partitions).with_member_id(Some(groups::id(&format!("m{partitions}")).0));
    let refused = large.call(1, &other(2_000)).await;
    assert_eq!(refused.error_code, SHARE_SESSION_LIMIT_REACHED);
    assert!(refused.error_message.unwrap().contains("8000 of 8192"));
    assert_eq!(small.call(1, &other(1_024)).await.error_code, 0);
    until("the warning", async || {
        let health = format!("{:?}", node.broker.health(&testing::context()).await.unwrap());
        if health.contains("share_partitions") { Ok(()) } else { Err(health) }
    })
    .await;

    assert_eq!(client.call(1, &share_acknowledge(-1)).await.error_code, 0);
    assert_eq!(large.call(1, &other(2_000)).await.error_code, 0);
}
