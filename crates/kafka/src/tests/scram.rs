//! Passwords: SCRAM, PLAIN with a user name, and the credential APIs.

use super::access::{connect_as, grant};
use super::admin::Text;
use super::sasl::{Tokens, assert_closed, exchange, handshake};
use super::{Client, batch, produce_request, start_latest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_broker::access::scram::{prove, salt_password};
use flotilla_broker::testing::{Node, administrator};
use flotilla_types::access::AclChanges;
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
        (ESCAPED, "wrong", |message| message, "is invalid (SCRAM-SHA-256 login of user \"CN=a,O=b\""),
        ("unknown", PASSWORD, |message| message, "is invalid (SCRAM-SHA-256 login of an unknown user)"),
        (ESCAPED, PASSWORD, |_| "c=biws,r=abc".to_owned(), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace(",r=", ",r=x"), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace(",r=", ",r=abcabc"), "another exchange"),
        (ESCAPED, PASSWORD, |message| message.replace("biws", "eSws"), "another exchange"),
        (ESCAPED, PASSWORD, |_| String::new(), "malformed"),
    ];
    for (user, password, change, reason) in table {
        let mut client = Tokens::connect(&admin);
        let response = log_in(&mut client, hash, user, password, change).await;
        assert_eq!(response.error_code, 58, "{reason}");
        assert!(!response.error_message.unwrap().contains("login of"), "only the log describes the user");
        assert_closed(client, reason).await;
    }
    assert_eq!(produce(&mut other).await, 0);
    let salt = |user| admin.service.broker.scram_challenge(user, hash).parameters().0;
    assert!(salt("unknown") == salt("unknown") && salt("unknown") != salt("another"));
}

#[tokio::test(start_paused = true)]
async fn only_a_deletion_ends_the_sessions_and_logins_of_a_credential() {
    let (hash, same) = (Mechanism::Sha256, || upsert(USER, 1, PASSWORD));
    // The last column is the result of a later login with the original password.
    for (changes, is_kept, later) in [
        (vec![same()], true, 0),
        (vec![upsert(USER, 1, "new")], true, 58),
        (vec![delete(2)], true, 0),
        (vec![delete(1)], false, 58),
        (vec![delete(1), same()], false, 0),
    ] {
        let (_node, mut admin) = start().await;
        let [mut session, mut starting, mut next] = [(); 3].map(|()| Tokens::connect(&admin));
        log_in(&mut session, hash, ESCAPED, PASSWORD, |message| message).await;
        handshake(&mut starting, 1, hash.name()).await;
        let challenge = exchange(&mut starting, &format!("n,,n={ESCAPED},r=abc")).await.auth_bytes;
        for change in &changes {
            assert_eq!(code(&mut admin, change).await, 0);
        }
        let proof = respond(hash, ESCAPED, PASSWORD, &challenge, |message| message);
        assert_eq!(exchange(&mut starting, &proof).await.error_code, if is_kept { 0 } else { 58 });
        assert_eq!(log_in(&mut next, hash, ESCAPED, PASSWORD, |message| message).await.error_code, later);
        if is_kept {
            assert_eq!(produce(&mut session).await, 0);
        } else {
            assert_closed(session, "revoked").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_changes_the_password_of_an_administrator() {
    let (node, mut admin) = start().await;
    let acls = AclChanges::adding(vec!["operator kafka:alter cluster".parse().unwrap()]);
    node.broker.change_acls(&administrator(), acls).await.unwrap();
    let mut operator = connect_as(&admin, "operator", &[]).await;
    assert_eq!(code(&mut operator, &upsert(USER, 1, "first")).await, 0);
    assert_eq!(code(&mut operator, &upsert("administrator", 1, "first")).await, 93);
    grant(&node.broker, USER, "admin", "cluster").await;
    for change in [upsert(USER, 1, "second"), delete(1)] {
        assert_eq!((code(&mut operator, &change).await, code(&mut admin, &change).await), (31, 0));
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

#[tokio::test(start_paused = true)]
async fn a_request_that_deletes_the_callers_password_is_applied_completely() {
    let (node, admin) = start().await;
    grant(&node.broker, USER, "admin", "cluster").await;
    let mut client = Tokens::connect(&admin);
    log_in(&mut client, Mechanism::Sha256, ESCAPED, PASSWORD, |message| message).await;
    let request =
        upsert("successor", 1, "new").with_deletions([delete(1).deletions, delete(2).deletions].concat());
    let results = client.call(0, &request).await.results;
    assert_eq!(results.iter().map(|user| user.error_code).collect::<Vec<_>>(), [0, 0]);
}
