//! A refusal by a limit of a port reaches the client, the metric and health.

use super::addresses::health_detail;
use super::sqs::sqs;
use super::web::{exchange, rest};
use super::*;
use flotilla_testkit::until;
use serde_json::json;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const LIMIT: u32 = 8;

async fn await_health(node: &Node, cause: &str) {
    until(cause, async || health_detail(node, "refusals").await.contains(cause)).await;
    let health = node.broker.health(&flotilla_broker::Context::internal()).await.unwrap();
    assert_ne!(health.status, flotilla_broker::health::Status::Healthy);
}

async fn metrics(node: &Node) -> String {
    exchange(TcpStream::connect(node.addresses.http).await.unwrap(), "GET /metrics HTTP/1.0\r\n\r\n").await
}

async fn refused_count(node: &Node, listener: &str) -> u64 {
    let series = format!("flotilla_server_connections_refused_total{{listener=\"{listener}\"}} ");
    metrics(node).await.lines().find_map(|line| line.strip_prefix(series.as_str())).unwrap().parse().unwrap()
}

/// Opens as many silent connections as the port accepts. A listener accepts connections in order.
async fn fill(node: &Node, listener: &str, address: SocketAddr) -> Vec<TcpStream> {
    let series = format!("flotilla_server_connections{{listener=\"{listener}\"}}");
    until("the listener", async || metrics(node).await.contains(&series)).await;
    let mut connections = Vec::new();
    for _ in 0..LIMIT {
        connections.push(TcpStream::connect(address).await.unwrap());
    }
    connections
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_port_reports_its_connection_limit() {
    let dev = dev_with(|config| {
        "127.0.0.1:0".clone_into(&mut config.listen.kafka);
        config.limits.handshake_timeout = PROGRESS;
        config.limits.drain_timeout = Duration::from_millis(100);
        config.limits.connections = LIMIT;
        config.limits.web_connections = LIMIT;
        config.limits.kafka_connections = LIMIT;
        config.peer.connections = LIMIT;
    })
    .await;
    let (node, at) = (&dev.node, dev.node.addresses);
    assert_eq!(health_detail(node, "refusals").await, "no port has reached a limit in the last minute");
    for (listener, setting, address) in [
        ("client", "limits.connections", at.client),
        ("peer", "peer.connections", at.peer),
        ("web", "limits.web_connections", at.web.unwrap()),
        ("kafka", "limits.kafka_connections", at.kafka.unwrap()),
    ] {
        let _open = fill(node, listener, address).await;
        let cause = format!("the {listener} port has reached {setting} = {LIMIT}");
        match listener {
            "web" => assert_web_refuses(node, &cause).await,
            "kafka" => drop(TcpStream::connect(address).await.unwrap().read_u8().await.unwrap_err()),
            _ => {
                let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
                let request = v1::GetMetadataRequest::default();
                let status = ClusterClient::new(channel).get_metadata(request).await.unwrap_err();
                assert!(status.message().contains(&cause), "{status:?}");
                assert_eq!(status.get_error_details().error_info().unwrap().reason, "OVERLOADED");
            }
        }
        await_health(node, &cause).await;
        assert!(refused_count(node, listener).await > 0, "{listener}");
    }
    dev.node.stop().await;
}

async fn assert_web_refuses(node: &Node, cause: &str) {
    for (line, header, pointer, expected) in [
        (
            "POST / {}",
            "X-Amz-Target: AmazonSQS.SendMessage",
            "/__type",
            json!("com.amazonaws.sqs#RequestThrottled"),
        ),
        ("POST /v1/topics/t/records {}", "Accept: */*", "/error/reason", json!("OVERLOADED")),
        ("GET /subjects", "Accept: */*", "/error_code", json!(503)),
        ("GET /console/", "Accept: text/html", "/error_code", json!(503)),
    ] {
        let (status, body) = rest(node, line, &[header]).await;
        assert_eq!((status, body.pointer(pointer)), (503, Some(&expected)), "{line}: {body}");
        assert!(body.to_string().contains(cause), "{line}: {body}");
    }
}

/// A request that keeps its connection open, unless the node closes it.
fn request_text(line: &str, headers: &str, body: &str) -> String {
    format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_long_polls_leave_connections_to_other_requests() {
    const CAUSE: &str = "waiting long polls have reached their 14 of limits.web_connections = 16";
    let dev = dev_with(|config| {
        config.limits.web_connections = 16;
        config.limits.drain_timeout = Duration::from_millis(100);
    })
    .await;
    let (node, address) = (&dev.node, dev.node.addresses.web.unwrap());
    sqs(node, "CreateQueue", &json!({"QueueName": "idle"}), &[]).await.unwrap();
    let busy =
        sqs(node, "CreateQueue", &json!({"QueueName": "busy"}), &[]).await.unwrap()["QueueUrl"].clone();
    let receive = json!({"QueueUrl": busy, "WaitTimeSeconds": 20});
    let send = json!({"QueueUrl": busy, "MessageBody": "a"});
    // The queue has a leader from here on.
    sqs(node, "SendMessage", &send, &[]).await.unwrap();
    assert_eq!(sqs(node, "ReceiveMessage", &receive, &[]).await.unwrap()["Messages"][0]["Body"], "a");

    let (_, sent) =
        rest(node, r#"POST /v1/queues/busy/jobs {"records":[{"value":"b","delay":"1h"}]}"#, &[]).await;
    let wait = json!({"jobs": sent["results"], "wait": "20s"});

    let mut waiting = Vec::new();
    for _ in 0..14 {
        let mut connection = TcpStream::connect(address).await.unwrap();
        let poll = request_text("POST /v1/queues/idle/pull", "", r#"{"topic": "idle", "wait": "60s"}"#);
        connection.write_all(poll.as_bytes()).await.unwrap();
        waiting.push(connection);
    }
    until("the polls", async || metrics(node).await.contains("flotilla_queue_waiting 14")).await;

    for (line, headers, body, expected) in [
        ("POST /", "X-Amz-Target: AmazonSQS.ReceiveMessage\r\n", receive.to_string(), "RequestThrottled"),
        ("POST /v1/queues/idle/pull", "", json!({"topic": "idle", "wait": "20s"}).to_string(), "OVERLOADED"),
        ("POST /v1/queues/busy/wait", "", wait.to_string(), "OVERLOADED"),
        ("GET /v1/topics/idle/records?wait=20s", "", String::new(), "OVERLOADED"),
    ] {
        let response =
            exchange(TcpStream::connect(address).await.unwrap(), &request_text(line, headers, &body)).await;
        let parts = ["HTTP/1.1 503", "connection: close", expected, CAUSE];
        assert!(parts.iter().all(|part| response.contains(part)), "{line}: {response}");
    }
    await_health(node, CAUSE).await;
    assert_eq!(refused_count(node, "web").await, 4);

    // Sends, polls without a wait, and long polls that need not wait are served.
    assert_eq!(sqs(node, "ReceiveMessage", &json!({"QueueUrl": busy}), &[]).await, Ok(json!({})));
    sqs(node, "SendMessage", &send, &[]).await.unwrap();
    let received = until("a message", async || sqs(node, "ReceiveMessage", &receive, &[]).await).await;
    assert_eq!(received["Messages"][0]["Body"], "a");

    drop(waiting);
    until("a free permit", async || rest(node, "GET /v1/topics/idle/records?wait=10ms", &[]).await.0 == 200)
        .await;
    dev.node.stop().await;
}
