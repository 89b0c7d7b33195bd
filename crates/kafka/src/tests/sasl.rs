//! SASL exchanges, the limits before them, and the end of sessions.

use super::access::grant;
use super::{Client, batch, fetch_request, produce_request};
use crate::Authenticator;
use crate::frame::LOGIN_FRAME_MAX_BYTES;
use bytes::Bytes;
use flotilla_broker::access::{Bearer, Denied};
use flotilla_broker::admin::NewToken;
use flotilla_broker::testing::{self, Node, Used, administrator};
use flotilla_broker::{Broker, Context, ShownToken};
use flotilla_testkit::eventually;
use flotilla_types::{Quota, TokenHash, TokenId};
use futures::future::BoxFuture;
use kafka_protocol::messages::{
    ApiVersionsRequest, ProduceRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

const MECHANISMS: [&str; 2] = ["PLAIN", "OAUTHBEARER"];
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
const LIFETIME: Duration = Duration::from_secs(20);
const SECOND: Duration = Duration::from_secs(1);

/// Requires a token of the cluster, written as its id. Other text stands for a JWT whose keys are unavailable.
pub(super) struct Tokens(Arc<Broker>);

impl Tokens {
    pub fn connect(other: &Client) -> Client {
        Client::connect(Arc::clone(&other.service), Self(Arc::clone(&other.service.broker)))
    }

    fn identify(&self, bearer: Bearer<'_>) -> Result<Context, Denied> {
        let number: u8 = match bearer {
            Bearer::Absent => return Err(Denied::NoToken),
            Bearer::Malformed => return Err(Denied::Malformed),
            Bearer::Token(text) => text.parse().map_err(|_| Denied::NoKeys)?,
        };
        let id = TokenId(number.into());
        let principal = self.0.authenticate(id, &TokenHash([number; 32]))?;
        Ok(Context { principal, token: Some(ShownToken::Own(id)), ..testing::context() })
    }
}

impl Authenticator for Tokens {
    fn initial_context(&self) -> Context {
        testing::context()
    }

    fn login_timeout(&self) -> Option<Duration> {
        Some(LOGIN_TIMEOUT)
    }

    fn authenticate<'a>(&'a self, bearer: Bearer<'a>, _: &'a str) -> BoxFuture<'a, Result<Context, Denied>> {
        Box::pin(std::future::ready(self.identify(bearer)))
    }
}

/// Tokens 1 and 2 may use all topics, and token 2 expires. Token 3 has no ACLs.
async fn start() -> (Node, Client) {
    let (node, client) = super::start().await;
    grant(&node.broker, "billing", "read,write", "topic:*").await;
    for (id, principal, lifetime) in
        [(1u8, "billing", None), (2, "billing", Some(LIFETIME)), (3, "guest", None)]
    {
        let token = NewToken { id: TokenId(id.into()), hash: TokenHash([id; 32]), lifetime };
        node.broker.create_token(&administrator(), principal.to_owned(), token).await.unwrap();
    }
    (node, client)
}

pub(super) fn message(mechanism: &str, token: &str) -> String {
    match mechanism {
        "PLAIN" => format!("\0billing\0{token}"),
        _ => format!("n,,\x01auth=Bearer {token}\x01\x01"),
    }
}

pub(super) async fn handshake(client: &mut Client, version: i16, mechanism: &'static str) -> i16 {
    let response =
        client.call(version, &SaslHandshakeRequest::default().with_mechanism(mechanism.into())).await;
    assert_eq!(
        response.mechanisms.iter().map(|name| name.as_str()).collect::<Vec<_>>(),
        [MECHANISMS, ["SCRAM-SHA-256", "SCRAM-SHA-512"]].concat()
    );
    response.error_code
}

fn request(message: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(message.to_owned()))
}

pub(super) async fn exchange(client: &mut Client, message: &str) -> SaslAuthenticateResponse {
    client.call(2, &request(message)).await
}

pub(super) async fn log_in(
    client: &mut Client,
    mechanism: &'static str,
    token: &str,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, 1, mechanism).await, 0);
    exchange(client, &message(mechanism, token)).await
}

pub(super) async fn session(other: &Client, token: &str) -> Client {
    let mut client = Tokens::connect(other);
    assert_eq!(log_in(&mut client, "PLAIN", token).await.error_code, 0);
    client
}

/// Produces a batch that exceeds the frame limit before authentication, and returns the error code.
async fn produce(client: &mut Client) -> i16 {
    client.produce(&produce_request(0, batch(&"a".repeat(LOGIN_FRAME_MAX_BYTES)))).await.0
}

