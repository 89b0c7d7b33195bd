//! Commands that are given a flag together with its opposite.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;

/// Each command with `--unset`: its arguments, and every setting with a value that is not the default.
const COMMANDS: [(&str, &str, &[&str]); 2] = [
    (
        "topic update",
        "t",
        &[
            "retention 1h",
            "retention-bytes 1GiB",
            "max-batch-bytes 4KiB",
            "dedup-window 1m",
            "trace-sample-ratio 0.5",
        ],
    ),
    (
        "queue update",
        "-g g",
        &[
            "lease-duration 2m",
            "max-deliveries 7",
            "max-in-flight 10",
            "order key",
            "backoff-initial 2s",
            "backoff-max 1h",
            "backoff-multiplier 3",
            "backoff-jitter 0.5",
            "dead-letter-topic dead",
            "dead-letter-copy-value false",
            "max-rate 10/m",
            "canary 5%",
            "priority-by header:priority",
            "fair-by key",
        ],
    ),
];

/// Opposite flags that are a usage error.
const CONFLICTS: [&str; 4] = [
    "group update g --pause 1m --resume",
    "queue update -g g --route a --unset filter",
    "queue update -g g --set dead_letters=true --unset dead-letters",
    "bench produce t --transactional-id x --no-idempotence",
];

#[tokio::test(flavor = "multi_thread")]
async fn opposite_flags_cause_a_warning_or_a_usage_error() {
    let mut covered = COMMANDS.map(|(command, ..)| command);
    covered.sort_unstable();
    assert_eq!(flotilla_tests::cli_reference::commands_with("--unset"), covered);
    let mut cluster = Cluster::start(1, "").await;
    for line in ["topic create t", "topic create dead", "queue create t -g g"] {
        flotilla(&cluster, line, "").succeeded();
    }
    for (command, target, settings) in COMMANDS {
        let update = |flags: String| flotilla(&cluster, &format!("{command} {target} {flags} -o json"), "");
        for setting in settings {
            let (flag, _) = setting.split_once(' ').expect("a flag and a value");
            let both = update(format!("--{setting} --unset {flag},{flag}"));
            let set = update(format!("--{setting}"));
            let unset = update(format!("--unset {flag}"));
            assert_eq!(both.result(), set.result(), "{command} --{flag}");
            assert_ne!(both.result(), unset.result(), "{command} --{flag}");
            let warning = format!("warning: --{flag} takes precedence over --unset {flag}, which is ignored");
            assert_eq!(both.errors.matches(warning.as_str()).count(), 1, "{both:?}");
            for alone in [set, unset] {
                assert!(!alone.errors.contains("takes precedence"), "{alone:?}");
            }
        }
    }
    for (flags, labels) in [
        ("--label a=1 --label b=2", r#"{"a":"1","b":"2"}"#),
        ("--label c=3 --unset labels.a", r#"{"b":"2","c":"3"}"#),
        ("--label d=4 --unset labels", r#"{"d":"4"}"#),
        ("--unset labels", "{}"),
    ] {
        let updated = flotilla(&cluster, &format!("topic update t {flags} -o json"), "");
        assert_eq!(updated.json()["labels"].to_string(), labels, "{updated:?}");
    }
    for line in CONFLICTS {
        let ended = flotilla(&cluster, line, "");
        assert!(ended.code == Some(2) && ended.errors.contains("cannot be used with"), "{ended:?}");
    }
    cluster.assert_healthy();
}
