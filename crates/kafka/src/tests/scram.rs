//! Passwords: SCRAM, PLAIN with a user name, and the credential APIs.

use super::access::grant;
use super::admin::Text;
use super::sasl::{Tokens, assert_closed, exchange, handshake};
use super::{Client, batch, produce_request, start_latest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_broker::access::scram::{prove, salt_password};
use flotilla_broker::testing::Node;
use flotilla_types::scram::Mechanism;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, SaslAuthenticateResponse,
};

/// Edits the final message before it is signed.
type Change = fn(String) -> String;

const USER: &str = "CN=a,O=b";
const ESCAPED: &str = "CN=3Da=2CO=3Db";
const PASSWORD: &str = " pässword";

pub(super) fn upsert(user: Text, mechanism: i8, password: &str) -> AlterUserScramCredentialsRequest {
    let hash = Mechanism::from_number(mechanism.into()).unwrap_or(Mechanism::Sha256);
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(user.into())
        .with_mechanism(mechanism)
        .with_iterations(4097)
        .with_salt("salt".into())
        .with_salted_password(salt_password(hash, password, b"salt", 4097).into());
    AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion])
}

fn delete(mechanism: i8) -> AlterUserScramCredentialsRequest {
    let deletion = ScramCredentialDeletion::default().with_name(USER.into()).with_mechanism(mechanism);
    AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])
}

async fn code(client: &mut Client, request: &AlterUserScramCredentialsRequest) -> i16 {
    client.call(0, request).await.results[0].error_code
}

async fn start() -> (Node, Client) {
    let (node, mut admin) = start_latest().await;
    grant(&node.broker, USER, "write", "topic:*").await;
    for mechanism in [1, 2] {
        assert_eq!(code(&mut admin, &upsert(USER, mechanism, PASSWORD)).await, 0);
    }
    (node, admin)
}

/// The final message for a challenge.
fn respond(hash: Mechanism, user: &str, password: &str, challenge: &[u8], change: Change) -> String {
    let challenge = std::str::from_utf8(challenge).unwrap();
    let [nonce, salt, iterations] =
        challenge.split(',').map(|field| &field[2..]).collect::<Vec<_>>().try_into().unwrap();
    let salted = salt_password(hash, password, &STANDARD.decode(salt).unwrap(), iterations.parse().unwrap());
    let signed = change(format!("c=biws,r={nonce}"));
    let proof = prove(hash, &salted, format!("n={user},r=abc,{challenge},{signed}").as_bytes());
    format!("{signed},p={}", STANDARD.encode(proof))
}

async fn log_in(
    client: &mut Client,
    hash: Mechanism,
    user: &str,
    password: &str,
    change: Change,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, 1, hash.name()).await, 0);
    let challenge = exchange(client, &format!("n,,n={user},r=abc")).await.auth_bytes;
    exchange(client, &respond(hash, user, password, &challenge, change)).await
}

async fn produce(client: &mut Client) -> i16 {
    client.produce(&produce_request(0, batch("a"))).await.0
}

