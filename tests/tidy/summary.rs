//! The scripts run the suites of a tier, count skipped tests as skipped, and stop after a failed lint.

use crate::repository::root;
use std::process::{Command, Output};

/// Runs the commands with the functions of `scripts/test`.
fn bash(commands: &str) -> Output {
    let logs = tempfile::tempdir().expect("a temporary directory");
    let script = format!(
        "set -euo pipefail; . scripts/lib/prepare; . scripts/lib/suites; . scripts/lib/tiers; logs=$0 target=$0; {commands}"
    );
    let mut bash = Command::new("bash");
    bash.args(["-c", &script]).arg(logs.path()).current_dir(root()).output().expect("Bash starts")
}

/// The last line of the output, and whether the commands succeeded.
fn result(commands: &str) -> (String, bool) {
    let output = bash(commands);
    let stdout = String::from_utf8_lossy(&output.stdout);
    (stdout.lines().last().unwrap_or_default().to_owned(), output.status.success())
}

/// Commands that replace the table with these rows, and the tools with `present` and `absent`.
fn table(rows: &[&str]) -> String {
    format!(
        "tool_commands=([present]=true [absent]=false); tool_tests=([absent]=its_tests); \
         exhaustive_tests=(slow); for_each_suite() {{ $1 {}; }}",
        rows.join("; $1 ")
    )
}

#[test]
fn the_total_includes_the_skipped_tests_of_every_runner() {
    for output in [
        "     Summary [  1.000s] 5 tests run: 5 passed (1 slow), 2 skipped",
        "test result: ok. 5 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out",
        "5 passed, 2 skipped in 1.00s",
        "# pass 5\n# fail 0\n# skipped 2",
    ] {
        let total = result(&format!("step tests echo '{output}'; finish"));
        assert_eq!(total, ("5 passed, 0 failed, 2 skipped".to_owned(), true), "{output}");
    }
}

#[test]
fn only_a_failed_gate_stops_the_check() {
    const PASSING: &str = "tests test step - echo '1 passed in 1.00s'";
    for (first, total, passes) in [
        ("lint test gate - true", "1 passed, 0 failed, 0 skipped", true),
        ("lint test gate - false", "0 passed, 1 failed, 0 skipped", false),
        ("lint test gate present false", "0 passed, 1 failed, 0 skipped", false),
        ("lint test gate +absent false", "0 passed, 1 failed, 0 skipped", false),
        ("lint test gate present,absent false", "1 passed, 0 failed, 1 skipped", true),
        ("other test step - false", "1 passed, 1 failed, 0 skipped", false),
        ("other test start - false", "1 passed, 1 failed, 0 skipped", false),
    ] {
        let found = result(&format!("{}; run_tier test", table(&[first, PASSING])));
        assert_eq!(found, (total.to_owned(), passes), "{first}");
    }
}

#[test]
fn each_tier_includes_the_lower_ones() {
    let table = table(&[
        "a test step - echo '1 passed in 1.00s'",
        "b check step +absent echo '10 passed in 1.00s'",
        "c all start - echo '100 passed in 1.00s'",
        "d soak step - false",
    ]);
    for (tier, passed, excluded) in [
        ("test", 1, "none() or (slow)"),
        ("check", 11, "none() or (its_tests) or (slow)"),
        ("all", 111, "none() or (its_tests)"),
    ] {
        let output = bash(&format!("{table}; run_tier {tier}; echo \"$excluded_tests\""));
        let expected = format!("\n{passed} passed, 0 failed, 0 skipped\n{excluded}\n");
        assert!(output.stdout.ends_with(expected.as_bytes()), "{tier}: {output:?}");
    }
}

#[test]
fn a_missing_tool_fails_a_check_without_skips() {
    for (row, passes) in [
        ("a check gate present true", true),
        ("a check gate absent true", false),
        ("a check step +absent true", false),
        ("a soak step absent true", true),
    ] {
        let output = bash(&format!("{}; no_skips=yes; run_tier all", table(&[row, "b test step - true"])));
        let names_tool = String::from_utf8_lossy(&output.stderr).contains("needs these tools: absent");
        assert_eq!((output.status.success(), names_tool), (passes, !passes), "{row}: {output:?}");
    }
}

#[test]
fn every_row_has_a_unique_name_and_known_tools_and_commands() {
    let output = bash(
        r#"declare -A seen
        verify() {
            [[ -z ${seen[$1]:-} && -n ${tier_ranks[$2]} && $3 =~ ^(gate|step|start)$ ]] || die "invalid row: $*"
            seen[$1]=yes
            type "$5"
            for tool in $(tools_in "${4//+/}"); do type "${tool_commands[$tool]%% *}"; done
            for tool in $(tools_in "$4"); do [[ $tool != +* || -n ${tool_tests[${tool#+}]} ]]; done
            [ "$2" != soak ] || grep -E "^#   $1( |$)" scripts/soak || die "the help of scripts/soak lacks $1"
        }
        for_each_suite verify"#,
    );
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_times_of_a_step_are_separate_from_its_output() {
    for mode in ["step", "start_step"] {
        let output = bash(&format!("{mode} nap sleep 1.1; await_step; echo \"${{times[0]}}\""));
        let stdout = String::from_utf8_lossy(&output.stdout);
        let [clock, cpu, "nap"] = stdout.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("{stdout}")
        };
        assert!(clock.parse::<u64>().unwrap() > cpu.parse().unwrap(), "{stdout}");
    }
}

#[test]
fn the_slowest_tests_of_every_runner_are_listed() {
    let output = bash(
        "echo '        PASS [  12.340s] (  1/100) crate one
        SLOW [> 60.000s] (───────) crate two
  TRY 1 FAIL [  70.000s] (───────) crate two
     Summary [  90.000s] 2 tests run: 2 passed' >$logs/rust
        echo '3.50s call     tests/test_a.py::three' >$logs/python
        echo '  ✔ four (20100.5ms)' >$logs/node
        seq -f '1.00s seed %g' 30 >$logs/simulation
        slowest_tests",
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    let lines: Vec<&str> = stdout.lines().map(str::trim).collect();
    let slowest = [
        "70.0  rust: crate two",
        "20.1  node: four",
        "12.3  rust: crate one",
        "3.5  python: tests/test_a.py::three",
        "1.0  simulation: seed 9",
    ];
    assert_eq!((lines.len(), &lines[..5]), (20, &slowest[..]));
}
