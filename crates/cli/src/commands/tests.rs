//! Command lines that the tree accepts and rejects.

use super::*;
use clap::ValueHint;

#[test]
fn the_tree_holds_together() {
    Cli::command().debug_assert();
}

#[test]
fn shells_complete_the_names_of_files() {
    let command = Cli::command();
    let files = command
        .get_arguments()
        .filter(|argument| argument.get_value_names().is_some_and(|names| names[0] == "FILE"));
    let hints: Vec<ValueHint> = files.map(|argument| argument.get_value_hint()).collect();
    assert_eq!(hints, [ValueHint::FilePath; 4]);
}

#[test]
fn an_invalid_number_error_includes_a_tip() {
    let error = |line: &str| with_number_tip(Cli::try_parse_from(line.split(' ')).unwrap_err()).to_string();
    for line in [
        "flotilla quota set billing --requests 1k",
        "flotilla queue update -g billing --max-deliveries 5,000",
        "flotilla cert ca --days 365d",
        "flotilla consume orders -n 1_000",
    ] {
        assert!(error(line).contains("tip: use a whole number"), "{line}: {}", error(line));
    }
    assert!(!error("flotilla cert ca --days 0").contains("tip:"));
}

#[test]
fn what_holds_for_members_is_refused_without_a_group() {
    for flag in ["--commit-interval 1s", "--instance-id a", "--assignor range", "--regex"] {
        let line = format!("flotilla consume orders {flag}");
        let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
        assert!(refused.contains("--group"), "{line}: {refused}");
    }
}

#[test]
fn what_holds_for_transactions_is_refused_without_an_id() {
    for flag in ["--commit-every 1s", "--transaction-timeout 1m"] {
        let line = format!("flotilla produce orders {flag}");
        let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
        assert!(refused.contains("--transactional-id"), "{line}: {refused}");
    }
}

#[test]
fn a_record_ends_in_one_way_and_dead_letters_are_chosen_in_one() {
    for line in [
        "flotilla queue receive orders -g billing --ack --exec ./charge",
        "flotilla queue receive orders -g billing --ack --concurrency 8",
        "flotilla queue receive --ack",
        "flotilla dead-letter purge orders 17 -g billing --cause rejected",
        "flotilla dead-letter replay orders -g billing --rate 0",
    ] {
        assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
    }
}

#[test]
fn access_rules_with_a_slip_are_refused() {
    for line in [
        "flotilla access grant billing raed topic:orders",
        "flotilla access grant billing , topic:orders",
        "flotilla access grant billing all topic:orders",
        "flotilla access grant billing read orders",
        "flotilla access check billing read,write topic:orders",
        "flotilla quota set billing",
        "flotilla quota set --produce 1MiB",
        "flotilla quota set billing --produce 0",
    ] {
        assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
    }
}

#[test]
fn policies_that_cannot_be_are_refused_with_the_value_and_what_can_be() {
    for (flags, told) in [
        ("--lease-duration 13h", ["13h", "100ms to 12h"]),
        ("--max-deliveries 0", ["0", "1..=1000"]),
        ("--max-in-flight many", ["many", "--max-in-flight"]),
        ("--backoff-jitter 1.5", ["1.5", "0 to 1"]),
        ("--order topic", ["topic", "key"]),
        ("--set colour=red", ["colour", "hold_retention"]),
        ("--set start_after=1", ["start_after", "one of filter"]),
        ("--set dead_letters=maybe", ["maybe", "true or false"]),
        ("--set dead_letters", ["dead_letters", "KEY=VALUE"]),
        ("--unset colour", ["colour", "lease-duration"]),
    ] {
        let line = format!("flotilla queue update -g billing {flags}");
        let refused = Cli::try_parse_from(line.split(' ')).unwrap_err().to_string();
        assert!(told.iter().all(|part| refused.contains(part)), "{line}: {refused}");
    }
}

