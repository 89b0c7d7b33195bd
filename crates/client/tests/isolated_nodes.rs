//! A client does not rely on the metadata of a node that is cut off from the cluster.

use crate::mock::Mock;
use flotilla_client::{Client, Options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_requests_continue_until_a_node_names_the_controller() {
    let mock = Mock::start(3, 1);
    mock.cluster.isolated.lock().extend([0, 1]);
    for _ in 0..20 {
        Client::connect(mock.endpoints(), Options::default()).await.unwrap();
        let requests = std::mem::take(&mut *mock.cluster.metadata_requests.lock());
        assert!(requests.contains(&2), "{requests:?}");
    }
    mock.cluster.isolated.lock().insert(2);
    Client::connect(mock.endpoints(), Options::default()).await.expect("records flow without a controller");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metadata_watch_leaves_a_node_that_becomes_isolated() {
    let mock = Mock::start(3, 1);
    let _client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let first = mock.wait_for_watch(1).await;
    mock.cluster.isolated.lock().insert(first);
    mock.cluster.changed.send_modify(|version| *version += 1);
    assert_ne!(mock.wait_for_watch(2).await, first);
}
