//! A client stays with its first cluster. The mock ignores the cluster id in calls, so only the handshake protects them.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::types::PartitionId;
use flotilla_client::{Class, Client, Error, Options, ProducerOptions, Record};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

fn other_cluster() -> Mock {
    let other = Mock::start(1, 1);
    "second".clone_into(&mut other.cluster.id.lock());
    other
}

fn assert_names_both(error: &Error) {
    assert!(error.is_wrong_cluster() && error.class() == Class::Fatal, "{error}");
    for part in ["cluster mock", "cluster second", "the node at 127.0.0.1:"] {
        assert!(error.message().contains(part), "{error}");
    }
}

/// A port that leads to the current target. A new target ends all connections.
async fn tunnel(target: watch::Receiver<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut target = target.clone();
            tokio::spawn(async move {
                let address = target.borrow_and_update().clone();
                let mut far = TcpStream::connect(address).await.unwrap();
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                    _ = target.changed() => {}
                }
            });
        }
    });
    address
}

/// The first error of a new client. A node that responds late is only detected by the first call to it.
async fn first_error(endpoints: Vec<String>) -> Error {
    let calls = async {
        let admin = Client::connect(endpoints, Options::default()).await?.admin();
        loop {
            admin.health().await?;
        }
    };
    let ended: Result<(), Error> = tokio::time::timeout(PROGRESS, calls).await.expect("an error");
    ended.unwrap_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_among_the_endpoints_or_advertised_addresses_is_an_error() {
    let (first, second) = (Mock::start(1, 1), other_cluster());
    assert_names_both(&first_error([first.endpoints(), second.endpoints()].concat()).await);
    *first.cluster.advertised.lock() = second.endpoints();
    assert_names_both(&first_error(first.endpoints()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn established_connections_do_not_follow_an_address_to_another_cluster() {
    let (first, second) = (Mock::start(1, 1), other_cluster());
    let target = watch::Sender::new(first.endpoints().remove(0));
    let address = tunnel(target.subscribe()).await;
    for mock in [&first, &second] {
        *mock.cluster.advertised.lock() = vec![address.clone()];
    }
    let client = Client::connect([address], Options::default()).await.unwrap();
    let producer =
        client.producer(ProducerOptions { delivery_timeout: PROGRESS, ..ProducerOptions::default() });
    let send = async |value: &str| {
        producer.send_to(TOPIC, PartitionId(0), Record::new(value.to_owned())).await?.await
    };
    send("before").await.unwrap();
    client.admin().health().await.unwrap();

    target.send_replace(second.endpoints().remove(0));
    let switched = async {
        loop {
            match client.admin().health().await {
                Ok(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                Err(error) => return error,
            }
        }
    };
    assert_names_both(&tokio::time::timeout(PROGRESS, switched).await.unwrap());
    let refused: Error = send("after").await.unwrap_err();
    assert!(refused.is_wrong_cluster(), "{refused}");
    assert!(second.values(0).is_empty() && second.cluster.metadata_watches.lock().is_empty());
    assert_eq!(client.cluster_id(), "mock");

    target.send_replace(first.endpoints().remove(0));
    client.admin().health().await.expect("the client continues when its cluster is back");
}
