//! The checks that every route must pass.

use super::browser::{Browser, Page, encode};
use super::rows::{Kind, MARKUP, Row, SECTIONS, Section};
use super::site::Site;
use crate::config::{AuthMode, Config};
use crate::node::tests::access;
use std::collections::BTreeSet;

async fn prepared(section: &Section, change: impl FnOnce(&mut Config)) -> Site {
    let site = Site::start_with(|config| {
        config.rack = format!("rack-a{MARKUP}");
        change(config);
    })
    .await;
    (section.prepare)(&site).await;
    site
}

#[test]
fn every_route_has_a_row() {
    let mut routes: Vec<_> = flotilla_console::routes().map(|route| (route.path, route.method())).collect();
    routes.sort_unstable();
    let rows = SECTIONS.iter().flat_map(|section| section.rows);
    let listed: BTreeSet<_> =
        rows.flat_map(|row| row.requests().into_iter().map(|(method, _)| (row.path, method))).collect();
    assert_eq!(routes, Vec::from_iter(listed));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_refuses_unknown_hosts_and_forms_from_other_origins() {
    let site = Site::start().await;
    let admin = site.admin().await;
    let own = format!("http://{}", admin.address);
    for row in SECTIONS.iter().flat_map(|section| section.rows) {
        for (method, fields) in row.requests() {
            admin
                .with("Host", "other.example")
                .send(method, &row.url(), fields)
                .await
                .expect(421, "listen.web_hosts");
            if method == "GET" {
                continue;
            }
            for (fetch_site, origin) in [
                ("cross-site", own.as_str()),
                ("same-site", ""),
                ("none", ""),
                ("", "http://127.0.0.1:1"),
                ("", "null"),
                ("", ""),
            ] {
                let page = admin
                    .with("Sec-Fetch-Site", fetch_site)
                    .with("Origin", origin)
                    .post(&row.url(), fields)
                    .await;
                page.expect(403, "not submitted from this console");
                assert_eq!((page.header("set-cookie"), page.audit.as_str()), (None, ""), "{}", row.path);
            }
        }
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_requires_a_session_with_a_valid_token() {
    let site = Site::start().await;
    let token = access::token(site.broker(), "former", None).await;
    let revoked = site.sign_in(token.reveal()).await;
    site.broker().revoke_token(&site.context(), token.id()).await.unwrap();
    let signed_out = site.admin().await;
    signed_out.clone().post("/console/sign-out", &[]).await;
    for mut browser in [site.browser(), revoked, signed_out] {
        for row in SECTIONS.iter().flat_map(|section| section.rows) {
            if let Kind::View { .. } | Kind::Action { .. } = row.kind {
                let page = browser.send("GET", &row.url(), &[]).await;
                assert!(page.head.contains("location: /console/sign-in?next="), "{}", row.path);
                browser.with("Flotilla-Refresh", "1").get(&row.url()).await.expect(401, "Not signed in");
            }
            if let Kind::Action { fields, .. } = row.kind {
                browser.post(&row.url(), fields).await.expect(401, "Nothing was changed");
            }
        }
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_requires_its_acls_and_every_action_is_audited() {
    for section in SECTIONS {
        let site = prepared(section, |_| ()).await;
        for (index, row) in section.rows.iter().enumerate() {
            check_rights(&site, row, &format!("user{index}")).await;
        }
        site.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_navigation_has_exactly_the_sections_that_the_user_may_open() {
    let sections = |mut page: Page| {
        let (_, rest) = page.body.split_once("aria-label=\"Sections\"").unwrap();
        let navigation = rest.split_once("</nav>").unwrap().0.to_owned();
        page.body = navigation;
        page.links()
    };
    let site = Site::start().await;
    let all = sections(site.admin().await.get(flotilla_console::HOME).await);
    let mut user = site.user("alice").await;
    for (resource, hidden) in [("topic:orders", 3), ("cluster", 0)] {
        site.grant("alice", ("describe", resource)).await;
        let shown = sections(user.get(flotilla_console::HOME).await);
        assert_eq!(shown.len() + hidden, all.len(), "{shown:?}");
        for url in &all {
            user.get(url).await.expect(if shown.contains(url) { 200 } else { 403 }, "");
        }
    }
    site.stop().await;
}

async fn check_rights(site: &Site, row: &Row, principal: &str) {
    let (mut user, url) = (site.user(principal).await, row.url());
    let grant = async |acls: &[(&str, &str)]| {
        for acl in acls {
            site.grant(principal, *acl).await;
        }
    };
    match row.kind {
        Kind::PublicFile => site.browser().send("GET", &url, &[]).await.expect(200, ""),
        Kind::PublicForm { .. } => {}
        Kind::View { acls, secrets } => {
            let denied = user.get(&url).await;
            grant(acls).await;
            let allowed = user.get(&url).await;
            assert!(!secrets.is_empty(), "{url}");
            for secret in secrets {
                assert!(
                    !denied.text().contains(secret) && !denied.body.contains(secret),
                    "{url} reveals {secret}"
                );
                allowed.expect(200, secret);
            }
            assert_eq!(denied.audit + &allowed.audit, "", "{url}");
        }
        Kind::Action { acls, fields, command } => {
            let (action, hidden) = site.admin().await.get(&url).await.form();
            let hidden = hidden.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let fields: Vec<_> = hidden.chain(fields.iter().copied()).collect();
            let denied = user.post(&action, &fields).await;
            denied.expect(403, "Permission denied");
            grant(acls).await;
            let allowed = user.post(&action, &fields).await;
            allowed.expect(303, "");
            let start = format!("console action principal={principal} call={:?}", row.path);
            for (audit, result) in
                [(&denied.audit, "result=\"PERMISSION_DENIED\""), (&allowed.audit, "result=\"ok\"")]
            {
                assert!(
                    audit.split_once(&start).is_some_and(|(_, rest)| rest.contains(result)),
                    "{url}: {audit}"
                );
            }
            let result = user.follow(allowed).await;
            result.expect(200, command);
            check_markup(&result);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn markup_stays_text_and_every_link_resolves() {
    for section in SECTIONS {
        let site = prepared(section, |_| ()).await;
        let (mut admin, mut named) = (site.admin().await, site.user(MARKUP).await);
        named.get("/console/unknown").await.expect(404, MARKUP);
        let mut visited = [BTreeSet::new(), BTreeSet::new()];
        for row in section.rows.iter().filter(|row| !matches!(row.kind, Kind::PublicForm { .. })) {
            for (browser, visited) in [&mut admin, &mut site.browser()].into_iter().zip(&mut visited) {
                let page = browser.get(&row.url()).await;
                page.expect(200, "");
                check_markup(&page);
                check_links(browser, &page, visited).await;
            }
            check_markup(&named.get(&row.url()).await);
        }
        for row in section.rows {
            check_parameters(&mut site.admin().await, row).await;
            check_parameters(&mut site.browser(), row).await;
        }
        site.stop().await;
    }
}

async fn check_parameters(browser: &mut Browser, row: &Row) {
    for (method, fields) in row.requests() {
        let valid = [&[("unknown", "")], row.query, fields].concat();
        for index in (0..valid.len()).rev() {
            let mut changed = valid.clone();
            changed[index].1 = MARKUP;
            let (query, fields) = changed.split_at(1 + row.query.len());
            let page = browser.send(method, &format!("{}?{}", row.path, encode(query)), fields).await;
            assert!(page.status < 500, "{}: {}", page.url, page.text());
            check_markup(&browser.follow(page).await);
        }
    }
}

fn is_html(page: &Page) -> bool {
    page.header("content-type").unwrap().starts_with("text/html")
}

fn check_markup(page: &Page) {
    for part in
        ["default-src 'self'", "base-uri 'none'", "form-action 'self'", "frame-ancestors 'none'", "nosniff"]
    {
        assert!(page.head.contains(part), "{} lacks {part}", page.url);
    }
    if is_html(page) {
        assert_eq!(page.header("cache-control"), Some("no-store"));
        for forbidden in ["<injected", " style=\"", "<style", "<script>"] {
            assert!(!page.body.contains(forbidden), "{} contains {forbidden}", page.url);
        }
    }
}

async fn check_links(browser: &mut Browser, page: &Page, visited: &mut BTreeSet<String>) {
    if !is_html(page) {
        return;
    }
    for link in BTreeSet::from_iter(page.links()) {
        let (url, anchor) = link.split_once('#').unwrap_or((&link, ""));
        if url.is_empty() {
            assert!(page.attributes("id").iter().any(|id| id == anchor), "{} links to {link}", page.url);
        } else if visited.insert(url.to_owned()) {
            assert!(url.starts_with("/console/"), "{} links to {link}", page.url);
            let target = browser.get(url).await;
            target.expect(200, "");
            check_markup(&target);
        }
    }
    for action in page.attributes("action") {
        assert!(
            flotilla_console::routes().any(|route| route.path == path(&action)),
            "{}: {action}",
            page.url
        );
    }
}

fn path(url: &str) -> &str {
    url.split_once('?').map_or(url, |(path, _)| path)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_users_only_read_unless_the_port_is_on_loopback() {
    let is_action =
        |url: &String| flotilla_console::routes().any(|route| route.is_action() && route.path == path(url));
    for (section, mode) in
        SECTIONS.iter().flat_map(|section| [(section, AuthMode::Off), (section, AuthMode::Optional)])
    {
        let site = prepared(section, |config| {
            (config.auth.mode, config.listen.insecure) = (mode, true);
            "0.0.0.0:0".clone_into(&mut config.listen.web);
        })
        .await;
        let mut browser = site.browser();
        for row in section.rows {
            match row.kind {
                Kind::PublicForm { .. } => {}
                Kind::PublicFile | Kind::View { .. } => {
                    let page = browser.get(&row.url()).await;
                    page.expect(200, "");
                    assert_eq!(page.links().into_iter().find(is_action), None, "{}", row.path);
                }
                Kind::Action { fields, .. } => {
                    browser.get(&row.url()).await.expect(403, "read-only");
                    browser.post(&row.url(), fields).await.expect(403, "read-only");
                    site.admin()
                        .await
                        .get(&row.url())
                        .await
                        .expect(if mode == AuthMode::Off { 403 } else { 200 }, "");
                }
            }
        }
        site.stop().await;
    }
}
