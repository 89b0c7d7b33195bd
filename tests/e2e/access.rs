//! Access as operators set it up: a first administrator from a file, a token for a program, what it may do, and the end
//! of it on every node.

use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended, run};

/// Runs `flotilla` with a token in its environment.
fn run_with(token: &str, endpoints: &str, line: &str, input: &str) -> Ended {
    let mut command = binaries::command(&binaries::plain().cli);
    let arguments: Vec<&str> = line.split(' ').collect();
    command.args(&arguments).args(["--endpoints", endpoints]).env("FLOTILLA_TOKEN", token);
    ended(&mut command, &arguments, input)
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_do_what_an_administrator_allows_until_their_token_ends() {
    let files = tempfile::tempdir().expect("temporary directory");
    let file = files.path().join("admin.token").display().to_string();
    let made = ended(binaries::command(&binaries::plain().cli).args(["token", "generate"]), &["token"], "");
    std::fs::write(&file, made.succeeded().out).expect("a new directory can be written");
    let settings = format!("[auth]\nmode = \"required\"\nadmin_token_file = \"{file}\"\n");
    let mut cluster = Cluster::start(3, &settings).await;
    let all = cluster.endpoints().join(",");
    let admin = |line: &str| {
        let line: Vec<&str> = line.split(' ').chain(["--token-file", file.as_str()]).collect();
        run(&cluster, &line, "").succeeded().out
    };

    let unknown = run(&cluster, &["topic", "list", "-o", "json"], "");
    assert_eq!(unknown.refused(), ("UNAUTHENTICATED".to_owned(), 4), "{unknown:?}");
    admin("topic create orders -r 3");
    let token = admin("token create billing --lifetime 1h");
    let (token, describe) = (token.trim(), "topic describe orders -o json");
    let refused = run_with(token, &all, describe, "");
    assert_eq!(refused.refused(), ("PERMISSION_DENIED".to_owned(), 4), "{refused:?}");
    admin("access grant billing kafka:describe topic:orders");
    let hidden = run_with(token, &all, describe, "").succeeded().errors;
    assert!(hidden.contains("appear as defaults"), "{hidden}");
    admin("access grant billing read,write topic:ord*");
    // The first import exceeds the 1 MiB of other administrative requests.
    for (count, refusal) in [(6_000, None), (20_000, Some("split the request"))] {
        let acls = (0..count).map(|number| {
            serde_json::json!({"principal": format!("{number:0>200}"), "operations": ["read"], "resource": "topic:a"})
        });
        let line = ["access", "import", "-", "--token-file", &file];
        let imported = run(&cluster, &line, &acls.collect::<serde_json::Value>().to_string());
        assert_eq!(imported.code == Some(0), refusal.is_none(), "{}", imported.errors);
        assert!(imported.errors.contains(refusal.unwrap_or_default()), "{}", imported.errors);
    }
    run_with(token, &all, "produce orders", "paid\n").succeeded();
    let read = run_with(token, &all, "consume orders -o start --until-end", "").succeeded();
    assert_eq!(read.out, "paid\n");

    let line = ["token", "revoke", "0000000000000000", "--yes", "--token-file", &file];
    let lost = run(&cluster, &line, "");
    assert!(lost.code == Some(3) && lost.errors.contains("flotilla token list"), "{lost:?}");
    let id = token.split('_').nth(1).expect("its id is part of it");
    for endpoint in cluster.endpoints() {
        run_with(token, &endpoint, describe, "").succeeded();
    }
    run_with(token, &all, "schedule create daily --topic orders --every 1d", "").succeeded();
    run(&cluster, &["access", "password", "set", "billing", "--token-file", &file], "a-password").succeeded();
    let warnings =
        run(&cluster, &["token", "revoke", id, "--yes", "--token-file", &file], "").succeeded().errors;
    assert!(warnings.contains("with a password") && warnings.contains("daily"), "{warnings}");
    for endpoint in cluster.endpoints() {
        let refused = run_with(token, &endpoint, describe, "");
        assert_eq!(refused.refused(), ("UNAUTHENTICATED".to_owned(), 4), "{refused:?}");
    }

    let logs =
        cluster.nodes.iter().map(|node| std::fs::read_to_string(node.log()).expect("a node has a log"));
    let logs = logs.collect::<String>();
    let audited = |about: &str, result: &str| {
        let told = format!("call=\"revoke_token\" resource=cluster about=\"{about}\" result=\"{result}\"");
        logs.lines().filter(|line| line.contains("administrative call") && line.contains(&told)).count()
    };
    assert_eq!((audited(id, "ok"), audited("0000000000000000", "NOT_FOUND")), (1, 1), "{logs}");
    let granted =
        |line: &str| line.contains("administrative call") && line.contains("billing read,write topic:ord*");
    assert!(logs.lines().any(granted), "{logs}");
    assert!(!logs.contains(token), "a secret is in a log");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn token_errors_and_ineffective_revocations_are_explained() {
    let files = tempfile::tempdir().expect("temporary directory");
    let (file, token) = (files.path().join("admin.token"), flotilla_types::Token::random());
    std::fs::write(&file, token.reveal()).expect("a new directory can be written");
    // The only key is too short to be used.
    let keys = files.path().join("keys.json");
    std::fs::write(&keys, r#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#)
        .expect("a new directory can be written");
    let settings = format!(
        "[auth]\nmode = \"optional\"\nadmin_token_file = \"{}\"\n\
         [auth.openid]\nissuer = \"provider\"\naudience = \"flotilla\"\nkeys = \"{}\"\n",
        file.display(),
        keys.display()
    );
    let cluster = Cluster::start(1, &settings).await;
    let (endpoint, admin) = (cluster.endpoints().join(","), token.reveal());
    run_with(admin, &endpoint, "access grant w admin topic:t", "").succeeded();
    for (token, line, code, expected) in [
        (admin, "access revoke w delete topic:t", 0, "w may still delete topic:t"),
        (admin, "access revoke w delete topic:t", 0, "auth.mode is not \"required\" on these nodes: 1"),
        (admin, "access grant User:w read topic:t", 0, "did you mean 'w'?"),
        (admin, "cluster health", 0, "the OpenID provider's keys"),
        (admin, "cluster health", 0, "DEGRADED"),
        (&admin[..80], "topic list", 4, "token is truncated"),
        (&"a".repeat(17_000), "topic list", 4, "raise limits.header_list_bytes"),
        (&"a".repeat(70_000), "topic list", 4, "raise limits.header_list_bytes"),
        ("eyJhbGciOiJIUzI1NiJ9.e30.c2ln", "topic list", 4, "the node's auth.openid"),
    ] {
        // The checks behind warnings can time out on a busy machine.
        let mut attempts = std::iter::repeat_with(|| run_with(token, &endpoint, line, "")).take(30);
        let result =
            attempts.find(|result| !result.errors.contains("did not complete")).expect("the checks complete");
        assert_eq!(result.code, Some(code), "{result:?}");
        assert!(result.errors.contains(expected) || result.out.contains(expected), "{expected}: {result:?}");
    }
}
