//! ACLs, tokens and quotas: what each user sees, how secrets are handled, and the warnings before a lockout.

use super::browser::{Browser, Page};
use super::log;
use super::site::Site;
use crate::config::AuthMode;
use crate::node::tests::access;
use flotilla_types::{Quota, Token};

const ACLS: &str = "/console/access";
const OWN: &str = "/console/access/own";
const ADMIN: (&str, &str) = ("admin", "cluster");

async fn run(browser: &mut Browser, url: &str, fields: &[(&str, &str)]) -> Page {
    let form = browser.get(&format!("{ACLS}/{url}")).await;
    browser.submit(&form, fields).await
}

fn shown_token(page: &Page) -> Option<Token> {
    page.text().split(' ').find_map(Token::parse)
}

fn secret(token: &Token) -> &str {
    token.reveal().rsplit('_').next().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_token_is_shown_once_even_if_it_replaces_that_of_the_session() {
    let site = Site::start().await;
    site.grant("operator", ADMIN).await;
    let (mut admin, position) = (site.admin().await, log::position());
    let created = run(&mut admin, "tokens/create", &[("principal", "operator"), ("lifetime", "1h")]).await;
    created.expect(200, "Expires soon");
    let old = shown_token(&created).unwrap();

    let (mut rotating, mut other) = (site.sign_in(old.reveal()).await, site.sign_in(old.reveal()).await);
    let id = old.id().to_string();
    let review = run(&mut rotating, &format!("tokens/rotate?id={id}"), &[("overlap", "0")]).await;
    review.expect(200, "valid for 1h. The old token stops working immediately");
    let rotated = rotating.edit(&review, &[("confirm", &id)]).await;
    let new = shown_token(&rotated).unwrap();
    rotated.expect(200, &format!("{} this session", new.id()));
    rotated.expect(200, &format!("{id} Revoked"));
    other.get(OWN).await.expect(401, "was revoked");
    assert!(!admin.get("/console/access/tokens").await.body.contains(&id));

    for (browser, page, token) in [(&mut admin, created, &old), (&mut rotating, rotated, &new)] {
        let reloaded = browser.get(&page.url).await;
        reloaded.expect(200, &token.id().to_string());
        for text in [page.links().concat(), page.url, page.head, reloaded.body, log::since(position)] {
            assert!(!text.contains(secret(token)));
        }
    }
    let id = new.id().to_string();
    run(&mut rotating, &format!("tokens/revoke?id={id}"), &[("confirm", &id)])
        .await
        .expect(401, "was revoked");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pasted_token_is_neither_displayed_nor_logged() {
    let site = Site::start().await;
    let token = access::token(site.broker(), "billing", None).await;
    site.grant(token.reveal(), ("read", "topic:orders")).await;
    let (mut admin, position, id) = (site.admin().await, log::position(), token.id());
    for (url, names) in [
        ("grant".to_owned(), "principal resource"),
        ("tokens/create".to_owned(), "principal lifetime"),
        ("quotas/set".to_owned(), "principal client_id produce fetch requests"),
        (format!("tokens/rotate?id={id}"), "overlap lifetime confirm"),
        (format!("tokens/revoke?id={id}"), "confirm"),
    ] {
        for name in names.split(' ') {
            let page = run(&mut admin, &url, &[(name, &format!("Bearer {}", token.reveal()))]).await;
            page.expect(400, "a field contains a token");
            assert!(!page.body.contains(secret(&token)), "{url} {name}");
        }
    }
    let list = admin.get(ACLS).await;
    list.expect(200, "A token, not a principal");
    assert!(!(list.body + &log::since(position)).contains(secret(&token)));
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_warns_of_a_lockout() {
    let site = Site::start().await;
    let token = access::token(site.broker(), "alice", None).await;
    let other = access::token(site.broker(), "bob", None).await;
    let mut alice = site.sign_in(token.reveal()).await;
    let forms = [
        "revoke?principal=alice&resource=cluster&admin=on".to_owned(),
        "revoke?principal=alice&resource=cluster&alter=on".to_owned(),
        format!("tokens/revoke?id={}", token.id()),
        format!("tokens/revoke?id={}", other.id()),
    ];
    // Each row adds an administrator.
    for (added, expected) in [
        ("alice", ["own last", "", "own last", ""]),
        ("without-token", ["own last", "", "own last", ""]),
        ("bob", ["own", "", "own", ""]),
        ("*", ["", "", "own", ""]),
    ] {
        site.grant(added, ("admin,alter", "cluster")).await;
        for (form, expected) in forms.iter().zip(expected) {
            let page = alice.get(&format!("{ACLS}/{form}")).await;
            page.expect(200, "Dry run");
            for (name, warning) in [("own", "lock yourself out"), ("last", "No administrator token")] {
                assert_eq!(page.shows(warning), expected.contains(name), "{added} {form} {name}");
            }
        }
    }
    // A warning that arises after the dry run requires another confirmation.
    let mut reviewed = Vec::new();
    for (form, name) in [(&forms[0], "alice".to_owned()), (&forms[2], token.id().to_string())] {
        reviewed.push((alice.get(&format!("{ACLS}/{form}")).await, name));
    }
    for principal in ["*", "bob"] {
        site.broker().revoke(&site.context(), access::rule(principal, ADMIN)).await.unwrap();
    }
    for (page, name) in &reviewed {
        alice
            .submit(page, &[("admin", "on"), ("confirm", name.as_str())])
            .await
            .expect(409, "No administrator token");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_list_has_only_what_applies() {
    let site = Site::start().await;
    access::topic(site.broker(), "orders").await;
    let acls = [
        ("alice", "read", "topic:orders"),
        ("bob", "write", "topic:ord*"),
        ("bob", "read", "group:orders"),
        ("*", "describe", "topic:public"),
        ("root", "admin", "cluster"),
    ];
    for (principal, operation, resource) in acls {
        site.grant(principal, (operation, resource)).await;
    }
    for (principal, fetch_bytes) in [("*", 1 << 20), ("bob", 2 << 20)] {
        let quota = Quota { fetch_bytes, ..Quota::default() };
        site.broker().set_quota(&site.context(), principal.to_owned(), quota).await.unwrap();
    }
    let unused = access::token(site.broker(), "alice", None).await;
    let (admin, mut alice) = (site.admin().await, site.user("alice").await);
    for (browser, url, expected, text) in [
        (&admin, "access", "xxxxx", "1–5 of 5"),
        (&admin, "access?q=BOB+read", "--x--", "1–1 of 1"),
        (&admin, "access?resource=topic:*", "xx-xx", "1–4 of 4"),
        (&admin, "topics/access?topic=orders", "xx--x", "full access"),
        (&admin, "access/principal?principal=bob", "-xxx-", "Actions bob all unlimited 2MiB/s"),
        (&alice, "access/principal?principal=bob", "x--x-", "Everyone (*) all unlimited 1MiB/s"),
    ] {
        let page = browser.clone().until_shown(&format!("/console/{url}"), &[text]).await;
        let shown = acls.map(
            |(_, operation, resource)| if page.shows(&format!("{resource} {operation}")) { "x" } else { "-" },
        );
        assert_eq!(shown.concat(), expected, "{url}");
    }
    let own = alice.get(OWN).await;
    own.expect(200, "this session");
    for hidden in [unused.id().to_string().as_str(), "bob", "Revoke"] {
        assert!(!own.body.contains(hidden), "{hidden}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_have_the_errors_and_warnings_of_the_cli() {
    let site = Site::start().await;
    access::topic(site.broker(), "orders").await;
    let mut admin = site.admin().await;
    for (url, fields, status, expected) in [
        ("grant", "principal=billing resource=topic:orders", 400, "at least one operation"),
        ("grant", "principal=billing resource=orders read=on", 400, "expected cluster, topic:NAME"),
        ("grant", "principal=billing resource=topic:Orders read=on", 200, "did you mean 'topic:orders'?"),
        ("grant", "principal=User:bob resource=group:g read=on", 200, "did you mean 'bob'?"),
        ("grant", "principal=billing resource=cluster admin=on", 200, "Dry run billing gets full access"),
        ("grant", "principal=* resource=topic:* read=on", 200, "Dry run Everyone"),
        ("grant", "principal=billing resource=topic:* read=on write=on", 200, "topic:* read write"),
        (
            "revoke?principal=billing&resource=topic:*&read=on",
            "read=on confirm=billing",
            200,
            "may still read topic:Orders",
        ),
        ("deny", "principal=shop resource=group:g write=on", 400, "does not apply"),
        ("deny", "principal=shop resource=group:g kafka:read=on", 200, "Dry run shop is denied"),
        (
            "deny?principal=shop&resource=group:g&kafka:read=on",
            "principal=shop resource=group:g kafka:read=on confirm=shop",
            200,
            "group:g Deny kafka:read",
        ),
        ("grant", "principal=shop resource=group:g read=on", 200, "overrides this grant"),
        (
            "revoke?principal=shop&resource=group:g&deny=on&read=on",
            "read=on confirm=shop",
            200,
            "Removed the deny",
        ),
        ("tokens/create", "principal=Billing", 200, "did you mean 'billing'?"),
        ("tokens/create", "principal=*", 400, "one principal"),
        ("tokens/create", "principal=anonymous", 400, "reserved"),
        ("tokens/create", "principal=billing lifetime=0s", 400, "positive duration"),
        ("quotas/set", "principal=shop", 400, "at least one limit"),
        ("quotas/set", "principal=shop fetch=0", 400, "greater than 0"),
        ("quotas/set", "principal=* produce=1MiB fetch=2MiB requests=30", 200, "1MiB/s 2MiB/s 30/s"),
        ("quotas/set", "principal=shop fetch=1MiB", 200, "no longer limits shop"),
        ("quotas/set", "fetch=1MiB", 400, "a principal, a client id, or both"),
        ("quotas/set", "client_id=etl fetch=3MiB requests=unlimited", 200, "etl inherit 3MiB/s unlimited"),
        ("quotas/remove?client_id=etl", "", 200, "1–2 of 2"),
        ("quotas/remove?principal=shop", "", 200, "1–1 of 1"),
    ] {
        let fields: Vec<_> = fields.split(' ').filter_map(|field| field.split_once('=')).collect();
        run(&mut admin, url, &fields).await.expect(status, expected);
    }
    for (operation, expected) in [("read", "billing may not read"), ("write", "billing may write")] {
        let url = format!("{ACLS}/check?principal=billing&resource=topic:orders&operation={operation}");
        admin.get(&url).await.expect(200, expected);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_of_a_quota_keeps_concurrent_changes_and_confirms_a_removed_limit() {
    let site = Site::start().await;
    let mut admin = site.admin().await;
    let list =
        run(&mut admin, "quotas/set", &[("principal", "shop"), ("produce", "1MiB"), ("fetch", "2MiB")]).await;
    let edit = list.links().into_iter().find(|link| link.contains("quotas/set?")).unwrap();
    let form = admin.get(&edit).await;
    admin.edit(&form, &[("produce", "3MiB")]).await.expect(200, "3MiB/s 2MiB/s");
    let review = admin.edit(&form, &[("fetch", "")]).await;
    assert_eq!(review.effects(), ["remove the fetch_bytes limit of quota shop"]);
    admin.edit(&review, &[]).await.expect(200, "3MiB/s unlimited");
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_required_authentication_the_page_explains_the_next_step() {
    for (mode, anonymous, administrator) in [
        (AuthMode::Off, "flotilla token generate", "Authentication is off"),
        (AuthMode::Optional, "Sign in to manage access", "clients without a token bypass ACLs"),
    ] {
        let site = Site::start_with(|config| config.auth.mode = mode).await;
        site.browser().get(ACLS).await.expect(200, anonymous);
        site.admin().await.until_shown(ACLS, &[administrator]).await;
        let denied = run(&mut site.browser(), "tokens/create", &[("principal", "billing")]).await;
        denied.expect(403, "requires an administrator's token");
        assert!(shown_token(&denied).is_none());
        site.stop().await;
    }
}
