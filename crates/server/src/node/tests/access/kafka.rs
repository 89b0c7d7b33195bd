//! Every kind of credential on the Kafka port, in every `auth.mode` and with every setting of a listener.

use super::{dev_with, rule, token, topic};
use crate::config::{
    Anonymous, AuthMode, Credential, ListenerSettings, ListenerTls, Openid, kafka_listeners,
};
use crate::testing::{Certificates, Issuer, PROGRESS};
use bytes::BufMut;
use flotilla_broker::access::scram::derive;
use flotilla_broker::testing::administrator;
use flotilla_tls::{Require, Stream};
use flotilla_types::Token;
use flotilla_types::access::AclChanges;
use flotilla_types::scram::Mechanism;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Each principal may describe only its topic.
const OWNERS: [(&str, &str); 3] =
    [("shop", "of-token"), ("reports", "of-jwt"), ("CN=billing", "of-certificate")];
const ALL: &str = "of-token of-jwt of-certificate";
const LISTENER_TOPICS: &str = "public members guests users mapped";

/// Sends version 1 of a request. Returns the response body, or `None` if the connection closes.
async fn call(stream: &mut Stream, key: u8, body: &[u8]) -> Option<Vec<u8>> {
    let mut frame = Vec::<u8>::new();
    frame.put_u32(body.len() as u32 + 10);
    frame.put_slice(&[0, key, 0, 1, 0, 0, 0, 7, 0, 0]);
    frame.put_slice(body);
    stream.write_all(&frame).await.ok()?;
    stream.flush().await.ok()?;
    let mut response = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut response).await.unwrap();
    Some(response.split_off(4))
}

