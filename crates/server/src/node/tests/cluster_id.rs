//! A node refuses calls that name another cluster.

use super::*;
use flotilla_proto::cluster_id::{HEADER, QUERY};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_for_another_cluster_changes_nothing() {
    let dev = dev().await;
    let own = dev.node.broker.cluster().to_string();
    let other = uuid::Uuid::from_u128(9).to_string();
    for (id, is_accepted) in [(other.as_str(), false), (QUERY, false), ("", false), (own.as_str(), true)] {
        let topic = v1::Topic { topic: "t".to_owned(), partition_count: 1, ..Default::default() };
        let mut request =
            tonic::Request::new(v1::CreateTopicRequest { topic: Some(topic), validate_only: false });
        request.metadata_mut().insert(HEADER, id.parse().unwrap());
        let created = AdminClient::new(dev.channel.clone()).create_topic(request).await;
        assert_eq!(created.is_ok(), is_accepted, "{id:?}: {created:?}");
        if let Err(status) = created {
            assert_eq!(status.metadata().get(HEADER).unwrap().to_str().unwrap(), own);
            let address = dev.node.addresses.client.to_string();
            for part in [id, own.as_str(), address.as_str()] {
                assert!(status.message().contains(part), "{status:?}");
            }
            assert!(dev.node.broker.routes().topics.is_empty());
        }
    }
    dev.node.stop().await;
}
