//! Tests which OpenID tokens are accepted, when they expire, and the errors for the others.

mod encodings;
mod providers;

use super::*;
use crate::testing::{Issuer, base64};
use flotilla_types::Monotonic;
use ring::hmac;
use serde_json::json;
use std::sync::atomic::{AtomicI64, Ordering};
use tempfile::NamedTempFile;
use tokio::task::JoinSet;

/// The current time in these tests, as Unix time in seconds.
const NOW: i64 = 1_800_000_000;

/// A clock that the test sets, in seconds.
#[derive(Debug)]
struct ManualClock(AtomicI64);

impl Clock for ManualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::default()
    }

    fn wall(&self) -> TimestampMs {
        self.0.load(Ordering::Relaxed) * 1000
    }
}

fn settings(keys: impl Display) -> Openid {
    Openid {
        issuer: "https://login.example".to_owned(),
        audience: "flotilla".to_owned(),
        keys: keys.to_string(),
        ..Openid::default()
    }
}

/// Opens a provider with these keys.
fn provider(keys: &[Value]) -> (Arc<Provider>, Arc<ManualClock>, NamedTempFile) {
    let (file, clock) = (NamedTempFile::new().unwrap(), Arc::new(ManualClock(AtomicI64::new(NOW))));
    std::fs::write(file.path(), json!({ "keys": keys }).to_string()).unwrap();
    let provider = Provider::open(&settings(file.path().display()), clock.clone()).unwrap().unwrap();
    (provider, clock, file)
}

/// Valid claims, with one claim replaced.
fn claims(claim: &str, value: impl Into<Value>) -> Value {
    let mut claims =
        json!({ "iss": "https://login.example", "aud": "flotilla", "sub": "billing", "exp": NOW + 300 });
    claims[claim] = value.into();
    claims
}

fn good() -> Value {
    claims("sub", "billing")
}

/// The machine-readable cause of a refusal.
fn cause(provider: &Provider, token: &str) -> Option<&'static str> {
    provider.identify(token).err().map(|refused| refused.denied.cause().unwrap())
}

#[test]
fn a_token_names_its_principal_while_it_is_valid() {
    let issuer = Issuer::new("first");
    let (provider, clock, _file) = provider(&[issuer.key()]);
    let caller = provider.identify(&issuer.token(&good())).unwrap();
    assert_eq!(caller.principal, Principal::Named("billing".into()));
    // The provider's clock may be a minute off.
    let ends_at = (NOW + 360) * 1000;
    assert_eq!(caller.token, Some(ShownToken::Provided { ends_at }));
    for (now, expected) in [(NOW + 359, None), (NOW + 360, Some("expired"))] {
        clock.0.store(now, Ordering::Relaxed);
        assert_eq!(cause(&provider, &issuer.token(&good())), expected);
    }
    clock.0.store(NOW, Ordering::Relaxed);
    for (begins, expected) in [(NOW + 60, None), (NOW + 61, Some("early"))] {
        assert_eq!(cause(&provider, &issuer.token(&claims("nbf", begins))), expected);
    }
    let several = claims("aud", json!(["reports", "flotilla"]));
    assert_eq!(cause(&provider, &issuer.token(&several)), None);
}

#[test]
fn a_token_without_an_audience_is_accepted_only_after_opting_in() {
    let issuer = Issuer::new("first");
    let (_, clock, file) = provider(&[issuer.key()]);
    let mut without = good();
    without.as_object_mut().unwrap().remove("aud");
    let tokens = [good(), without, claims("aud", "reports"), claims("iss", "https://other.example")];
    for (audience, require_audience, expected) in [
        ("flotilla", true, [None, Some("malformed"), Some("audience"), Some("issuer")]),
        ("flotilla", false, [None, None, Some("audience"), Some("issuer")]),
        ("", false, [None, None, None, Some("issuer")]),
    ] {
        let settings =
            Openid { audience: audience.to_owned(), require_audience, ..settings(file.path().display()) };
        let provider = Provider::open(&settings, clock.clone()).unwrap().unwrap();
        assert_eq!(
            tokens.each_ref().map(|claims| cause(&provider, &issuer.token(claims))),
            expected,
            "{settings:?}"
        );
    }
}

