//! Both programs reject endless input in every file that they read, within 512 MiB of address space.

use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended, flotilla};
use std::path::Path;

/// Runs a script under the memory limit, with `$cli` and `$server` set.
fn run_limited(cluster: &Cluster, script: &str) -> Ended {
    let mut shell = binaries::command(Path::new("bash"));
    shell.args(["-c", &format!("ulimit -v 524288; {script}")]).current_dir(cluster.path());
    shell.env("cli", &binaries::plain().cli).env("server", &binaries::plain().server);
    shell.env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(",")).env("XDG_CONFIG_HOME", cluster.path());
    ended(&mut shell, &[script], "")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_reader_is_bounded() {
    let cluster = Cluster::start(1, "").await;
    flotilla(&cluster, "topic create t -p 1", "").succeeded();
    let record = "line 1 of the input: the record exceeds the limit of 1MiB";
    let (small, pem) = ("exceeds the limit of 1MiB at line", "exceeds the limit of 16MiB at line");
    let node = |settings: &str| format!("$server --dev --check-config {settings}");
    for (script, code, expected) in [
        ("$cli produce t -i /dev/zero", 1, record),
        ("$cli produce t -i /dev/zero", 1, "produced 0 records, 0B"),
        ("$cli produce t -i /dev/zero -o json", 1, r#""reason":"BATCH_TOO_LARGE""#),
        ("$cli produce t -f json </dev/zero", 1, record),
        ("$cli produce t -f csv -i <(echo '\"'; yes)", 1, "missing closing quote"),
        ("yes | $cli produce t -f '%k,%v{base64};'", 1, record),
        ("$cli produce t -i .", 1, "cannot read .: Is a directory"),
        ("yes '' | $cli group seek g --to file:-", 2, "stdin: exceeds the limit of 32MiB"),
        ("$cli group seek g --to file:/dev/zero", 2, "exceeds the limit of 32MiB"),
        ("$cli topic list --token-file <(yes)", 1, small),
        ("$cli topic list --cafile /dev/zero", 1, pem),
        ("$cli topic list --cert /dev/zero", 1, pem),
        (
            "mkdir -p p/flotilla; ln -s /dev/zero p/flotilla/config.toml; XDG_CONFIG_HOME=p $cli profile list",
            2,
            small,
        ),
        ("$server --config /dev/zero", 2, small),
        ("$server --config <(printf 'node_id = \"x%0500000d\"' 0)", 2, "bytes omitted"),
        ("$server --config <(yes '[[a.b]]' | head -n 100000)", 2, "limit of 20000 delimiters"),
        ("$server --config <(printf '[%0500000d]\\n' 0; seq -f 'k%g=1' 10000)", 2, "is not a setting"),
        (&node("--set auth.mode=required --set auth.admin_token_file=/dev/zero"), 2, small),
        (&node("--set=tls.{ca,certificate,key}=/dev/zero"), 2, pem),
    ] {
        let ended = run_limited(&cluster, script);
        assert!(ended.errors.len() < 2_000, "{script}: {} bytes", ended.errors.len());
        assert!(ended.code == Some(code) && ended.errors.contains(expected), "{ended:?}");
    }

    // Acknowledged records are released from memory at once, but are reported only if their transaction commits.
    let produce = "$cli produce t --transactional-id x --print-deliveries";
    let committed = run_limited(&cluster, &format!("seq 20000 | {produce}")).succeeded();
    assert!(committed.out.lines().eq((0..20_000).map(|offset| format!("0\t{offset}"))));
    let aborted = run_limited(&cluster, &format!("(seq 20000; cat /dev/zero) | {produce}"));
    assert_eq!((aborted.code, aborted.out.as_str()), (Some(1), ""));
    assert!(aborted.errors.contains("line 20001 ") && aborted.errors.contains("(0 earlier"), "{aborted:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement, for scripts/soak"]
async fn millions_of_records_fit_the_memory_limit() {
    let cluster = Cluster::start(1, "").await;
    flotilla(&cluster, "topic create t -p 3", "").succeeded();
    for (line, options) in [
        ("value", ""),
        ("value", "-f csv"),
        ("k,v", "-f '%k,%v\\n'"),
        (r#"{"value":"v"}"#, "-f json"),
        ("value", "--transactional-id x --transaction-timeout 15m --print-deliveries"),
    ] {
        for count in [1_000_000, 10_000_000] {
            let script = format!(
                "TIMEFORMAT='%U s user, %S s system'; time yes '{line}' | head -n {count} | $cli produce t {options} >/dev/null"
            );
            let errors = run_limited(&cluster, &script).succeeded().errors;
            println!("figure: {count} lines, {options:?}: {}", errors.lines().last().unwrap_or_default());
        }
    }
}
