//! Against a small HTTP server that answers as Jaeger 2 does.

use super::*;
use crate::trace::testing::{TEN, id, trace};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const SOON: Duration = Duration::from_secs(10);
const ANSWER: &str = include_str!("testdata/answer.json");
/// As Jaeger says that it does not know a trace.
const UNKNOWN: &str =
    r#"{"data":null,"total":0,"limit":0,"offset":0,"errors":[{"code":404,"msg":"trace not found"}]}"#;

/// Asks a server that gives one answer; with what it was asked.
async fn asked(base: &str, status: &str, body: &[u8]) -> (Result<Vec<TraceSpan>, Failed>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}{base}", listener.local_addr().unwrap());
    let head = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let (mut request, mut bytes) = (Vec::new(), [0; 1024]);
        while !request.ends_with(b"\r\n\r\n") {
            let count = stream.read(&mut bytes).await.unwrap();
            assert_ne!(count, 0, "the request is whole");
            request.extend_from_slice(&bytes[..count]);
        }
        stream.write_all(head.as_bytes()).await.unwrap();
        // The client may close the connection before it has read everything.
        stream.write_all(body).await.ok();
        String::from_utf8(request).unwrap()
    };
    let jaeger = Jaeger::parse(&url).unwrap();
    tokio::join!(jaeger.trace(trace(), SOON), serve)
}

#[tokio::test]
async fn spans_read_as_jaeger_tells_them() {
    let (spans, request) = asked("/jaeger/", "200 OK", ANSWER.as_bytes()).await;
    let path = "GET /jaeger/api/traces/4bf92f3577b34da6a3ce929d0e0e4736?raw=true HTTP/1.1\r\n";
    assert!(request.starts_with(path), "{request}");
    assert!(request.contains("host: 127.0.0.1:"), "{request}");
    let spans = spans.unwrap();
    let names: Vec<_> = spans.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["send orders", "flotilla.v1.Log/Produce"], "by their starts, the one sent twice once");
    let [send, produce] = spans.as_slice() else { unreachable!() };
    assert_eq!((send.span, send.parent), (id(0x00f0_67aa_0ba9_02b7), None));
    assert_eq!((send.kind, send.service.as_str()), (Some(SpanKind::Producer), "flotilla-client"));
    assert_eq!((send.start - TEN, send.end - TEN), (0, 4_310_000));
    assert_eq!((produce.parent, produce.kind), (Some(send.span), Some(SpanKind::Server)));
    assert_eq!(produce.service, "flotilla-node-1");
    assert!(produce.failed && produce.status_message == "crc32c is 1");
    let of = |key: &str| produce.attributes.iter().find(|(known, _)| known == key).map(|(_, value)| &**value);
    assert_eq!(of("messaging.flotilla.offset"), Some("42"));
    assert_eq!(of("messaging.flotilla.producer_id"), Some("9223372036854775807"));
    assert_eq!(of("messaging.flotilla.duplicate"), Some("true"));
    assert_eq!(of("error.type"), Some("CORRUPT_BATCH"));
    assert_eq!((of("span.kind"), of("error")), (None, None), "said elsewhere");
    let event = &produce.events[0];
    assert_eq!((event.name.as_str(), event.time - TEN), ("waited", 500_000));
    assert_eq!(event.attributes, [("for".to_owned(), "room".to_owned())]);
    let other = TraceId::parse("000000000000000000000000000000ff").unwrap();
    assert_eq!(produce.links, [(other, id(0xff))]);
}

#[tokio::test]
async fn what_it_does_not_know_it_does_not_have() {
    let (spans, _) = asked("", "404 Not Found", UNKNOWN.as_bytes()).await;
    assert_eq!(spans.unwrap(), []);
    let (spans, _) =
        asked("", "200 OK", br#"{"data":[],"total":0,"limit":0,"offset":0,"errors":null}"#).await;
    assert_eq!(spans.unwrap(), []);
}

#[tokio::test]
async fn what_is_no_answer_of_jaeger_is_told() {
    for (status, body, told) in [
        (
            "404 Not Found",
            "404 page not found\n",
            "returned 404 Not Found (404 page not found); check the URL of its query API",
        ),
        (
            "500 Internal Server Error",
            r#"{"data":null,"errors":[{"code":500,"msg":"storage is away"}]}"#,
            "returned 500 Internal Server Error (storage is away)",
        ),
        ("200 OK", "<html>", "returned an invalid trace: expected value at line 1 column 1"),
        ("200 OK", r#"{"data":[{"spans":[{"spanID":7}]}]}"#, "returned an invalid trace: invalid type"),
        ("301 Moved Permanently", "", "returned 301 Moved Permanently ()"),
    ] {
        let (spans, _) = asked("", status, body.as_bytes()).await;
        let failed = spans.unwrap_err();
        assert!(failed.to_string().contains(told), "{failed}");
        assert_eq!(failed.code(), 1);
    }
    let large = vec![b' '; ANSWER_MAX_BYTES + 1];
    let failed = asked("", "200 OK", &large).await.0.unwrap_err();
    assert!(failed.to_string().contains("exceeds the limit of 67108864 bytes"), "{failed}");
}

#[tokio::test]
async fn a_server_that_does_not_answer_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let jaeger = Jaeger::parse(&format!("http://{address}")).unwrap();
    let slow = jaeger.trace(trace(), Duration::from_millis(50)).await.unwrap_err();
    assert_eq!(slow.to_string(), format!("Jaeger at http://{address} did not respond within 50ms"));
    assert_eq!(slow.code(), 6);
    drop(listener);
    let away = jaeger.trace(trace(), SOON).await.unwrap_err();
    let told = away.to_string();
    assert!(told.starts_with(&format!("cannot query Jaeger at http://{address}: ")), "{told}");
    assert!(told.contains("refused"), "{told}");
    assert_eq!(away.code(), 7);
}

#[test]
fn urls_are_of_one_kind() {
    for (url, shown) in [
        ("http://127.0.0.1:16686", "http://127.0.0.1:16686"),
        ("http://jaeger:16686/", "http://jaeger:16686"),
        ("http://jaeger/base/", "http://jaeger:80/base"),
        ("https://jaeger", "https://jaeger:443"),
        ("http://[::1]:16686", "http://[::1]:16686"),
    ] {
        assert_eq!(Jaeger::parse(url).unwrap().to_string(), shown);
    }
    const FORM: &str = "expected http://host:port of Jaeger's query API, such as http://127.0.0.1:16686";
    for (url, why) in [
        ("jaeger:16686", "does not begin with http:// or https://"),
        ("ftp://jaeger", "does not begin with http:// or https://"),
        ("http://me:secret@jaeger", "contains a user name, which is not supported"),
        ("http://jaeger?x=1", "has a query"),
        ("http://a b", "is not a valid URL"),
        ("/api", "does not begin with http:// or https://"),
    ] {
        let refused = Jaeger::parse(url).unwrap_err();
        let shown = url.replace("me:secret", "***").replace("x=1", "***");
        assert_eq!(refused.to_string(), format!("jaeger url {shown:?} {why}, {FORM}"));
        assert_eq!(refused.code(), 2);
    }
}
