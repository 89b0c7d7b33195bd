//! Every kind of credential on the Kafka port, over TLS and in every `auth.mode`.

use super::{dev_with, rule, token, topic};
use crate::config::{AuthMode, Openid};
use crate::testing::{Certificates, Issuer, PROGRESS};
use bytes::BufMut;
use flotilla_broker::testing::administrator;
use flotilla_tls::{Require, Stream};
use flotilla_types::Token;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Each principal may describe only its topic.
const OWNERS: [(&str, &str); 3] =
    [("shop", "of-token"), ("reports", "of-jwt"), ("CN=billing", "of-certificate")];
const ALL: &str = "of-token of-jwt of-certificate";

/// Sends version 1 of a request. Returns the response body, or `None` if the connection closes.
async fn call(stream: &mut Stream, key: u8, body: &[u8]) -> Option<Vec<u8>> {
    let mut frame = Vec::<u8>::new();
    frame.put_u32(body.len() as u32 + 10);
    frame.put_slice(&[0, key, 0, 1, 0, 0, 0, 7, 0, 0]);
    frame.put_slice(body);
    stream.write_all(&frame).await.unwrap();
    stream.flush().await.unwrap();
    let mut response = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut response).await.unwrap();
    Some(response.split_off(4))
}

/// Logs in with PLAIN if there is a token. Returns the topics in Metadata, or how the client was refused.
async fn visible_topics(mut stream: Stream, token: Option<&str>) -> String {
    if let Some(token) = token {
        call(&mut stream, 17, b"\0\x05PLAIN").await.unwrap();
        let message = format!("\0user\0{token}");
        let body = [&(message.len() as u32).to_be_bytes()[..], message.as_bytes()].concat();
        let code = call(&mut stream, 36, &body).await.unwrap()[1];
        if code != 0 {
            return format!("error {code}");
        }
    }
    let Some(metadata) = call(&mut stream, 3, &[0xff; 4]).await else { return "closed".to_owned() };
    let metadata = String::from_utf8_lossy(&metadata);
    ALL.split(' ').filter(|name| metadata.contains(*name)).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka_clients_get_the_same_principals_as_grpc_clients() {
    let (certificates, issuer) = (Certificates::new(), Issuer::new("first"));
    let (unnamed, named) = (certificates.client(), certificates.client_named("billing"));
    let (files, bootstrap, unknown) = (tempfile::tempdir().unwrap(), Token::random(), Token::random());
    let (keys, token_file) = (files.path().join("keys"), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&keys, json!({ "keys": [issuer.key()] }).to_string()).unwrap();
    std::fs::write(token_file.path(), bootstrap.reveal()).unwrap();
    let jwt = issuer.token(&json!({
        "iss": "https://login.example", "aud": "flotilla", "sub": "reports", "exp": 40_000_000_000_u64,
    }));
    for (column, mode) in [AuthMode::Off, AuthMode::Optional, AuthMode::Required].into_iter().enumerate() {
        let dev = dev_with(|config| {
            "127.0.0.1:0".clone_into(&mut config.listen.kafka);
            config.limits.handshake_timeout = PROGRESS;
            config.tls = certificates.node("127.0.0.1", Require::None);
            config.auth.mode = mode;
            token_file.path().clone_into(&mut config.auth.admin_token_file);
            config.auth.openid = Openid {
                issuer: "https://login.example".to_owned(),
                audience: "flotilla".to_owned(),
                keys: keys.display().to_string(),
                ..Openid::default()
            };
        })
        .await;
        let (broker, address) = (&dev.node.broker, dev.node.addresses.kafka.unwrap().to_string());
        for (principal, name) in OWNERS {
            topic(broker, name).await;
            let resource = format!("topic:{name}");
            broker.grant(&administrator(), rule(principal, ("describe", resource.as_str()))).await.unwrap();
        }
        let shop = token(broker, "shop", None).await;
        super::caught_up(broker).await;
        flotilla_testkit::until("the Kafka address", async || broker.kafka_ready().is_ok()).await;
        for (tls, token, expected) in [
            (&unnamed, None, [ALL, ALL, "closed"]),
            (&unnamed, Some(bootstrap.reveal()), [ALL, ALL, ALL]),
            (&unnamed, Some(shop.reveal()), [ALL, "of-token", "of-token"]),
            (&unnamed, Some(jwt.as_str()), [ALL, "of-jwt", "of-jwt"]),
            (&unnamed, Some(""), [ALL, "error 58", "error 58"]),
            (&named, None, [ALL, ALL, "of-certificate"]),
            (&named, Some(shop.reveal()), [ALL, "of-token", "of-token"]),
            (&named, Some(unknown.reveal()), [ALL, "error 58", "error 58"]),
        ] {
            let stream = tls.connector(&address).connect().await.unwrap();
            assert_eq!(visible_topics(stream, token).await, expected[column], "{mode:?} {expected:?}");
        }
        dev.node.stop().await;
    }
}
