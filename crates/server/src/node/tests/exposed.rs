//! What other hosts, web sites and readers can see.

use super::addresses::health_detail;
use super::web::rest;
use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_names_a_port_that_is_exposed_on_purpose() {
    let dev = dev_with(|config| {
        (config.listen.web, config.listen.insecure) = ("0.0.0.0:0".to_owned(), true);
    })
    .await;
    let access = health_detail(&dev.node, "access").await;
    assert!(access.starts_with("insecure: listen.web gives other hosts full access"), "{access}");
    assert!(!access.contains("loopback"), "{access}");
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_port_checks_the_host_only_on_loopback() {
    for (address, unknown) in [("127.0.0.1:0", "421"), ("0.0.0.0:0", "200")] {
        let dev = dev_with(|config| {
            address.clone_into(&mut config.listen.http);
            config.listen.web_hosts = vec!["proxy.example".to_owned()];
        })
        .await;
        let port = dev.node.addresses.http.port();
        for (host, expected) in [
            ("localhost:1", "200"),
            ("127.0.0.1", "200"),
            ("proxy.example", "200"),
            ("other.example", unknown),
        ] {
            for path in ["/metrics", "/healthz"] {
                let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n");
                stream.write_all(request.as_bytes()).await.unwrap();
                let mut response = String::new();
                stream.read_to_string(&mut response).await.unwrap();
                assert_eq!(response.get(9..12), Some(expected), "{address}, {host}, {path}");
            }
        }
        dev.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn baggage_is_not_stored_by_default() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let trace = "ab".repeat(16);
    let parent = format!("traceparent: 00-{trace}-00000000000000cd-00");
    let send = r#"POST /v1/topics/t/records {"records":[{"value":"v"}]}"#;
    assert_eq!(rest(&dev.node, send, &[parent.as_str(), "baggage: user=ann"]).await.0, 200);
    let page = rest(&dev.node, "GET /v1/topics/t/records?from=start", &[]).await.1.to_string();
    assert!(page.contains(&trace) && !page.contains("baggage"), "{page}");
    dev.node.stop().await;
}
