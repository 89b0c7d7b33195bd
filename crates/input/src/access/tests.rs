//! Tests the warnings about ACLs, tokens and quotas, and their absence in ordinary use.

use super::remaining::{Credentials, Removed};
use super::*;
use flotilla_types::Quota;
use flotilla_types::quota::{QuotaEntity, QuotaLimits};
use flotilla_types::scram::Mechanism;

fn rule(text: &str) -> Acl {
    text.replace(" all ", " read,write,create,delete,alter,describe,admin ").parse().unwrap()
}

fn token(id: &str, principal: &str, expire_time: Option<i64>, revoke_time: Option<i64>) -> KnownToken {
    KnownToken { token_id: id.to_owned(), principal: principal.to_owned(), expire_time, revoke_time }
}

/// An empty `expected` means that there must be no warning.
#[track_caller]
fn assert_warns(case: &str, warnings: impl IntoIterator<Item = String>, expected: &str) {
    let found: String = warnings.into_iter().collect();
    assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{case}: {found:?}");
}

#[test]
fn a_revocation_reports_the_dead_letters_that_remain_readable() {
    let labels = [("dead-letters-of.1".to_owned(), "hr".to_owned())].into();
    for (kept, revoked, expected) in [
        (
            "w read topic:common",
            "w read topic:hr",
            "topic hr remain readable through the ACL `w read topic:common`",
        ),
        ("* kafka:all topic:common", "w all topic:h*", "`* kafka:all topic:common`"),
        ("w read topic:com*", "w read topic:hr", ""),
        ("w write topic:common", "w read topic:hr", ""),
        ("v read topic:common", "w read topic:hr", ""),
        ("w read topic:common", "w write topic:hr", ""),
        ("w read topic:common", "w read group:hr", ""),
    ] {
        let warnings = remaining::dead_letter_access(&[rule(kept)], &rule(revoked), [("common", &labels)]);
        assert_warns(kept, warnings, expected);
    }
}

#[test]
fn a_revocation_reports_the_access_that_remains() {
    for (before, revoke, expected) in [
        (
            "w admin topic:t",
            "w delete topic:t",
            "w may still delete topic:t through the ACL `w admin topic:t`",
        ),
        (
            "w read,describe topic:t",
            "w describe topic:t",
            "`w read topic:t` (every operation implies describe)",
        ),
        ("w read topic:t;w read topic:*", "w read topic:t", "`w read topic:*`"),
        ("w read group:a*", "w read group:ab", "`w read group:a*`"),
        ("w read topic:t*;w read topic:t1", "w read topic:t*", "w may still read topic:t1"),
        (
            "w read topic:t;* read topic:t",
            "w all topic:t",
            "w may still read,describe topic:t through the ACL `* read",
        ),
        ("w read topic:t;* read topic:t", "* read topic:t", "w may still read topic:t"),
        ("w read topic:t;w admin cluster", "w read topic:t", "`w admin cluster`"),
        ("w read topic:t", "w read,write topic:t", "write was not revoked"),
        ("w read,write topic:t", "w write topic:t", ""),
        ("w admin cluster", "w admin cluster", ""),
        ("w kafka:read topic:t;w deny:read topic:*", "w read topic:t", ""),
        ("w read,kafka:read topic:t", "w kafka:read topic:t", "through the ACL `w read topic:t`"),
        ("w deny:read topic:t;* deny:kafka:all topic:*", "w deny:read topic:t", "w is still denied read"),
        ("w read topic:t;v read topic:t;w read group:t;w read topic:t1;w alter cluster", "w all topic:t", ""),
    ] {
        let rules: Vec<Acl> = before.split(';').map(rule).collect();
        assert_warns(before, remaining::after_revoke(&rules, &rule(revoke)), expected);
    }
    let revoked = token("1", "w", None, None);
    for (other, expected) in [
        (token("2", "w", None, None), "other tokens: 2"),
        (token("3", "w", Some(11), Some(11)), "other tokens: 3"),
        (token("4", "w", Some(10), None), ""),
        (token("5", "w", None, Some(10)), ""),
        (token("6", "v", None, None), ""),
    ] {
        let before = Credentials { tokens: vec![revoked.clone(), other.clone()], ..Credentials::default() };
        assert_warns(
            &other.token_id,
            remaining::after_removal(&before, "w", Removed::Token("1"), 10),
            expected,
        );
    }
    let (old, new) =
        (Quota { requests: 5, ..Quota::default() }, Quota { fetch_bytes: 9, ..Quota::default() });
    for (owners, principal, quota, expected) in [
        ("w *", "w", None, "still limited by the quota of '*'"),
        ("w *", "*", None, "not affected: w"),
        ("w", "*", Some(new), "not affected: w"),
        ("*", "w", Some(new), "--requests 5 from the quota of '*' no longer limits w"),
        ("w *", "w", Some(new), "--requests 5 from the quota of 'w'"),
        ("w *", "w", Some(old), ""),
        ("w v", "w", None, ""),
        ("/etl", "w", Some(new), "'client id \"etl\"' no longer limits w"),
        ("/etl", "*", Some(new), ""),
    ] {
        let before: Vec<_> = owners
            .split(' ')
            .map(|name| name.split_once('/').unwrap_or((name, "")))
            .map(|(principal, client_id)| (QuotaEntity::new(principal, client_id), QuotaLimits::from(old)))
            .collect();
        assert_warns(
            owners,
            remaining::after_quota_change(
                &before,
                &QuotaEntity::new(principal, ""),
                quota.unwrap_or_default().into(),
            ),
            expected,
        );
    }
}

