//! A direct write to stdout or stderr can block or panic, so one module of the server owns both.

use crate::repository::Repository;
use crate::tokens::{is_test_file, tokens};

const OWNER: &str = "crates/server/src/output.rs";
/// The owner, and the crates that do not run in a node.
const EXEMPT: [&str; 5] = [OWNER, "crates/bindings/", "crates/cli/", "crates/client/", "crates/macros/"];

/// Reports each other file of a node that uses them outside its tests.
pub fn check(repository: &Repository) -> Vec<String> {
    repository
        .sources()
        .filter(|(path, _)| path.starts_with("crates/") && path.contains("/src/") && !is_test_file(path))
        .filter(|(path, text)| !EXEMPT.iter().any(|prefix| path.starts_with(prefix)) && prints(text))
        .map(|(path, _)| format!("{path} writes to stdout or stderr; use tracing or {OWNER}"))
        .collect()
}

fn prints(text: &str) -> bool {
    tokens(text).windows(2).any(|pair| {
        matches!(pair, ["print" | "println" | "eprint" | "eprintln", "!"] | ["stdout" | "stderr", _])
    })
}

#[test]
fn direct_output_is_found() {
    for (text, expected) in [
        ("eprintln!(\"a\");", true),
        ("fmt().with_writer(std::io::stderr);", true),
        ("report::print(\"stdout\"); // stderr is buffered\n", false),
        ("#[cfg(test)]\nmod tests { println!(); }", false),
    ] {
        assert_eq!(prints(text), expected, "{text}");
    }
}
