//! Causes of failed connections.

use super::*;
use crate::issue::{Authority, days};
use crate::{Cause, ClientFiles, ClientTls, ConnectError};
use flotilla_types::Clock as _;
use flotilla_types::time::SystemClock;
use std::io;
use tokio::net::TcpListener;

#[test]
fn errors_are_described_by_their_cause() {
    const CLOSED: &str = "the connection was closed";
    let closed = ConnectError::Tcp(io::Error::other(cause::Cause::Closed));
    assert_eq!(cause::Cause::of(&closed), cause::Cause::Closed);
    for (text, cause) in [
        ("Connection refused (os error 111)", "connection refused"),
        ("Connection reset by peer (os error 104)", CLOSED),
        ("connection error received: not a result of an error", CLOSED),
        ("peer closed connection without sending TLS close_notify: https://docs.rs", CLOSED),
        ("connection error detected: frame with invalid size", "the server does not speak gRPC"),
        ("failed to lookup address information: Name or service not known", "cannot resolve the host name"),
        ("the server does not use TLS", "the server does not use TLS"),
    ] {
        assert_eq!(describe(&ConnectError::Tcp(io::Error::other(text))), cause);
    }
}

#[tokio::test]
async fn a_closed_handshake_means_plaintext_only_if_the_server_responds_to_plaintext() {
    let home = tempfile::tempdir().unwrap();
    let authority = Authority::new(days(SystemClock::new().wall(), 1)).unwrap();
    let [ca, _] = authority.own().save(home.path(), "ca", false).unwrap();
    let client = ClientTls::open(ClientFiles { ca: Some(ca), ..ClientFiles::default() }).unwrap();
    for (response, expected) in [(&b"\0\0\0\x04"[..], Some(Cause::NoTls)), (b"", None)] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connector = client.connector(&listener.local_addr().unwrap().to_string());
        let serve = async {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; PREFACE.len()];
                if stream.read(&mut request).await.is_ok() && request == PREFACE {
                    stream.write_all(response).await.unwrap();
                }
            }
        };
        let error = tokio::select! {
            () = serve => panic!("the listener failed"),
            connected = connector.connect() => connected.unwrap_err(),
        };
        assert_eq!(ConnectError::tls_error(&error).map(|error| error.cause), expected, "{error}");
    }
}