#[test]
fn other_tokens_are_refused_and_the_log_says_more_than_the_client_hears() {
    let (issuer, other, impostor) = (Issuer::new("first"), Issuer::new("second"), Issuer::new("first"));
    let secret = json!({ "kty": "oct", "kid": "shared", "alg": "HS256", "k": base64("secret") });
    let (provider, _, _file) = provider(&[issuer.key(), secret]);
    let with_secret = |id: &str, secret: &[u8]| {
        let token = issuer.signed(&json!({ "alg": "HS256", "kid": id }), &good());
        let (message, _) = token.rsplit_once('.').unwrap();
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message.as_bytes());
        format!("{message}.{}", base64(signature))
    };
    for (expected, token) in [
        ("malformed", "token".to_owned()),
        ("malformed", issuer.signed(&json!({ "alg": "none" }), &good())),
        ("malformed", issuer.token(&claims("exp", Value::Null))),
        ("malformed", issuer.token(&claims("nbf", "soon"))),
        ("malformed", issuer.token(&claims("aud", Value::Null))),
        ("unknown", other.token(&good())),
        ("unknown", impostor.token(&good())),
        ("unknown", with_secret("shared", b"secret")),
        ("unknown", with_secret("first", issuer.public())),
        ("issuer", issuer.token(&claims("iss", "https://login.example/"))),
        ("audience", issuer.token(&claims("aud", "reports"))),
        ("principal", issuer.token(&claims("sub", "administrator"))),
        ("principal", issuer.token(&claims("sub", 7))),
    ] {
        assert_eq!(cause(&provider, &token), Some(expected), "{token}");
    }
    let refused = provider.identify(&issuer.token(&claims("aud", "reports"))).unwrap_err();
    assert_eq!(refused.denied.to_string(), "OpenID token has the wrong audience");
    assert_eq!(refused.why, format!("{}: aud does not contain flotilla", refused.denied));
    let refused = provider.identify(&other.token(&good())).unwrap_err();
    assert!(refused.why.ends_with("an unknown key: second, ES256"), "{}", refused.why);
}

