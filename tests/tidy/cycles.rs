//! The broker's modules rest on each other in one direction: what two of them need lies below both.

use crate::repository::Repository;
use std::collections::{BTreeMap, BTreeSet};

const SOURCE: &str = "crates/broker/src/";
/// Two modules may know each other.
const LARGEST: usize = 2;

/// Each top-level module, and those that it uses.
type Uses<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Names each larger circle of top-level modules, with the arrows inside it.
pub fn check(repository: &Repository) -> Vec<String> {
    let uses = uses(repository);
    let below: Uses<'_> = uses.keys().map(|module| (*module, reached(module, &uses))).collect();
    let mut circles = BTreeSet::new();
    for (module, under) in &below {
        let circle: Vec<&str> = under.iter().copied().filter(|other| below[other].contains(module)).collect();
        if circle.len() > LARGEST {
            circles.insert(circle);
        }
    }
    circles.iter().map(|circle| described(circle, &uses)).collect()
}

fn described(circle: &[&str], uses: &Uses<'_>) -> String {
    let mut text = format!("{} modules of {SOURCE} use each other in a circle:", circle.len());
    for module in circle {
        let inside: Vec<&str> = uses[module].iter().copied().filter(|used| circle.contains(used)).collect();
        text += &format!(" {module} -> {};", inside.join(", "));
    }
    text
}

/// Every module that can be reached from one.
fn reached<'a>(module: &str, uses: &Uses<'a>) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut open = vec![module];
    while let Some(module) = open.pop() {
        for used in uses[module].iter().copied() {
            if found.insert(used) {
                open.push(used);
            }
        }
    }
    found
}

fn uses(repository: &Repository) -> Uses<'_> {
    let given_out = given_out(repository.text(&format!("{SOURCE}lib.rs")).unwrap_or_default());
    let mut uses = Uses::new();
    for (path, text) in repository.sources() {
        let Some(path) = path.strip_prefix(SOURCE) else { continue };
        let module = path.split(['/', '.']).next().unwrap_or(path);
        let is_test = module == "testing" || path.ends_with("/tests.rs") || path.contains("/tests/");
        if is_test || module == "lib" {
            continue;
        }
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or(text);
        let used = from_root(code).map(|name| given_out.get(name).copied().unwrap_or(name));
        uses.entry(module).or_default().extend(used.filter(|used| *used != module));
    }
    let modules: BTreeSet<&str> = uses.keys().copied().collect();
    uses.values_mut().for_each(|used| used.retain(|name| modules.contains(name)));
    uses
}

/// What `lib.rs` gives out from a module: its name, and the module.
fn given_out(lib: &str) -> BTreeMap<&str, &str> {
    let paths = lib.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next());
    let names = paths.flat_map(|path| {
        let mut words = path.trim_start_matches("crate::").split(is_between).filter(|word| !word.is_empty());
        let module = words.next().unwrap_or_default();
        words.map(move |name| (name, module))
    });
    names.collect()
}

/// The first word of each path that begins at the crate's root.
fn from_root(code: &str) -> impl Iterator<Item = &str> {
    let is_comment = |at: usize| code[..at].rsplit('\n').next().is_some_and(|line| line.contains("//"));
    let paths = code.match_indices("crate::").filter(move |(at, _)| !is_comment(*at));
    paths.flat_map(|(at, root)| first_words(&code[at + root.len()..]))
}

/// `events::Event` gives `events`, and `{admin, forward::{Error, Peers}}` gives `admin` and `forward`.
fn first_words(path: &str) -> Vec<&str> {
    let Some(list) = path.strip_prefix('{') else { return vec![first_word(path)] };
    let mut depth = 0;
    let paths = list.split("};").next().unwrap_or(list).split(|c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    paths.map(first_word).collect()
}

fn first_word(path: &str) -> &str {
    path.trim_start().split(is_between).next().unwrap_or_default()
}

fn is_between(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn a_circle_is_found_with_its_arrows() {
        let told = rejected(
            check,
            &[
                ("crates/broker/src/lib.rs", "mod a;\n\npub use c::Known;\n"),
                ("crates/broker/src/a.rs", "use crate::{\n    b::{Some, Thing},\n    top,\n};\n"),
                ("crates/broker/src/b/part.rs", "fn of(known: &crate::Known) {}\n"),
                ("crates/broker/src/c.rs", "use crate::a::Other;\n"),
                ("crates/broker/src/top.rs", "use crate::a::Other;\n"),
            ],
        );
        assert!(told.contains("4 modules"), "{told}");
        assert!(told.contains("a -> b, top; b -> c; c -> a; top -> a;"), "{told}");
    }

    #[test]
    fn a_pair_and_what_only_tests_and_comments_use_pass() {
        accepted(
            check,
            &[
                ("crates/broker/src/a.rs", "use crate::b::Thing;\n"),
                ("crates/broker/src/b.rs", "use crate::a::Other;\nuse crate::c::Third;\n"),
                (
                    "crates/broker/src/c.rs",
                    "/// See [`crate::a`].\n#[cfg(test)]\nmod tests { use crate::a::Other; }\n",
                ),
                ("crates/broker/src/c/tests.rs", "use crate::a::Other;\n"),
            ],
        );
    }
}