/// Logs in with PLAIN if there is a token. Returns the topics in Metadata, or how the client was refused.
async fn visible_topics(mut stream: Stream, token: Option<&str>) -> String {
    if let Some(token) = token {
        match call(&mut stream, 17, b"\0\x05PLAIN").await {
            None => return "closed".to_owned(),
            Some(refusal) if refusal[1] != 0 => {
                let names = String::from_utf8_lossy(&refusal[6..]).replace(char::is_control, "");
                return format!("error {}, use {names}", refusal[1]);
            }
            Some(_) => {}
        }
        let message = format!("\0user\0{token}");
        let body = [&(message.len() as u32).to_be_bytes()[..], message.as_bytes()].concat();
        let code = call(&mut stream, 36, &body).await.unwrap()[1];
        if code != 0 {
            return format!("error {code}");
        }
    }
    let Some(metadata) = call(&mut stream, 3, &[0xff; 4]).await else { return "closed".to_owned() };
    let metadata = String::from_utf8_lossy(&metadata);
    ALL.split(' ')
        .chain(LISTENER_TOPICS.split(' '))
        .filter(|name| metadata.contains(*name))
        .collect::<Vec<_>>()
        .join(" ")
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
        let error = broker.grant(&administrator(), rule("ANONYMOUS", ("read", "topic:a"))).await.unwrap_err();
        assert!(error.to_string().contains("cannot apply"), "{error}");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_listener_applies_its_own_settings_in_every_mode() {
    use Anonymous::{Acls, Allow, Refuse};
    use ListenerTls::{Mutual, Off, Optional};
    const FULL: &str = LISTENER_TOPICS;
    const NO: &str = "closed";
    const GUEST: &str = "public guests";
    const USER: &str = "public members users";
    const CERT: &str = "public members mapped";
    const ONLY_SCRAM: &str = "error 33, use SCRAM-SHA-512";
    const NO_SASL: &str = "error 33, use ";
    let (ours, theirs) = (Certificates::new(), Certificates::new());
    let (tls, password) = (Some(ours.client()), Some("secret"));
    let clients = [
        ("plaintext", None, None),
        ("plaintext with a password", None, password),
        ("TLS", tls.clone(), None),
        ("TLS with a password", tls, password),
        ("a certificate", Some(ours.client_named("app-Billing")), None),
        ("a certificate that no rule maps", Some(ours.client_named("other")), None),
        ("another CA with a password", Some(theirs.client()), password),
        ("a certificate of another CA", Some(theirs.client_named("app-billing")), None),
    ];
    let set =
        |anonymous, tls| ListenerSettings { anonymous: Some(anonymous), tls, ..ListenerSettings::default() };
    let flotilla_tls::Config { certificate, key, ca, .. } = theirs.node("127.0.0.1", Require::Tls);
    let own = ListenerSettings { certificate, key, ..set(Refuse, None) };
    let only = |credentials: &[Credential], anonymous| ListenerSettings {
        credentials: Some(credentials.iter().copied().collect()),
        anonymous,
        ..ListenerSettings::default()
    };
    for (mode, login, inherited) in [
        (AuthMode::Off, FULL, [NO, NO, FULL, FULL, FULL, FULL, NO, NO]),
        (AuthMode::Optional, USER, [NO, NO, FULL, USER, FULL, FULL, NO, NO]),
        (AuthMode::Required, USER, [NO, NO, NO, USER, CERT, NO, NO, NO]),
    ] {
        let table = [
            ("default", set(Allow, Some(Off)), [FULL, login, NO, NO, NO, NO, NO, NO]),
            ("same", ListenerSettings::default(), inherited),
            ("sasl", set(Refuse, None), [NO, NO, NO, USER, CERT, NO, NO, NO]),
            ("plain", set(Refuse, Some(Off)), [NO, USER, NO, NO, NO, NO, NO, NO]),
            ("acls", set(Acls, Some(Optional)), [GUEST, USER, GUEST, USER, CERT, NO, NO, NO]),
            ("mutual", set(Refuse, Some(Mutual)), [NO, NO, NO, NO, CERT, NO, NO, NO]),
            ("own", own.clone(), [NO, NO, NO, NO, NO, NO, USER, NO]),
            ("ca", ListenerSettings { ca: ca.clone(), ..own.clone() }, [NO, NO, NO, NO, NO, NO, USER, CERT]),
            ("a", only(&[Credential::Plain], None), [NO, NO, NO, USER, NO, NO, NO, NO]),
            ("b", only(&[Credential::ScramSha512], None), [NO, NO, NO, ONLY_SCRAM, NO, NO, NO, NO]),
            ("c", only(&[Credential::Certificate], None), [NO, NO, NO, NO_SASL, CERT, NO, NO, NO]),
            ("d", only(&[Credential::Anonymous], Some(Acls)), [NO, NO, GUEST, NO_SASL, GUEST, GUEST, NO, NO]),
        ];
        let dev = dev_with(|config| {
            for (name, settings, _) in &table {
                config.listen.kafka += &format!(",{name}=127.0.0.1:0").replace(",default=", "");
                config.kafka.listeners.insert((*name).to_owned(), settings.clone());
            }
            config.limits.handshake_timeout = PROGRESS;
            config.tls = ours.node("127.0.0.1", Require::Tls);
            config.auth.mode = mode;
            "RULE:^CN=app-(.*)$/$1/L".clone_into(&mut config.auth.principal_mapping_rules);
            assert_eq!(config.check(), Ok(()));
        })
        .await;
        let (broker, admin) = (&dev.node.broker, administrator());
        let grants = ["* kafka:read", "* read", "ANONYMOUS kafka:read", "user read", "billing read"];
        for (name, grant) in FULL.split(' ').zip(grants) {
            topic(broker, name).await;
            let acls = AclChanges::adding(vec![format!("{grant} topic:{name}").parse().unwrap()]);
            broker.change_acls(&admin, acls).await.unwrap();
        }
        let credential = derive(Mechanism::Sha256, "secret");
        broker.set_password(&admin, "user".to_owned(), Mechanism::Sha256, credential).await.unwrap();
        super::caught_up(broker).await;
        let advertised =
            || broker.watch_routes().borrow().kafka_addresses.values().cloned().collect::<String>();
        flotilla_testkit::until("all addresses", async || {
            kafka_listeners(&advertised()).count() == table.len()
        })
        .await;
        for ((name, _, row), (_, address)) in table.iter().zip(kafka_listeners(&advertised())) {
            for ((client, tls, password), expected) in clients.iter().zip(row) {
                let stream = match tls {
                    Some(tls) => tls.connector(address).connect().await.ok(),
                    None => Some(Stream::Plain(TcpStream::connect(address).await.unwrap())),
                };
                let found = match stream {
                    Some(stream) => visible_topics(stream, *password).await,
                    None => NO.to_owned(),
                };
                assert_eq!(found, *expected, "{mode:?}, listener {name}, {client}");
            }
        }
        let health = format!("{:?}", broker.health_for_peer().await);
        assert!(
            health.contains("listener default gives anonymous clients full access (TLS is off)"),
            "{health}"
        );
        dev.node.stop().await;
    }
}
