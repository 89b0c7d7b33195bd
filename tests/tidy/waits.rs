//! Tests wait with the helpers in `tests/testkit`, instead of loops of their own.

use crate::repository::Repository;

const NAMES: [&str; 4] = ["until", "eventually", "wait_for", "wait_until"];
/// The helpers themselves, and the harnesses that a library cannot share them with or that have their own clock.
const EXEMPT: [&str; 4] = ["tests/testkit/", "tests/sim/", "tests/tidy/", "crates/broker/src/testing/"];

/// Names each asynchronous wait helper in test code that sleeps.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.files() {
        let is_test = path.starts_with("tests/") || path.contains("/tests");
        if is_test && !EXEMPT.iter().any(|prefix| path.starts_with(prefix)) {
            found.extend(
                helpers(text)
                    .map(|name| format!("{path}: use flotilla_testkit instead of the loop in `{name}`")),
            );
        }
    }
    found
}

fn helpers(text: &str) -> impl Iterator<Item = &str> {
    text.split("async fn ").skip(1).filter_map(|function| {
        let name = function.split(['(', '<']).next()?;
        let body = function.split("\n}\n").next()?;
        let is_helper = NAMES.iter().any(|prefix| name.starts_with(prefix));
        (is_helper && body.contains("sleep(")).then_some(name)
    })
}

#[test]
fn a_private_wait_loop_is_rejected() {
    let text = "async fn wait_for_x() {\n    while !x() { sleep(A).await }\n}\nasync fn until_y() {\n    y().await\n}\n";
    assert_eq!(helpers(text).collect::<Vec<_>>(), ["wait_for_x"]);
}