#[test]
fn flags_mean_what_the_pages_say() {
    for line in [
        "flotilla topic create orders --partitions 6 --replication-factor 3 --retention 7d -o json",
        "flotilla produce orders -k k -H a=b -p 2 --compression zstd --no-progress",
        "flotilla consume orders -o -10 -n 5 -f %v",
        "flotilla consume orders payments -o @-1h --until-end",
        "flotilla tail orders --endpoints h:1",
        "flotilla consume orders -g billing --instance-id a --assignor range -o end -n 5",
        "flotilla consume ^orders-.* -g billing --regex -o fail --commit-interval 1s",
        "flotilla group list --state stable --topic orders --lag >1000 -o json",
        "flotilla group list --type queue",
        "flotilla group describe billing -m",
        "flotilla group lag --by topic --lag >0 --time-lag >30s",
        "flotilla group lag billing shipping -o csv",
        "flotilla group seek billing --to -10 --topic orders -p 0,1 --dry-run",
        "flotilla group seek billing --to group:shipping --yes",
        "flotilla group update billing --pause 10m",
        "flotilla group delete billing --force --yes --if-exists",
        "flotilla group explain billing -o yaml",
        "flotilla queue receive orders -g billing",
        "flotilla queue receive orders payments -g billing --ack -n 5 --output jsonl --idle-timeout 3s",
        "flotilla queue receive orders -g billing --exec ./charge -c 8 -f %k",
        "flotilla queue receive orders -g billing --reject spoilt --print-key",
        "flotilla queue receive orders -g billing -o jsonl",
        "flotilla queue describe -g billing -o json",
        "flotilla queue create emails -p 1 --lease 1m --max-attempts 3 --backoff 5s",
        "flotilla queue update emails --unset lease,max-attempts,backoff",
        "flotilla queue send emails a -1 --delay 1h --expire-after 2h -k k -H a=b",
        "flotilla queue receive emails --exec ./send --lease 1m",
        "flotilla dead-letter replay emails emails/0@3 0:4 17",
        "flotilla dead-letter list emails --error timeout --cause max-attempts",
        "flotilla produce reminders --delay 1h",
        "flotilla acl list",
        "flotilla queue create orders payments -g billing --lease-duration 2m --max-deliveries 10 --order KEY",
        "flotilla queue create orders -g billing --backoff-initial 5s --backoff-max 1h --backoff-jitter 0.5",
        "flotilla queue update -g billing --dead-letter-copy-value false --unset order,max-deliveries",
        "flotilla queue update -g billing --set Hold-Retention=true --unset dead_letters,FAIR-BY -X otlp=o",
        "flotilla queue update payments -g billing",
        "flotilla queue stats orders -g billing --by partition -o json",
        "flotilla dead-letter list orders -g billing --cause max_deliveries --reason timeout --age <1h -n 5",
        "flotilla dead-letter show orders 17 -g billing -o json",
        "flotilla dead-letter replay orders 17 18 -g billing --republish --rate 50/s",
        "flotilla dlq purge orders -g billing --cause rejected --yes",
        "flotilla bench queue load --workers 50 --concurrency 4 --rate 1000 --duration 5s -o json",
        "flotilla produce reminders --deliver-after 1h --expire-after 2d",
        "flotilla produce orders --transactional-id loading-1 --commit-every 1s --transaction-timeout 5m",
        "flotilla consume orders --read-uncommitted",
        "flotilla txn list --state ongoing --topic orders --age >5m -o json",
        "flotilla txn describe transfers-1 -o yaml",
        "flotilla schedule delete nightly --yes",
        "flotilla txn abort transfers-1 --yes",
        "flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736 -v --jaeger http://127.0.0.1:16686",
        "flotilla trace orders/0@42 -o json --jaeger=",
        "flotilla cluster health --watch --exit-when-healthy --timeout 60s",
        "flotilla cluster partitions --under-replicated -o wide",
        "flotilla cluster reset-time --dry-run -o json",
        "flotilla cluster scrub orders -o json",
        "flotilla cluster recover --lost 2,3 -o json",
        "flotilla cluster recover --apply 2-3-9f3c5a7be0d14c26 --accept-data-loss",
        "flotilla node heal 2 -o json",
        "flotilla archive list --topic orders --at -1h -n 5 -o json",
        "flotilla archive verify --point 7 --full",
        "flotilla archive finish --topic orders --force --dry-run",
        "flotilla topic restore orders --at -1h --as orders-old --with-offsets --accept-data-loss --dry-run",
        "flotilla cluster upgrade -o json",
        "flotilla cluster upgrade finalize --without 3,4 --without 5 -o json",
        "flotilla bench e2e load --rate 1000 --duration 5s --warm-up 1s -o json",
        "flotilla bench produce load --rate 0 --window 1 --partitions 12 --replication-factor 3 --in-flight 1",
        "flotilla bench produce load --rate 0 --transactional-id bench --commit-every 100ms",
        "flotilla bench failover load --kill true --kills 2 --kill-every 1s --restore true --max-gap 300ms",
        "flotilla profile use local -X endpoints=a:1",
        "flotilla token create billing --lifetime 90d --token-file admin.token",
        "flotilla token list --principal billing -o json",
        "flotilla token rotate 0123456789abcdef --overlap 1h",
        "flotilla token revoke 0123456789abcdef --yes",
        "flotilla token generate",
        "flotilla access grant billing read,write topic:orders.*",
        "flotilla access revoke billing all topic:orders.*",
        "flotilla access revoke billing ALL topic:orders.*",
        "flotilla access list --principal billing -X token_file=admin.token",
        "flotilla access check billing write cluster -o yaml",
        "flotilla quota set billing --produce 10MiB --fetch 50MiB --requests 1000",
        "flotilla quota set * --requests 10 -o json",
        "flotilla quota set --client-id a --produce unlimited --requests inherit",
        "flotilla quota list -o json",
        "flotilla quota remove billing",
        "flotilla topic list --endpoints https://a:1 --cafile ca.crt --cert me.crt --cert-key me.key",
        "flotilla produce orders -k k --cert me.pem -X cafile=ca.crt",
        "flotilla cert ca --dir certs --days 3650",
        "flotilla cert node node-1 node-1.example 10.0.0.1 --dir certs --force",
        "flotilla cert client billing -o json",
        "flotilla completion zsh",
        "flotilla produce orders --otlp http://127.0.0.1:4317 --trace-ratio 0.1 -v",
        "flotilla consume orders -X otlp=http://127.0.0.1:4317 -X trace_ratio=1",
    ] {
        let parsed = Cli::try_parse_from(line.split(' '));
        assert!(parsed.is_ok(), "{line}: {}", parsed.err().map(|e| e.to_string()).unwrap_or_default());
    }
}

#[test]
fn an_invalid_node_id_is_refused_with_the_valid_range() {
    for id in ["0", "2147483648"] {
        let error = Cli::try_parse_from(["flotilla", "node", "heal", id]).unwrap_err().to_string();
        assert!(error.contains(&format!("{id} is not in 1..=2147483647")), "{error}");
    }
}
