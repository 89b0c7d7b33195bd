//! Signing in and out.

use super::log;
use super::site::Site;
use crate::config::{AuthMode, Openid};
use crate::node::tests::access;
use crate::testing::{Certificates, Issuer};
use flotilla_console::HOME;
use flotilla_tls::Require;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock as _, Token};
use serde_json::json;

const SIGN_IN: &str = "/console/sign-in";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_token_signs_in_as_pasted_and_stays_secret() {
    let (issuer, keys) = (Issuer::new("first"), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(keys.path(), json!({ "keys": [issuer.key()] }).to_string()).unwrap();
    let openid = Openid {
        issuer: "https://login.example".to_owned(),
        audience: "flotilla".to_owned(),
        keys: keys.path().display().to_string(),
        ..Openid::default()
    };
    let expiry = SystemClock::new().wall() / 1000 + 3600;
    let provided =
        issuer.token(&json!({"iss": openid.issuer, "aud": "flotilla", "sub": "carol", "exp": expiry}));
    let site = Site::start_with(|config| config.auth.openid = openid).await;
    let own = access::token(site.broker(), "alice", None).await;
    for (token, principal) in
        [(own.reveal(), "alice"), (site.admin_token.reveal(), "administrator"), (provided.as_str(), "carol")]
    {
        let (start, end) = token.split_at(30);
        for pasted in
            [format!("\u{feff} {token}\r\n"), format!("Bearer {token}"), format!("{start}\n{end}\u{a0}")]
        {
            let mut browser = site.browser();
            browser.cookies.insert("another-application".to_owned(), "é".to_owned());
            let signed_in = browser.post(SIGN_IN, &[("token", &pasted)]).await;
            let cookie = signed_in.header("set-cookie").unwrap();
            assert!(cookie.starts_with("flotilla-session-1-"), "{cookie}");
            assert!(
                cookie.ends_with("; Path=/console; Max-Age=43200; HttpOnly; SameSite=Strict"),
                "{cookie}"
            );
            assert!(browser.get(HOME).await.text().contains(principal));
            let signed_out = browser.post("/console/sign-out", &[]).await;
            for (page, call) in [(&signed_in, "sign_in"), (&signed_out, "sign_out")] {
                assert!(page.audit.contains(&format!("{principal} call={call:?}")), "{}", page.audit);
            }
            assert_eq!(browser.cookies.len(), 1);
            assert!(!signed_in.head.contains(end) && !log::since(0).contains(end));
        }
    }
    let wrong = Token::random();
    let refused = site.browser().post(SIGN_IN, &[("token", wrong.reveal())]).await;
    refused.expect(401, "token is unknown");
    assert!(refused.audit.contains("UNAUTHENTICATED"), "{}", refused.audit);
    assert!(!refused.body.contains(wrong.reveal()) && !log::since(0).contains(wrong.reveal()));
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_link_opens_its_page_and_never_another_site() {
    let site = Site::start().await;
    let (link, token) = ("/console/?shared=a%2F..%20%26", ("token", site.admin_token.reveal()));
    let mut browser = site.browser();
    let form = browser.get(link).await;
    assert_eq!(browser.submit(&form, &[token]).await.url, link);
    for fetch_site in ["cross-site", ""] {
        let without_cookie = site.browser().with("Sec-Fetch-Site", fetch_site).get(link).await;
        let target = without_cookie.links().pop().unwrap();
        assert!(without_cookie.attributes("content").contains(&format!("0; url={target}")));
        assert_eq!(browser.get(&target).await.url, link);
    }
    for next in [
        "//other.example",
        "https://other.example/console/",
        "/\\other.example",
        "/console/../x",
        "/console/\r\nA: b",
        "/console/sign-out",
    ] {
        assert_eq!(
            browser.post(SIGN_IN, &[token, ("next", next)]).await.header("location"),
            Some(HOME),
            "{next}"
        );
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ended_session_is_reported_even_if_authentication_is_optional() {
    let site = Site::start_with(|config| config.auth.mode = AuthMode::Optional).await;
    let token = access::token(site.broker(), "alice", None).await;
    let mut browser = site.admin().await;
    let mut replaced = browser.clone();
    browser.post(SIGN_IN, &[("token", token.reveal())]).await;
    replaced.get(HOME).await.expect(401, "the session has expired");
    site.broker().revoke_token(&site.context(), token.id()).await.unwrap();
    browser.get(HOME).await.expect(401, "was revoked");
    browser.get(HOME).await.expect(200, "Overview");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_needs_no_session_and_https_makes_the_cookie_secure() {
    let certificates = Certificates::new();
    let site = Site::start_with(|config| config.tls = certificates.node("127.0.0.1", Require::None)).await;
    let mut direct = site.browser();
    direct.tls = Some(certificates.client_named("shop"));
    direct.get(HOME).await.expect(200, "CN=shop");
    assert!(direct.cookies.is_empty());
    let proxied =
        site.browser().with("Sec-Fetch-Site", "").with("Origin", &format!("https://{}", direct.address));
    for mut browser in [direct, proxied] {
        let page = browser.post(SIGN_IN, &[("token", site.admin_token.reveal())]).await;
        assert!(page.header("set-cookie").unwrap().ends_with("; Secure"));
        browser.follow(page).await.expect(200, "administrator");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_waits_for_the_request_quota() {
    let site = Site::start().await;
    let mut browser = site.user("alice").await;
    site.grant("alice", ("describe", "cluster")).await;
    access::throttled(site.broker(), "alice", browser.get(HOME)).await.expect(200, "alice");
    site.stop().await;
}
