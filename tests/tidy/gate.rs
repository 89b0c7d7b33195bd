//! Every block with public methods of the broker has the attribute that requires their declarations.

use crate::repository::Repository;

/// Reports each `impl Broker` that could bypass the gate.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.sources().filter(|(path, _)| path.starts_with("crates/broker/src/")) {
        let lines: Vec<&str> = text.lines().collect();
        for (index, pair) in lines.windows(2).enumerate() {
            let mut body = lines[index + 2..].iter().take_while(|line| **line != "}");
            if pair[1].starts_with("impl ")
                && pair[1].ends_with("Broker {")
                && !pair[0].starts_with("#[crate::operations")
                && body.any(|line| line.starts_with("    pub "))
            {
                found.push(format!("{path}:{}: public methods need #[crate::operations]", index + 2));
            }
        }
    }
    found
}

#[test]
fn only_a_block_with_public_methods_needs_the_attribute() {
    let repository = Repository::of(&[
        ("crates/broker/src/a.rs", "\nimpl Broker {\n    pub fn f() {}\n}"),
        ("crates/broker/src/b.rs", "#[crate::operations]\nimpl Broker {\n    pub fn f() {}\n}"),
        ("crates/broker/src/c.rs", "\nimpl Broker {\n    pub(crate) fn f() {}\n}"),
    ]);
    assert_eq!(check(&repository), ["crates/broker/src/a.rs:2: public methods need #[crate::operations]"]);
}