#[tokio::test]
async fn keys_are_replaced_with_their_file() {
    let (old, new) = (Issuer::new("old"), Issuer::new("new"));
    let (provider, _, file) = provider(&[old.key()]);
    let known = || [&old, &new].map(|issuer| cause(&provider, &issuer.token(&good())).is_none());
    let without_id = || cause(&provider, &new.signed(&json!({ "alg": "ES256" }), &good()));
    let replace = |text: &str| std::fs::write(file.path(), text).unwrap();
    assert_eq!((provider.renew().await, known()), (Ok(false), [true, false]));
    replace(&json!({ "keys": [old.key(), new.key()] }).to_string());
    assert_eq!((provider.renew().await, known()), (Ok(true), [true, true]));
    assert_eq!(without_id(), None, "both keys are tried");
    replace(&json!({ "keys": [new.key()] }).to_string());
    assert_eq!((provider.renew().await, known()), (Ok(true), [false, true]));
    assert_eq!(without_id(), None);

    // An error page in place of the keys leaves the previous keys in use.
    for (broken, why) in
        [("<html>", "is not a JSON Web Key Set"), (r#"{"keys":[]}"#, "contains no public signing key")]
    {
        replace(broken);
        let message = provider.renew().await.unwrap_err();
        assert!(message.starts_with(&format!("{}: {why}", file.path().display())), "{message}");
        assert_eq!(known(), [false, true]);
    }
}

/// Starts a mock provider, and returns the sender of its keys and its URL. With `None`, it responds with an error.
async fn served(tasks: &mut JoinSet<()>) -> (watch::Sender<Option<Value>>, String) {
    let (keys, shown) = watch::channel(Some(json!({ "keys": [] })));
    let answer = async move || match &*shown.borrow() {
        Some(keys) => Ok(keys.to_string()),
        None => Err(axum::http::StatusCode::BAD_GATEWAY),
    };
    let routes = axum::Router::new().route("/keys", axum::routing::get(answer));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/keys", listener.local_addr().unwrap());
    tasks.spawn(async move { axum::serve(listener, routes).await.unwrap() });
    (keys, address)
}

/// Retries while the refresh times out, as it can on a busy machine.
async fn refreshed(provider: &Provider, refused: &Refused) -> bool {
    loop {
        if let Ok(refreshed) = provider.refresh_for(refused).await {
            return refreshed;
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn keys_at_an_address_are_asked_for_when_a_token_needs_them() {
    let (mut tasks, clock) = (JoinSet::new(), Arc::new(ManualClock(AtomicI64::new(NOW))));
    let (keys, address) = served(&mut tasks).await;
    let (old, new) = (Issuer::new("old"), Issuer::new("new"));
    keys.send_replace(Some(json!({ "keys": [old.key()] })));
    let provider = Provider::open(&settings(&address), clock).unwrap().unwrap();
    let refused = provider.identify(&old.token(&good())).unwrap_err();
    assert_eq!(refused.why, "node cannot fetch the OpenID provider's keys at the moment");
    assert_eq!(refused.denied.cause(), None, "the token may be right: clients try again");

    // The first request waits for the first fetch.
    tasks.spawn(Arc::clone(&provider).run_refresh(Phases::default(), |_, _, _| {}));
    assert!(refreshed(&provider, &refused).await);
    assert_eq!(cause(&provider, &old.token(&good())), None);

    // A token with a new key also waits. A token that is invalid for another reason does not.
    let refused = provider.identify(&new.signed(&json!({ "alg": "ES256" }), &good())).unwrap_err();
    keys.send_replace(Some(json!({ "keys": [new.key()] })));
    assert!(refreshed(&provider, &refused).await);
    assert_eq!(cause(&provider, &new.token(&good())), None);
    let other = provider.identify(&new.token(&claims("aud", "reports"))).unwrap_err();
    assert!(!provider.refresh_for(&other).await.unwrap());

    keys.send_replace(None);
    let message = provider.renew().await.unwrap_err();
    assert_eq!(message, format!("{address}: returned 502 Bad Gateway, expected 200 with the keys"));
    assert_eq!(cause(&provider, &new.token(&good())), None, "the last keys stay in use");
    let refused = provider.identify(&old.token(&good())).unwrap_err();
    let unsure = provider.refresh_for(&refused).await.unwrap_err();
    assert_eq!(unsure.denied.cause(), None, "clients try again");
}

#[tokio::test]
async fn a_node_that_stops_does_not_wait_for_keys() {
    let phases = Phases::default();
    // This server never responds.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", silent.local_addr().unwrap());
    let clock = Arc::new(ManualClock(AtomicI64::new(NOW)));
    let provider = Provider::open(&settings(address), clock).unwrap().unwrap();
    let refused = provider.identify(&Issuer::new("any").token(&good())).unwrap_err();
    let stop = async {
        let (_asked, _) = silent.accept().await.unwrap();
        phases.reach(Phase::Closing);
    };
    let refresh = Arc::clone(&provider).run_refresh(phases.clone(), |_, _, _| {});
    let (waited, (), ()) = tokio::join!(provider.refresh_for(&refused), refresh, stop);
    assert_eq!(waited.unwrap_err().denied.cause(), None);
}

#[test]
fn an_address_is_one_that_nobody_on_the_way_can_change() {
    let opened = |keys: &str, ca: &str| {
        let settings = Openid { ca: ca.into(), ..settings(keys) };
        Provider::open(&settings, Arc::new(ManualClock(AtomicI64::new(NOW)))).map(|_| ())
    };
    assert_eq!(opened("https://login.example/jwks", ""), Ok(()));
    for (keys, ca, key, why) in [
        ("http://login.example/jwks", "", "auth.openid.keys", "is insecure"),
        ("ftp://login.example", "", "auth.openid.keys", "expected a path or an https:// URL"),
        ("https://login.example", "/no/such.crt", "auth.openid.ca", "/no/such.crt: No such file"),
        ("/etc/keys.json", "/etc/ca.crt", "auth.openid.ca", "auth.openid.keys is a file"),
    ] {
        let (setting, message) = opened(keys, ca).unwrap_err();
        assert_eq!(setting, key);
        assert!(message.contains(why), "{message}");
    }
}

#[test]
fn common_mistakes_are_named_to_the_client() {
    let issuer = Issuer::new("first");
    let (provider, _, _file) = provider(&[issuer.key()]);
    let valid = issuer.token(&good());
    for (token, expected) in [
        (issuer.token(&claims("iss", "https://login.example/")), "by a trailing slash"),
        (issuer.token(&claims("iss", "login.example")), "wrong issuer"),
        (issuer.token(&json!({ "iss": "https://login.example", "exp": NOW })), "no aud claim"),
        (issuer.signed(&json!({ "alg": "HS256" }), &good()), "shared secret"),
        (issuer.signed(&json!({ "alg": "ES256K" }), &good()), "unsupported algorithm"),
        (valid[..valid.len() - 1].to_owned(), "truncated"),
    ] {
        let message = provider.identify(&token).unwrap_err().denied.to_string();
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

#[tokio::test(start_paused = true)]
async fn missing_and_stale_keys_are_reported_until_a_refresh_succeeds() {
    let (provider, _, file) = provider(&[json!({ "kty": "RSA", "n": base64([0xff; 128]), "e": "AQAB" })]);
    let (sender, mut status) = watch::channel((0, None, false));
    let mut tasks = JoinSet::new();
    tasks.spawn(provider.run_refresh(Phases::default(), move |keys, error, degrades| {
        drop(sender.send_replace((keys, error, degrades)));
    }));
    let valid = Issuer::new("first").key().to_string();
    for (count, expected, is_degraded, next) in [
        (0, "all of its tokens are rejected", true, valid.as_str()),
        (1, "healthy", false, "<html>"),
        (1, "the previous keys stay in use", false, "<html>"),
        (1, "the previous keys stay in use", true, valid.as_str()),
        (1, "healthy", false, ""),
    ] {
        let reached = status.wait_for(|(keys, error, degrades)| {
            (*keys, *degrades) == (count, is_degraded)
                && error.as_deref().unwrap_or("healthy").contains(expected)
        });
        drop(timeout(crate::testing::PROGRESS, reached).await.expect(expected).unwrap());
        std::fs::write(file.path(), next).unwrap();
    }
}
