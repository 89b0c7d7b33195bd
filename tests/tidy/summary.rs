//! `scripts/summary` counts skipped tests as skipped, and stops the check after a failed lint.

use crate::repository::root;
use std::process::Command;

/// The last line of a check with these steps, and whether the check passed.
fn check(steps: &str) -> (String, bool) {
    let logs = tempfile::tempdir().expect("a temporary directory");
    let script = format!(
        "set -euo pipefail; . scripts/prepare; . scripts/summary; logs=$0 target=$0; {steps}; finish"
    );
    let mut bash = Command::new("bash");
    let output =
        bash.args(["-c", &script]).arg(logs.path()).current_dir(root()).output().expect("Bash starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    (stdout.lines().last().unwrap_or_default().to_owned(), output.status.success())
}

#[test]
fn the_total_includes_the_skipped_tests_of_every_runner() {
    for output in [
        "     Summary [  1.000s] 5 tests run: 5 passed (1 slow), 2 skipped",
        "test result: ok. 5 passed; 0 failed; 2 ignored; 0 measured; 0 filtered out",
        "5 passed, 2 skipped in 1.00s",
        "# pass 5\n# fail 0\n# skipped 2",
    ] {
        let total = check(&format!("step tests echo '{output}'"));
        assert_eq!(total, ("5 passed, 0 failed, 2 skipped".to_owned(), true), "{output}");
    }
}

#[test]
fn only_a_failed_gate_stops_the_check() {
    const PASSING: &str = "step tests echo '1 passed in 1.00s'";
    for (first, total, passes) in [
        ("gate lint true", "1 passed, 0 failed, 0 skipped", true),
        ("gate lint false", "0 passed, 1 failed, 0 skipped", false),
        ("using a gate lint false", "0 passed, 1 failed, 0 skipped", false),
        ("unavailable b; using a,b gate lint false", "1 passed, 0 failed, 1 skipped", true),
        ("step other false", "1 passed, 1 failed, 0 skipped", false),
        ("start_step other false; await_step", "1 passed, 1 failed, 0 skipped", false),
    ] {
        assert_eq!(check(&format!("{first}; {PASSING}")), (total.to_owned(), passes), "{first}");
    }
}
