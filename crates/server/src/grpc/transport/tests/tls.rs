//! Tests a port with TLS, and the errors for clients that do not meet its requirements.

use super::*;
use crate::testing::Certificates;
use flotilla_tls::{NodeTls, Port, Require};
use flotilla_types::{Monotonic, TimestampMs};
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::Service as _;

async fn secured(certificates: &Certificates, require: Require) -> Running {
    let tls = NodeTls::open(&certificates.node("127.0.0.1", require)).unwrap().unwrap();
    let (_, service) = tonic_health::server::health_reporter();
    serving(Routes::new(service), |s| s.listener.tls = Some(tls.acceptor(Port::Client))).await
}

fn endpoint(running: &Running) -> Endpoint {
    Endpoint::from_shared(format!("http://{}", running.address)).unwrap()
}

async fn check(channel: Channel) -> Result<(), tonic::Status> {
    HealthClient::new(channel).check(HealthCheckRequest::default()).await.map(drop)
}

#[tokio::test]
async fn a_client_without_tls_is_told_to_use_it() {
    let certificates = Certificates::new();
    let running = secured(&certificates, Require::Tls).await;
    let refused = check(endpoint(&running).connect().await.unwrap()).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{refused:?}");
    assert!(refused.message().starts_with("the server requires TLS"), "{refused:?}");
    assert_eq!(running.metrics.handshakes_failed.get_or_create(&LABEL).get(), 1);

    let connector = certificates.client().connector(&running.address.to_string());
    check(endpoint(&running).connect_with_connector(connector).await.unwrap()).await.unwrap();
    assert_eq!(running.metrics.connections_plaintext.get_or_create(&LABEL).get(), 0);
}

#[tokio::test]
async fn a_client_without_a_certificate_is_told_to_bring_one() {
    let certificates = Certificates::new();
    let running = secured(&certificates, Require::Certificate).await;
    let connector = certificates.client().connector(&running.address.to_string());
    let channel = endpoint(&running).connect_with_connector(connector).await.unwrap();
    let refused = check(channel).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{refused:?}");
    assert!(refused.message().starts_with("the server requires a client certificate"), "{refused:?}");
}

/// A clock that is two days ahead, when the test certificates have expired.
#[derive(Debug)]
struct Ahead(SystemClock);

impl Clock for Ahead {
    fn monotonic(&self) -> Monotonic {
        self.0.monotonic()
    }

    fn wall(&self) -> TimestampMs {
        self.0.wall() + 2 * 24 * 60 * 60 * 1000
    }
}

#[tokio::test]
async fn a_connection_ends_with_its_certificate() {
    let certificates = Certificates::new();
    let tls = NodeTls::open(&certificates.node("127.0.0.1", Require::Certificate)).unwrap().unwrap();
    let clock = Arc::new(Ahead(SystemClock::new()));
    let running = serving_at(clock, Routes::default(), |s| {
        (s.listener.tls, s.listener.ends_with_certificate) = (Some(tls.acceptor(Port::Client)), true);
    });
    let running = running.await;
    let mut connector = certificates.client_named("billing").connector(&running.address.to_string());
    let mut stream = connector.call(http::Uri::default()).await.unwrap().into_inner();
    stream.write_all(PREFACE).await.unwrap();
    stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.unwrap();
    stream.flush().await.unwrap();
    while frame(&mut stream).await.0 != GOAWAY {}
}

#[tokio::test]
async fn while_nothing_is_required_both_are_served() {
    let certificates = Certificates::new();
    let running = secured(&certificates, Require::None).await;
    let plain = endpoint(&running).connect().await.unwrap();
    check(plain.clone()).await.unwrap();
    let connector = certificates.client().connector(&running.address.to_string());
    let secure = endpoint(&running).connect_with_connector(connector).await.unwrap();
    check(secure.clone()).await.unwrap();
    assert_eq!(running.metrics.connections.get_or_create(&LABEL).get(), 2);
    assert_eq!(
        running.metrics.connections_plaintext.get_or_create(&LABEL).get(),
        1,
        "operators see who is left"
    );
    drop((plain, secure));
}