#[test]
fn a_principal_that_matches_no_client_has_a_suggestion() {
    let tokens = [token("00000000000000ff", "billing", None, None), token("1", "user:7", None, None)];
    let others = ["team-a", "worker1", "CN=shop,O=Example", "CN=a, O=B"];
    for (name, expected) in [
        ("team-*", "patterns are not supported"),
        ("CN=*,O=B", "patterns are not supported"),
        ("a,b", "lists are not supported"),
        ("Group:ops", "groups and roles"),
        ("User:a", "mean 'a'?"),
        ("User:o'hara", r"mean 'o'\''hara'?"),
        ("User:*", "mean '*'?"),
        ("User:ANONYMOUS", "auth.mode"),
        ("administrator", "auth.admin_token_file"),
        ("\"a\"", "mean 'a'?"),
        ("URI:spiffe://a/b", "mean 'spiffe://a/b'?"),
        ("subject=CN=a,O=B", "mean 'CN=a,O=B'?"),
        ("User:cn=a, o=B", "mean 'CN=a,O=B'?"),
        ("/O=B/CN=a", "mean 'CN=a,O=B'?"),
        ("subject=CN=a, O=B", "mean 'O=B,CN=a'?"),
        ("O = \"B, Inc.\", CN = a", r"mean 'CN=a,O=B\, Inc.'?"),
        ("emailAddress=a@b,CN=a", "mean '1.2.840.113549.1.9.1=#1603614062,CN=a'?"),
        ("CN=a,serialNumber=1,street=x", "mean 'CN=a,2.5.4.5=#130131,STREET=x'?"),
        ("CN=a,pseudonym=x", "flotilla cert show"),
        ("OU=ops", "without CN"),
        ("Billing", "mean 'billing'?"),
        ("biling", "mean 'billing'?"),
        ("00000000000000ff", "mean 'billing'?"),
        ("team_a", "mean 'team-a'?"),
        ("shop", "mean 'CN=shop,O=Example'?"),
        ("O=Example,CN=shop", "mean 'CN=shop,O=Example'?"),
    ] {
        assert_warns(name, principals::unmatched(name, &tokens, &[], &others), expected);
    }
    for name in [
        "*",
        "billing",
        "user:7",
        "team-b",
        "worker2",
        "CN=a,O=B",
        "O=B,CN=b",
        r"CN=a+UID=1,O=B\, Inc.",
        "CN=*.example.org",
        "2.5.4.5=#130131,CN=a",
        "system:serviceaccount:shop:default",
        "auth0|1",
        "a@example.org",
        "YWJjZA==",
    ] {
        assert_warns(name, principals::unmatched(name, &tokens, &[], &others), "");
    }
    for (name, expected) in [("Shop", "mean 'shop'?"), ("User:a", "mean 'a'?"), ("shop", ""), ("new", "")] {
        assert_warns(name, principals::without_acls(name, &[rule("shop read topic:t")]), expected);
    }
}

