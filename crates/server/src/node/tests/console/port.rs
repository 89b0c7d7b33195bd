//! HTTP details of the console, and how it shares the web port with the REST API.

use super::site::Site;
use crate::config::AuthMode;
use flotilla_console::HOME;
use flotilla_proto::v1;
use flotilla_proto::v1::cluster_client::ClusterClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_navigation_to_the_root_is_redirected_and_only_if_the_console_is_on() {
    for is_on in [true, false] {
        let site =
            Site::start_with(|config| (config.auth.mode, config.listen.console) = (AuthMode::Off, is_on))
                .await;
        let mut client = site.browser().with("Content-Type", "");
        for (name, value, is_navigation) in [
            ("Accept", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", false),
            ("Accept", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", true),
            ("Sec-Fetch-Mode", "cors", false),
            ("Sec-Fetch-Mode", "navigate", true),
            ("Upgrade-Insecure-Requests", "1", true),
        ] {
            let expected = if is_on && is_navigation { "Overview" } else { "{}" };
            client.with(name, value).get("/").await.expect(200, expected);
            client.with(name, value).get("/subjects").await.expect(200, "[]");
        }
        for path in ["/console", HOME] {
            client.get(path).await.expect(if is_on { 200 } else { 404 }, "");
        }
        let (status, text) = if is_on { (200, "openapi") } else { (404, "set listen.api = true") };
        client.get("/v1/openapi.json").await.expect(status, text);
        client.get("/consoles").await.expect(404, "error_code");
        site.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_requests_get_a_page_with_the_reason() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    for (method, url, status, reason) in [
        ("GET", "/console/nothing", 404, "no page /console/nothing"),
        ("GET", "/console/sign-out", 405, "expected POST"),
        ("DELETE", HOME, 405, "expected GET"),
        ("GET", "/console/?a=%ff", 400, "a is not valid UTF-8"),
        ("GET", "/console/moves/cancel", 400, "topic is required"),
        ("GET", "/console/moves/cancel?topic=t&partition=-1", 400, "\"-1\" for partition"),
        // The REST API ignores the session.
        ("GET", "/subjects", 401, "error_code"),
    ] {
        admin.send(method, url, &[]).await.expect(status, reason);
    }
    admin.post("/console/sign-in", &[("token", &"x".repeat(1 << 16))]).await.expect(413, "limit 65536");
    admin.with("Content-Type", "text/plain").post("/console/sign-in", &[]).await.expect(415, "text/plain");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn assets_are_cached_by_hash_and_unauthenticated_connections_are_closed() {
    let site = Site::start_with(|config| config.limits.connections_per_address = 8).await;
    let mut browser = site.browser().with("Connection", "keep-alive");
    let mut assets = browser.get(HOME).await.links();
    assets.retain(|link| link.contains("/assets/"));
    assert!(assets.len() >= 3, "{assets:?}");
    for url in assets {
        let asset = browser.get(&url).await;
        assert_eq!(asset.header("connection"), Some("close"));
        assert_eq!(asset.header("cache-control"), Some("max-age=31536000, immutable"));
        assert_eq!(browser.get(&format!("{url}0")).await.header("cache-control"), Some("no-store"));
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actions_are_traced_and_pages_are_not() {
    let site = Site::start_with(|config| config.auth.mode = AuthMode::Off).await;
    let trace = "ab".repeat(16);
    let mut browser = site.browser().with("traceparent", &format!("00-{trace}-00000000000000cd-01"));
    for (method, url) in [("GET", HOME), ("GET", "/console/nothing"), ("POST", "/console/moves/cancel")] {
        browser.send(method, url, &[]).await;
    }
    let request = v1::GetTraceRequest { of: Some(v1::get_trace_request::Of::TraceId(trace)) };
    let spans =
        ClusterClient::new(site.dev.channel.clone()).get_trace(request).await.unwrap().into_inner().spans;
    let spans: Vec<_> = spans.iter().map(|span| (span.name.as_str(), span.failed)).collect();
    assert_eq!(spans, [("POST /console/moves/cancel", true)]);
    site.stop().await;
}
