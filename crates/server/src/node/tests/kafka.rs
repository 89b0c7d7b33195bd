//! The Kafka port of a whole node, and Kafka clients at its gRPC ports.

use super::{config, dev_with};
use crate::node::{StartError, ports};
use crate::testing::PROGRESS;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Version 0 of `Metadata` for all topics, with correlation id 7. It is shorter than the HTTP/2 preface.
const METADATA: [u8; 18] = [0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_kafka_port_responds_and_it_reports_the_advertised_address() {
    let dev = dev_with(|config| {
        "127.0.0.1:0".clone_into(&mut config.listen.kafka);
        "localhost:258".clone_into(&mut config.kafka.advertise);
        // The gRPC ports must close the connection without this timeout.
        config.limits.handshake_timeout = PROGRESS * 2;
    })
    .await;
    let mut routes = dev.node.broker.watch_routes();
    drop(
        timeout(PROGRESS, routes.wait_for(|routes| !routes.kafka_addresses.is_empty()))
            .await
            .unwrap()
            .unwrap(),
    );

    let at = dev.node.addresses;
    let mut stream = TcpStream::connect(at.kafka.unwrap()).await.unwrap();
    stream.write_all(&METADATA).await.unwrap();
    let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
    stream.read_exact(&mut response).await.unwrap();
    // The correlation id, one broker with its id, host and port, and no topics.
    assert_eq!(response, b"\0\0\0\x07\0\0\0\x01\0\0\0\x01\0\x09localhost\0\0\x01\x02\0\0\0\0");

    for address in [at.client, at.peer] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&METADATA).await.unwrap();
        timeout(PROGRESS, stream.read_u8()).await.unwrap().unwrap_err();
    }
    dev.node.stop().await;
}

#[test]
fn only_an_automatic_port_is_replaced_if_it_is_in_use() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = config("unused".as_ref());
    assert_eq!(ports::bind_all(&config).unwrap().1.kafka, None);
    config.listen.kafka = taken.local_addr().unwrap().to_string();
    assert!(matches!(ports::bind_all(&config), Err(StartError::Listen { key: "listen.kafka", .. })));
    config.kafka_is_automatic = true;
    assert_ne!(ports::bind_all(&config).unwrap().1.kafka.unwrap(), taken.local_addr().unwrap());
}
