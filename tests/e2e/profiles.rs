//! Which cluster a command talks to: what is typed wins over the environment, and a name that was given is looked up.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended};
use flotilla_tests::{binaries, wire::Wire};
use std::path::Path;

/// A closed port.
const NOWHERE: &str = "127.0.0.1:1";

/// Runs `flotilla` with its profiles in `home` and these variables.
fn flotilla(home: &Path, variables: &[(&str, &str)], line: &str) -> Ended {
    let mut command = binaries::command(&binaries::plain().cli);
    let arguments: Vec<&str> = line.split(' ').collect();
    command.args(&arguments).env("XDG_CONFIG_HOME", home).envs(variables.iter().copied());
    ended(&mut command, &arguments, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_that_is_named_is_the_one_that_is_used() {
    let cluster = Cluster::start(1, "").await;
    let real = cluster.endpoints().join(",");
    Wire::to(&real).create_topic("orders", 1, 1, Default::default()).await;
    let home = tempfile::tempdir().expect("temporary directory");
    let run = |variables: &[(&str, &str)], line: &str| flotilla(home.path(), variables, line);
    let exported = [("FLOTILLA_ENDPOINTS", real.as_str())];

    run(&exported, &format!("profile create staging --endpoints {NOWHERE}")).succeeded();
    run(&[("FLOTILLA_PROFILE", "real")], &format!("profile create real --endpoints {real}")).succeeded();
    let list = "topic list -o json";
    let here = |ended: Ended| assert_eq!(ended.json()[0]["topic"], "orders", "{ended:?}");
    let code = |ended: Ended| ended.code.expect("it ends by itself");

    here(run(&exported, list));
    let unreachable = format!("--profile staging {list} -X call_timeout=500ms");
    assert_eq!(code(run(&exported, &unreachable)), 7, "not the exported cluster");
    here(run(&[("FLOTILLA_ENDPOINTS", NOWHERE)], &format!("--profile real {list}")));
    here(run(&[("FLOTILLA_ENDPOINTS", NOWHERE)], &format!("{list} --endpoints {real}")));
    here(run(&[("FLOTILLA_PROFILE", "staging")], &format!("{list} --profile real")));
    here(run(&[("FLOTILLA_PROFILE", "staging")], &format!("{list} -X endpoints={real}")));
    for wrong in [
        run(&exported, &format!("--profile no-such {list}")),
        run(&exported, &format!("--profile no-such --endpoints {real} {list}")),
        run(&[exported[0], ("FLOTILLA_PROFILE", "no-such")], list),
    ] {
        assert_eq!(wrong.code, Some(3), "{wrong:?}");
        assert!(wrong.errors.contains("no-such"), "{wrong:?}");
    }

    // Set but empty, as CI systems leave variables that have no value.
    let empty = ["ENDPOINTS", "TOKEN", "PROFILE", "OTLP", "TRACE_RATIO", "JAEGER"]
        .map(|name| format!("FLOTILLA_{name}"));
    let empty: Vec<(&str, &str)> = empty.iter().map(|name| (name.as_str(), "")).collect();
    run(&empty, "profile use real").succeeded();
    here(run(&empty, list));
}