#[test]
fn an_acl_that_matches_no_request_has_a_suggestion() {
    let existing = ["orders".to_owned(), "logs.app".to_owned()];
    for (text, expected) in [
        ("w create cluster", "mean create 'topic:*'?"),
        ("w write group:g", "require read"),
        ("w read transactional_id:t", "requires write"),
        ("w create subject:s", "requires write"),
        ("w read topic:.*", "mean 'topic:*'?"),
        ("w read topic:orders.*", "mean 'topic:orders*'?"),
        ("w read topic:Logs.*", "mean 'topic:logs.*'?"),
        ("w read topic:logs.", "mean 'topic:logs.*'?"),
        ("w read group:Orders", "mean 'group:orders'?"),
        ("w read topic:order", "mean 'topic:orders'?"),
        ("w all topic:orders", ""),
        ("w read topic:logs.*", ""),
        ("w read topic:future.*", ""),
        ("w read,delete,alter group:*", ""),
        ("w alter,describe,admin cluster", ""),
    ] {
        let rule = rule(text);
        let warnings =
            resources::inapplicable(&rule).into_iter().chain(resources::unmatched(&rule.resource, &existing));
        assert_warns(text, warnings, expected);
    }
}

#[test]
fn a_token_is_rejected_as_a_principal_without_being_printed() {
    let token = flotilla_types::Token::random();
    let jwt = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl";
    for secret in [token.reveal(), jwt] {
        for text in [secret.to_owned(), format!("Bearer {secret}\n")] {
            assert!(!principals::reject_token(&text).unwrap_err().contains(secret));
        }
    }
    for principal in ["billing", "eyJones", "CN=Orders Service", ""] {
        assert!(principals::reject_token(principal).is_ok(), "{principal}");
    }
}

#[test]
fn a_principal_with_only_a_password_is_known() {
    let users = ["billing"];
    assert_warns("billing", principals::unmatched("billing", &[], &users, &["Billing"]), "");
    assert_warns("biling", principals::unmatched("biling", &[], &users, &[]), "did you mean 'billing'?");
}

#[test]
fn a_grant_reports_the_deny_that_overrides_it() {
    for (deny, expected) in [
        ("* deny:kafka:read topic:*", "`* deny:kafka:read topic:*` overrides"),
        ("w deny:admin cluster", "overrides"),
        ("w deny:write topic:t*", ""),
        ("w deny:read topic:t.secret", ""),
    ] {
        assert_warns(deny, remaining::after_grant(&[rule(deny)], &rule("w read topic:t*")), expected);
    }
}

#[test]
fn the_review_names_each_difference_and_its_remedy() {
    let text = |finding: review::Finding| format!("{}: {}", finding.problem, finding.remedy);
    for (acl, difference) in [
        ("w legacy:alter_configs topic:t", "allows describe: flotilla access grant w kafka:alter_configs"),
        ("w describe,legacy:alter_configs topic:t", ""),
        (
            "w alter topic:t",
            "allows describe_configs,alter_configs: flotilla access grant w kafka:alter topic:t --replace",
        ),
        ("w admin cluster", "allows everything on all resources"),
        ("w create cluster", "and lacks create"),
        ("w describe cluster", "and lacks describe_access"),
        ("w deny:alter topic:t", "denies alter_configs: flotilla access deny"),
        ("w admin topic:t", ""),
        ("w kafka:alter cluster", ""),
        ("w alter subject:s", ""),
    ] {
        assert_warns(acl, review::difference_from_kafka(&rule(acl)).map(text), difference);
    }
}

#[test]
fn the_removal_of_a_credential_reports_the_other_credentials_and_the_schedules() {
    let before = Credentials {
        tokens: vec![token("1", "w", None, None), token("2", "u", None, None)],
        passwords: ["v", "w"]
            .into_iter()
            .flat_map(|user| Mechanism::ALL.map(|mechanism| (user.to_owned(), mechanism)))
            .collect(),
        schedules: vec![("w".to_owned(), "nightly".to_owned()), ("v".to_owned(), "hourly".to_owned())],
    };
    for (principal, removed, expected) in [
        ("w", Removed::Token("1"), &["SCRAM-SHA-256, SCRAM-SHA-512", "nightly"][..]),
        ("w", Removed::Password(None), &["1"]),
        ("v", Removed::Password(None), &["hourly"]),
        ("v", Removed::Password(Some(Mechanism::ALL[0])), &["SCRAM-SHA-512", "hourly"]),
        ("u", Removed::Token("2"), &[]),
    ] {
        let warnings = remaining::after_removal(&before, principal, removed, 10);
        let listed: Vec<&str> = warnings.iter().map(|warning| warning.split_once(": ").unwrap().1).collect();
        assert_eq!(listed, expected, "{principal} {removed:?}");
    }
}
