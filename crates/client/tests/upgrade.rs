//! A call that only upgraded nodes implement reaches one of them.

use crate::mock::Mock;
use flotilla_client::types::Reason;
use flotilla_client::{Client, Options};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_a_call_are_skipped() {
    let mut mock = Mock::start(3, 1);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    let error = admin.features().await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::UnsupportedVersion));
    assert!(error.message().starts_with("no node implements this call"), "{error}");

    *mock.cluster.upgraded.lock() = Some(2);
    // The first node of each call is random.
    for _ in 0..20 {
        assert_eq!(admin.features().await.unwrap().detail, "from node 2");
    }

    mock.kill(2);
    assert_eq!(admin.features().await.unwrap_err().reason(), Some(Reason::UnsupportedVersion));
}