#[tokio::test(start_paused = true)]
async fn a_password_works_in_every_mechanism_and_version() {
    let (_node, admin) = start().await;
    for hash in Mechanism::ALL {
        let mut client = Tokens::connect(&admin);
        // The second login is a re-authentication, by an old librdkafka.
        for change in [|message| message, |message: String| message.replace(",r=", ",r=abc")] {
            let response = log_in(&mut client, hash, ESCAPED, PASSWORD, change).await;
            assert_eq!((response.error_code, &response.auth_bytes[..2]), (0, &b"v="[..]));
            assert_eq!(produce(&mut client).await, 0);
        }
        let mut raw = Tokens::connect(&admin);
        assert_eq!(handshake(&mut raw, 0, hash.name()).await, 0);
        raw.write_frame(format!("n,,n={ESCAPED},r=abc").as_bytes()).await;
        let last = respond(hash, ESCAPED, PASSWORD, &raw.read_frame().await, |message| message);
        raw.write_frame(last.as_bytes()).await;
        assert!(raw.read_frame().await.starts_with(b"v="));
        assert_eq!(produce(&mut raw).await, 0);
    }
    for (user, password, expected) in
        [(USER, PASSWORD, 0), (USER, PASSWORD.trim(), 58), ("other", PASSWORD, 58)]
    {
        let mut client = Tokens::connect(&admin);
        handshake(&mut client, 1, "PLAIN").await;
        assert_eq!(exchange(&mut client, &format!("\0{user}\0{password}")).await.error_code, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_exchange_closes_only_its_connection() {
    let (_node, admin) = start().await;
    let hash = Mechanism::Sha256;
    let mut other = Tokens::connect(&admin);
    log_in(&mut other, hash, ESCAPED, PASSWORD, |message| message).await;
    let long = format!("n,,n=a,r={}", "a".repeat(5000));
    for (first, reason) in [
        ("", "malformed"),
        ("n,,r=abc,n=a", "malformed"),
        ("n,,n=,r=abc", "malformed"),
        ("n,,n=a=2,r=abc", "malformed"),
        ("n,,n=a,r=", "malformed"),
        ("n,,m=x,n=a,r=abc", "malformed"),
        (&long, "malformed"),
        ("p=tls-unique,,n=a,r=abc", "channel binding"),
        ("n,a=b,n=a,r=abc", "authorization id"),
        ("n,,n=a,r=abc,tokenauth=true", "delegation tokens"),
    ] {
        let mut client = Tokens::connect(&admin);
        handshake(&mut client, 1, hash.name()).await;
        assert_eq!(exchange(&mut client, first).await.error_code, 58, "{first}");
        assert_closed(client, reason).await;
    }
    let table: [(_, _, Change, _); 7] = [
        (ESCAPED, "wrong", |message| message, "the user name or the password is invalid"),
        ("unknown", PASSWORD, |message| message, "the user name or the password is invalid"),
        (ESCAPED, PASSWORD, |_| "c=biws,r=abc".to_owned(), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace(",r=", ",r=x"), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace(",r=", ",r=abcabc"), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace("biws", "eSws"), "another exchange"),
        (ESCAPED, PASSWORD, |_| String::new(), "malformed"),
    ];
    for (user, password, change, reason) in table {
        let mut client = Tokens::connect(&admin);
        assert_eq!(log_in(&mut client, hash, user, password, change).await.error_code, 58, "{reason}");
        assert_closed(client, reason).await;
    }
    assert_eq!(produce(&mut other).await, 0);
    let salt = |user| admin.service.broker.scram_parameters(user, hash).0;
    assert!(salt("unknown") == salt("unknown") && salt("unknown") != salt("another"));
}

#[tokio::test(start_paused = true)]
async fn a_change_closes_only_the_connections_of_that_credential() {
    for change in [delete(1), upsert(USER, 1, "new")] {
        let (_node, mut admin) = start().await;
        let (mut changed, mut kept) = (Tokens::connect(&admin), Tokens::connect(&admin));
        log_in(&mut changed, Mechanism::Sha256, ESCAPED, PASSWORD, |message| message).await;
        log_in(&mut kept, Mechanism::Sha512, ESCAPED, PASSWORD, |message| message).await;
        assert_eq!(code(&mut admin, &change).await, 0);
        assert_closed(changed, "revoked").await;
        assert_eq!(produce(&mut kept).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_credentials_get_kafkas_codes() {
    let (_node, mut admin) = start().await;
    let changed = |change: fn(&mut ScramCredentialUpsertion)| {
        let mut request = upsert("new", 1, PASSWORD);
        change(&mut request.upsertions[0]);
        request
    };
    for (request, expected) in [
        (changed(|new| new.iterations = 4095), 93),
        (changed(|new| new.iterations = 16_385), 93),
        (changed(|new| new.salt.clear()), 93),
        (changed(|new| new.mechanism = 2), 93),
        (changed(|new| new.name = "".into()), 93),
        (changed(|new| new.mechanism = 3), 33),
        (upsert(USER, 1, "new").with_deletions(delete(1).deletions), 92),
        (delete(1), 0),
        (delete(1), 91),
    ] {
        assert_eq!(code(&mut admin, &request).await, expected, "{request:?}");
    }
    let all = admin.call(0, &DescribeUserScramCredentialsRequest::default().with_users(None)).await.results;
    let infos: Vec<_> =
        all[0].credential_infos.iter().map(|info| (info.mechanism, info.iterations)).collect();
    assert_eq!((all.len(), all[0].user.as_str(), infos), (1, USER, vec![(2, 4097)]));
    let users = [USER, USER, "new"].map(|name| UserName::default().with_name(name.into()));
    let named =
        admin.call(0, &DescribeUserScramCredentialsRequest::default().with_users(Some(users.into()))).await;
    assert_eq!(named.results.iter().map(|user| user.error_code).collect::<Vec<_>>(), [92, 91]);
}
