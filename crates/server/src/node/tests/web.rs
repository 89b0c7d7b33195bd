//! The web port: the registry's REST API, and the limits and checks that precede it.

use super::*;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Sends text and reads until the node closes the connection.
pub(super) async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, text: &str) -> String {
    stream.write_all(text.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut response = Vec::new();
    tokio::time::timeout(PROGRESS, stream.read_to_end(&mut response)).await.unwrap().ok();
    String::from_utf8(response).unwrap()
}

async fn send(node: &Node, text: &str) -> String {
    exchange(TcpStream::connect(node.addresses.web.unwrap()).await.unwrap(), text).await
}

/// Sends `METHOD PATH [BODY]`, and returns the status and the body.
pub(super) async fn rest(node: &Node, line: &str, headers: &[&str]) -> (u16, Value) {
    let mut parts = line.splitn(3, ' ');
    let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let start = format!("{method} {path} HTTP/1.0\r\nContent-Length: {}", body.len());
    let response = send(node, &[&[start.as_str()], headers, &["", body]].concat().join("\r\n")).await;
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap_or_else(|_| body.into()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_have_confluents_format() {
    let dev = dev().await;
    let mut mismatches = Vec::new();
    for line in include_str!("web.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (request, expected) = line.split_once(" => ").unwrap();
        let (status, body) = rest(&dev.node, request, &[]).await;
        let is_expected = match expected.strip_prefix("error ") {
            Some(code) => {
                code.starts_with(&status.to_string()) && body["error_code"].as_u64() == code.parse().ok()
            }
            None => status == 200 && body == serde_json::from_str::<Value>(expected).unwrap(),
        };
        if !is_expected {
            mismatches.push(format!("{line}\n  got {status} {body}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_and_descriptor_of_a_schema_with_references_have_one_id() {
    let dev = dev().await;
    let call = async |line: &str| rest(&dev.node, line, &[]).await.1;
    call(r#"POST /subjects/a%2Fb.proto/versions {"schemaType":"PROTOBUF","schema":"message B {}"}"#).await;
    let text = json!({
        "schemaType": "PROTOBUF",
        "schema": "import 'a/b.proto'; message A { optional B b = 1; }",
        "references": [{"name": "a/b.proto", "subject": "a/b.proto", "version": -1}],
    });
    assert_eq!(call(&format!("POST /subjects/s/versions {text}")).await["id"], 2);
    for path in ["/schemas/ids/2", "/subjects/s/versions/1", "/subjects/s/versions/latest"] {
        assert_eq!(call(&format!("GET {path}")).await["schema"], text["schema"]);
        let descriptor = call(&format!("GET {path}?format=serialized")).await;
        assert!(!descriptor["schema"].as_str().unwrap().contains(' '), "{descriptor}");
        assert_eq!(call(&format!("POST /subjects/s {descriptor}")).await["id"], 2);
        assert_eq!(call(&format!("POST /subjects/s/versions {descriptor}")).await["id"], 2);
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_origins_and_media_types_are_checked() {
    let dev = dev_with(|config| config.listen.web_hosts = vec!["registry.example".to_owned()]).await;
    for (headers, expected) in [
        ("Host: localhost:1", 200),
        ("Host: [::1]:1", 200),
        ("Host: Registry.Example.", 200),
        ("Host: other.example", 421),
        ("Host: 127.0.0.1.other.example", 421),
        ("Host: localhost:1\r\nOrigin: http://localhost:1", 200),
        ("Host: localhost:1\r\nOrigin: http://localhost:2", 403),
        ("Origin: null", 403),
        ("Sec-Fetch-Site: same-origin", 200),
        ("Sec-Fetch-Site: same-site", 403),
        ("Sec-Fetch-Site: cross-site", 403),
        ("Content-Type: application/vnd.schemaregistry.v1+json; charset=utf-8", 200),
        ("Content-Type: text/plain", 415),
        ("Accept: text/html, */*; q=.2", 200),
        ("Accept: text/*", 406),
    ] {
        let (status, body) = rest(&dev.node, r#"PUT /config {"compatibility":"FULL"}"#, &[headers]).await;
        assert_eq!(status, expected, "{headers}: {body}");
    }
    let response = send(&dev.node, "GET / HTTP/1.0\r\nAccept: */*;q=0.5, application/json\r\n\r\n").await;
    for header in ["content-type: application/json", "frame-ancestors 'none'", "nosniff"] {
        assert!(response.contains(header), "{response}");
    }
    let size = (1 << 20) + 1;
    let declared = format!("Content-Length: {size}\r\n\r\n");
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{size:x}\r\n{}\r\n0\r\n\r\n", " ".repeat(size));
    for body in [declared, chunked] {
        let response = send(&dev.node, &format!("PUT /config HTTP/1.1\r\nConnection: close\r\n{body}")).await;
        assert!(response.starts_with("HTTP/1.1 413"), "{response}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_and_idle_clients_are_disconnected() {
    let dev = dev_with(|config| {
        config.limits.idle_timeout = Duration::from_millis(100);
        config.limits.deadline = Duration::from_millis(100);
    })
    .await;
    let cases = [
        ("", None),
        ("GET / HTTP/1.1\r\nHo", None),
        // No handler runs, so the deadline cannot change the status.
        ("GET /unknown HTTP/1.1\r\n\r\n", Some("404")),
        ("PUT /config HTTP/1.1\r\nContent-Length: 9\r\n\r\n{", Some("408")),
    ];
    let responses = futures::future::join_all(cases.map(|(text, _)| send(&dev.node, text))).await;
    for ((text, status), response) in cases.into_iter().zip(responses) {
        assert_eq!(response.get(9..12), status, "{text}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_continues_its_callers_trace() {
    let (dev, trace) = (dev().await, "ab".repeat(16));
    rest(&dev.node, "GET /schemas/ids/7", &[&format!("traceparent: 00-{trace}-00000000000000cd-01")]).await;
    let request = v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::TraceId(trace)) };
    let spans = ClusterClient::new(dev.channel.clone()).get_trace(request).await.unwrap().into_inner().spans;
    let span = spans.iter().find(|span| span.name == "GET /schemas/ids/{id}").unwrap();
    assert_eq!((span.parent_span_id.as_str(), span.failed), ("00000000000000cd", true));
    dev.node.stop().await;
}

#[test]
fn only_an_automatic_port_is_replaced_if_it_is_in_use() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = config("unused".as_ref());
    config.listen.web = taken.local_addr().unwrap().to_string();
    assert!(matches!(ports::bind_all(&config), Err(StartError::Listen { key: "listen.web", .. })));
    config.web_is_automatic = true;
    assert_ne!(ports::bind_all(&config).unwrap().1.web.unwrap(), taken.local_addr().unwrap());
    config.listen.web.clear();
    assert_eq!(ports::bind_all(&config).unwrap().1.web, None);
}
