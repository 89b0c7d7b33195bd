//! Wrong ports are not retried, and errors distinguish advertised addresses from bootstrap endpoints.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::types::PartitionId;
use flotilla_client::{Class, Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use flotilla_testkit::eventually;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};
use tokio_stream::wrappers::TcpListenerStream;

/// A server that sends `response` to every request and closes the connection.
async fn responding(response: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 4096]).await;
            stream.write_all(response.as_bytes()).await.ok();
        }
    });
    address
}

async fn other_grpc_service() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder().add_routes(tonic::service::Routes::default());
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    address
}

/// An address that refuses connections. The socket reserves it.
fn refusing() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

#[tokio::test]
async fn a_wrong_port_is_fatal_unless_another_endpoint_works() {
    let mock = Mock::start(1, 1);
    let peer = "HTTP/1.1 400 Bad Request\r\nflotilla-port: peer; client=17; peer=18; node=1; later=x\r\n\r\n";
    for (address, kind, expected) in [
        (responding(peer).await, "peer", "the peer port of a node; its client port is 17"),
        (responding("HTTP/1.1 404 Not Found\r\n\r\n").await, "http", "an HTTP server; use the port in"),
        (responding("SSH-2.0-OpenSSH_9.2\r\n").await, "other", "does not speak gRPC"),
        (other_grpc_service().await, "grpc", "another gRPC service"),
    ] {
        let error = Client::connect([&address], Options::default()).await.unwrap_err();
        assert!(error.class() == Class::Fatal && error.message().contains(expected), "{error}");
        assert_eq!(error.metadata()["wrong_port"], kind);
        let client =
            Client::connect([address, mock.endpoints().remove(0)], Options::default()).await.unwrap();
        client.admin().health().await.unwrap();
    }
}

#[tokio::test]
async fn a_failure_that_may_be_transient_is_retried() {
    let (_reserved, refused) = refusing();
    for endpoints in [
        vec![refused.clone()],
        vec![refused, other_grpc_service().await],
        vec![responding("").await],
        vec![format!("https://{}", responding("").await)],
        vec![responding("HTTP/1.1 503 Service Unavailable\r\n\r\n").await],
    ] {
        let options = Options { call_timeout: Duration::from_millis(200), ..Options::default() };
        let error = Client::connect(endpoints, options).await.unwrap_err();
        assert!(error.class() == Class::Retriable && error.is_unreachable(), "{error}");
        assert!(error.message().starts_with("cannot reach any of"), "{error}");
        for text in ["os error", "h2 ", "transport error", "advertises"] {
            assert!(!error.message().contains(text), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_at_an_advertised_address_names_the_node_and_the_setting() {
    let ((_reserved, refused), other) = (refusing(), other_grpc_service().await);
    // Each case waits for several backoffs, so they run concurrently, each with its own cluster.
    let check = async |advertise: &dyn Fn(String, String) -> Vec<String>, expected: &str| {
        let mock = Mock::start(2, 1);
        let [first, second]: [String; 2] = mock.endpoints().try_into().unwrap();
        let advertised = advertise(first.clone(), second);
        mock.cluster.advertised.lock().clone_from(&advertised);
        let explains = |error: &flotilla_client::Error| {
            [expected, &advertised[0], "advertise.client"].iter().all(|part| error.message().contains(part))
                && error.metadata().get("advertised_by").is_some_and(|node| node == "1")
        };
        let client = Client::connect([&first], Options::default()).await.unwrap();
        client.admin().health().await.unwrap();

        let mut consumer = client.consumer(ConsumerOptions::default());
        consumer.assign(TOPIC, PartitionId(0), Position::Start).unwrap();
        eventually(expected, || consumer.trouble().iter().any(|(.., error)| explains(error))).await;

        let worker = client.queue("billing").topics([TOPIC]).start().unwrap();
        eventually(expected, || worker.trouble().iter().any(|(.., error)| explains(error))).await;

        let delivery_timeout = Duration::from_millis(200);
        let producer = client.producer(ProducerOptions { delivery_timeout, ..ProducerOptions::default() });
        let send = async || producer.send(TOPIC, Record::new("v")).await.unwrap().await.unwrap_err();
        tokio::time::timeout(PROGRESS, async { while !explains(&send().await) {} }).await.expect(expected);
    };
    futures::future::join_all([
        check(&|_, _| vec![refused.clone()], "connection refused; node 1 advertises this address"),
        check(&|_, _| vec![other.clone()], "by default; node 1 advertises this address"),
        check(&|_, second| vec![second], "nodes 1 and 2 both advertise"),
        check(&|first, second| vec![second, first], "but that address reaches node 2"),
    ])
    .await;
}