pub(super) async fn assert_closed(client: Client, expected: &str) {
    let error = timeout(2 * SECOND, client.closed()).await.unwrap().unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_login_error_arrives_before_the_end_of_the_stream() {
    let (_node, first) = start().await;
    // The mechanism, the token if the handshake succeeds, and the error code.
    for (mechanism, token, code) in [("PLAIN", Some("9"), 58), ("GSSAPI", None, 33)] {
        let mut client = Tokens::connect(&first);
        let error_code = match token {
            Some(token) => log_in(&mut client, mechanism, token).await.error_code,
            None => handshake(&mut client, 1, mechanism).await,
        };
        assert_eq!(error_code, code, "{mechanism}");
        assert!(timeout(SECOND / 2, client.stream.read_u8()).await.is_err(), "{mechanism}: closed at once");
        assert_closed(client, "SASL authentication failed").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_token_identifies_the_principal_in_every_mechanism_and_version() {
    let (_node, first) = start().await;
    for mechanism in MECHANISMS {
        for (token, code) in [("1", 0), ("3", 29)] {
            for version in 0..=2 {
                let mut client = Tokens::connect(&first);
                assert_eq!(handshake(&mut client, 1, mechanism).await, 0);
                let response = client.call(version, &request(&message(mechanism, token))).await;
                assert_eq!(
                    (response.error_code, response.auth_bytes.len(), response.session_lifetime_ms),
                    (0, 0, 0)
                );
                assert_eq!(produce(&mut client).await, code);
            }
            let mut raw = Tokens::connect(&first);
            assert_eq!(handshake(&mut raw, 0, mechanism).await, 0);
            raw.write_frame(message(mechanism, token).as_bytes()).await;
            assert_eq!(raw.read_frame().await.len(), 0);
            assert_eq!(produce(&mut raw).await, code);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_token_gets_its_reason_and_no_second_attempt() {
    let (node, first) = start().await;
    node.broker.revoke_token(&administrator(), TokenId(3)).await.unwrap();
    sleep(LIFETIME).await;
    for mechanism in MECHANISMS {
        for (token, reason) in [("2", "has expired"), ("3", "was revoked"), ("9", "token is unknown")] {
            let mut client = Tokens::connect(&first);
            let mut response = log_in(&mut client, mechanism, token).await;
            if mechanism == "OAUTHBEARER" {
                assert_eq!(response.error_code, 0);
                assert_eq!(response.auth_bytes, r#"{"status":"invalid_token"}"#);
                // Not even a valid token replaces the acknowledgement.
                let next = if token == "9" { message(mechanism, "1") } else { "\x01".to_owned() };
                response = exchange(&mut client, &next).await;
            }
            assert_eq!(response.error_code, 58);
            assert!(response.error_message.unwrap().contains(reason));
            assert_closed(client, reason).await;
        }
    }
    let mut raw = Tokens::connect(&first);
    handshake(&mut raw, 0, "PLAIN").await;
    raw.write_frame(message("PLAIN", "9").as_bytes()).await;
    assert_closed(raw, "token is unknown").await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_exchange_closes_the_connection() {
    let (_node, first) = start().await;
    for (mechanism, text, code, reason) in [
        (None, "\0user\0token", 34, "must follow SaslHandshake"),
        (Some("PLAIN"), "1", 58, "well-formed"),
        (Some("OAUTHBEARER"), "\x01", 58, "well-formed"),
        (Some("OAUTHBEARER"), "n,a=billing,\x01auth=Bearer 3\x01\x01", 58, "authorization id"),
    ] {
        let mut client = Tokens::connect(&first);
        if let Some(mechanism) = mechanism {
            handshake(&mut client, 1, mechanism).await;
        }
        assert_eq!(exchange(&mut client, text).await.error_code, code);
        assert_closed(client, reason).await;
    }
    let (mut repeated, mut late) = (Tokens::connect(&first), first.another());
    handshake(&mut repeated, 1, "PLAIN").await;
    produce(&mut late).await;
    for (mut client, mechanism, code, reason) in [
        (Tokens::connect(&first), "GSSAPI", 33, "has PLAIN, OAUTHBEARER, SCRAM-SHA-256, SCRAM-SHA-512"),
        (repeated, "PLAIN", 34, "must precede"),
        (late, "PLAIN", 34, "must precede"),
        (session(&first, "1").await, "OAUTHBEARER", 34, "expected PLAIN"),
    ] {
        assert_eq!(handshake(&mut client, 1, mechanism).await, code);
        assert_closed(client, reason).await;
    }
    let mut client = session(&first, "3").await;
    assert_eq!(log_in(&mut client, "PLAIN", "1").await.error_code, 58);
    assert_closed(client, "from guest to billing").await;
}

#[tokio::test(start_paused = true)]
async fn a_token_that_cannot_be_validated_gets_no_fatal_error_code() {
    let (_node, first) = start().await;
    for mechanism in MECHANISMS {
        let mut client = Tokens::connect(&first);
        handshake(&mut client, 1, mechanism).await;
        client.send(2, &request(&message(mechanism, "jwt"))).await;
        assert_closed(client, "provider's keys").await;
    }
}

#[tokio::test(start_paused = true)]
async fn size_and_time_are_limited_before_authentication() {
    let (_node, first) = start().await;
    let mut large = Tokens::connect(&first);
    large.stream.write_u32(65_537).await.unwrap();
    assert_closed(large, "65537 bytes before authentication, limit 65536").await;
    let [silent, mut partial, mut active] = [(); 3].map(|()| Tokens::connect(&first));
    partial.stream.write_u32(65_536).await.unwrap();
    for _ in 0..LOGIN_TIMEOUT.as_secs() {
        active.call(4, &ApiVersionsRequest::default()).await;
        sleep(SECOND).await;
    }
    for client in [silent, partial, active] {
        assert_closed(client, "did not authenticate within 5s").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_login_deadline_applies_to_a_client_that_does_not_read() {
    let (_node, first) = start().await;
    let response_bytes = {
        let mut client = Tokens::connect(&first);
        client.send(4, &ApiVersionsRequest::default()).await;
        size_of::<u32>() + client.read_frame().await.len()
    };
    // One response does not fit. The node then waits for a request, for a free slot, or only for the write.
    for (queued, ends_input) in [(0, false), (5, false), (0, true)] {
        let mut client = Tokens::connect(&first);
        for _ in 0..=super::STREAM_BYTES / response_bytes + queued {
            client.send(4, &ApiVersionsRequest::default()).await;
        }
        if ends_input {
            client.stream.shutdown().await.unwrap();
        }
        let served = timeout(LOGIN_TIMEOUT + SECOND, client.served.join_next()).await.unwrap();
        let error = served.unwrap().unwrap().unwrap_err();
        assert_eq!(error.to_string(), "client did not authenticate within 5s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_token_unless_it_is_renewed() {
    let (_node, first) = start().await;
    let (mut expiring, mut renewed) = (session(&first, "1").await, session(&first, "2").await);
    sleep(LIFETIME / 2).await;
    let left_ms = log_in(&mut expiring, "PLAIN", "2").await.session_lifetime_ms;
    assert!((8000..=10_000).contains(&left_ms), "{left_ms}");

    // A batch may be in flight when the re-authentication starts.
    let id = renewed.send(11, &produce_request(0, batch("a"))).await;
    renewed.send(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into())).await;
    assert_eq!(
        renewed.receive::<ProduceRequest>(11, id).await.responses[0].partition_responses[0].error_code,
        0
    );
    assert_eq!(renewed.receive::<SaslHandshakeRequest>(1, id + 1).await.error_code, 0);
    assert_eq!(exchange(&mut renewed, &message("PLAIN", "1")).await.error_code, 0);

    sleep(LIFETIME / 2).await;
    assert_closed(expiring, "have expired").await;
    assert_eq!(produce(&mut renewed).await, 0);
}

#[tokio::test(start_paused = true)]
async fn revocation_closes_idle_polling_and_throttled_connections() {
    let (node, first) = start().await;
    let broker = &node.broker;
    let mut polling = session(&first, "1").await;
    polling.send(12, &fetch_request(&[(0, 0)]).with_max_wait_ms(20_000)).await;
    eventually("the expected state", || broker.metrics().fetch_waiting.get() == 1).await;
    let quota = Quota { requests: 1, ..Quota::default() };
    broker.set_quota(&administrator(), "billing".to_owned(), quota).await.unwrap();
    testing::charge(broker, "billing", Used::Requests, 1000);
    // The quota does not delay a login.
    let idle = timeout(SECOND, session(&first, "1")).await.unwrap();
    let (mut producing, mut deleting) = (session(&first, "1").await, session(&first, "1").await);
    producing.send(11, &produce_request(0, batch("a"))).await;
    deleting.send(5, &super::admin::delete(super::TOPIC)).await;
    sleep(SECOND).await;
    broker.revoke_token(&administrator(), TokenId(1)).await.unwrap();
    for client in [idle, polling, producing, deleting] {
        assert_closed(client, "were revoked").await;
    }
}
