//! Against a small server of each kind. What is sent over plain text, the readers of Jaeger's traces test too.

use super::*;
use flotilla_tls::issue::{Authority, days};
use flotilla_tls::{Accepted, Config, NodeTls, Port, Require};
use flotilla_types::Clock as _;
use flotilla_types::time::SystemClock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const LIMIT: usize = 16;

/// What came in, and what is answered with `body`.
async fn answer(mut stream: Stream, body: &str) -> String {
    let (mut request, mut byte) = (Vec::new(), [0]);
    while !request.ends_with(b"\r\n\r\n") {
        assert_ne!(stream.read(&mut byte).await.unwrap(), 0, "the request is whole");
        request.push(byte[0]);
    }
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all(format!("{head}{body}").as_bytes()).await.unwrap();
    // The client may go without waiting for the end.
    stream.shutdown().await.ok();
    String::from_utf8(request).unwrap()
}

#[tokio::test]
async fn a_server_with_tls_is_asked_if_its_certificate_is_trusted() {
    let home = tempfile::tempdir().unwrap();
    let today = days(SystemClock::new().wall(), 1);
    let authority = Authority::new(today.clone()).unwrap();
    let [ca, _] = authority.own().save(home.path(), "ca", false).unwrap();
    let issued = authority.node("server", &["127.0.0.1".to_owned()]).unwrap();
    let [certificate, key] = issued.save(home.path(), "server", false).unwrap();
    let node =
        NodeTls::open(&Config { certificate, key, ca: ca.clone(), require: Require::Tls }).unwrap().unwrap();
    let acceptor = node.acceptor(Port::Http);

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = Url::parse(&format!("https://{}/keys?of=all", listener.local_addr().unwrap())).unwrap();
    let serve = async |body: &str| {
        let (stream, _) = listener.accept().await.unwrap();
        match acceptor.accept(stream).await {
            Ok(Accepted::Admitted(stream)) => answer(stream, body).await,
            other => format!("{other:?}"),
        }
    };
    let server = WebServer::new(url.clone(), ClientFiles { ca: Some(ca), ..ClientFiles::default() }).unwrap();
    let (got, asked) = tokio::join!(server.get("", LIMIT), serve("{}"));
    assert_eq!(got.unwrap(), (StatusCode::OK, Bytes::from_static(b"{}")));
    assert!(asked.starts_with("GET /keys?of=all HTTP/1.1\r\n"), "{asked}");

    let large = "x".repeat(LIMIT + 1);
    let (got, _) = tokio::join!(server.get("", LIMIT), serve(&large));
    assert_eq!(got.unwrap_err().to_string(), "the response exceeds the limit of 16 bytes");

    let other = Authority::new(today).unwrap();
    let [ca, _] = other.own().save(home.path(), "other", false).unwrap();
    let stranger = WebServer::new(url, ClientFiles { ca: Some(ca), ..ClientFiles::default() }).unwrap();
    let (got, _) = tokio::join!(stranger.get("", LIMIT), serve("{}"));
    let told = got.unwrap_err().to_string();
    assert!(told.contains("not signed by a trusted CA"), "{told}");
}
