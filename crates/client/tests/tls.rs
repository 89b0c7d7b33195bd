//! A client that wants TLS and a cluster that has none: said at once, and in words.

use crate::mock::Mock;
use flotilla_client::{Client, Options, Tls};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_without_tls_is_told_from_one_that_is_away() {
    let mock = Mock::start(2, 1);
    let addresses = mock.endpoints().into_iter().map(|endpoint| format!("https://{endpoint}"));
    let refused = Client::connect(addresses, Options::default()).await.unwrap_err();
    assert_eq!(refused.metadata().get("tls").map(String::as_str), Some("no_tls"), "{refused}");
    assert!(refused.is_about_tls() && refused.message().contains("does not use TLS"), "{refused}");

    let tls = Tls { ca: Some("/no/such/ca.crt".into()), ..Tls::default() };
    let options = Options { tls: Some(tls), ..Options::default() };
    let refused = Client::connect(mock.endpoints(), options).await.unwrap_err();
    assert!(refused.message().starts_with("/no/such/ca.crt: No such file"), "{refused}");
}
