//! No large import cycles: code that two modules need belongs in a module below both.

use crate::imports::{Modules, Target};
use crate::repository::Repository;
use std::collections::{BTreeMap, BTreeSet};

/// The directories that are checked, each a crate's `src` or a module in it.
const SCOPES: &[(&str, Unit)] = &[
    ("crates/broker/src", Unit::Modules),
    ("crates/broker/src/queue", Unit::Files),
    ("crates/cli/src", Unit::Files),
    ("crates/server/src", Unit::Files),
];
/// Two files or modules may import each other.
const MAX_CYCLE: usize = 2;

/// The nodes of a scope's import graph.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    /// Every file, including the scope's own module.
    Files,
    /// Every child module of the scope, together with its descendants.
    Modules,
}

/// Each node, and the nodes that it imports.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Reports each strongly connected component that exceeds the limit, with its edges.
pub fn check(repository: &Repository) -> Vec<String> {
    SCOPES.iter().flat_map(|(scope, unit)| check_scope(repository, scope, *unit)).collect()
}

fn check_scope(repository: &Repository, scope: &str, unit: Unit) -> Vec<String> {
    let graph = graph(repository, scope, unit);
    let reach: Graph = graph.keys().map(|node| (node.clone(), reachable(node, &graph))).collect();
    let mut cycles = BTreeSet::new();
    for (node, targets) in &reach {
        let cycle: Vec<&str> =
            targets.iter().filter(|other| reach[*other].contains(node)).map(String::as_str).collect();
        if cycle.len() > MAX_CYCLE {
            cycles.insert(cycle);
        }
    }
    let units = if unit == Unit::Files { "files" } else { "modules" };
    let mut found = Vec::new();
    for cycle in cycles {
        let mut text = format!("{} {units} of {scope} form an import cycle:", cycle.len());
        for node in &cycle {
            let edges: Vec<&str> =
                graph[*node].iter().map(String::as_str).filter(|to| cycle.contains(to)).collect();
            text += &format!(" {node} -> {};", edges.join(", "));
        }
        found.push(text);
    }
    found
}

fn graph(repository: &Repository, scope: &str, unit: Unit) -> Graph {
    let (package, below) = scope.split_once("/src").expect("a scope is in a crate's sources");
    let prefix: Vec<&str> = below.split('/').skip(1).collect();
    let mut graph = Graph::new();
    for (user, target) in Modules::parse(repository, &format!("{package}/src")).uses() {
        let used = match target {
            Target::Item(module) => module,
            // Between files, the edge goes to the definition of the item that is accessed through the module.
            Target::Module(module) if unit == Unit::Modules => module,
            _ => continue,
        };
        if let (Some(from), Some(to)) = (node(&user, &prefix, unit), node(&used, &prefix, unit))
            && from != to
        {
            graph.entry(to.clone()).or_default();
            graph.entry(from).or_default().insert(to);
        }
    }
    graph
}

/// The name of the node that contains a module, or `None` if it is outside of the scope.
fn node<'a>(module: &[&'a str], scope: &[&'a str], unit: Unit) -> Option<String> {
    let path = match unit {
        Unit::Files => module,
        Unit::Modules => module.get(..=scope.len())?,
    };
    path.starts_with(scope).then(|| if path.is_empty() { "crate".to_owned() } else { path.join("/") })
}

fn reachable(start: &str, graph: &Graph) -> BTreeSet<String> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(node) = pending.pop() {
        for next in &graph[node] {
            if found.insert(next.clone()) {
                pending.push(next.as_str());
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn a_cycle_is_reported_with_its_edges() {
        let found = rejected(
            check,
            &[
                ("crates/broker/src/lib.rs", "mod a;\n\npub use c::Known;\n"),
                ("crates/broker/src/a.rs", "use crate::{\n    b::{Some, Thing},\n    top,\n};\n"),
                ("crates/broker/src/b/part.rs", "fn of(known: &crate::Known) {}\n"),
                ("crates/broker/src/c.rs", "use crate::a::Other;\n"),
                ("crates/broker/src/top.rs", "use crate::a::Other;\n"),
            ],
        );
        assert!(found.contains("4 modules"), "{found}");
        assert!(found.contains("a -> b, top; b -> c; c -> a; top -> a;"), "{found}");
    }

    #[test]
    fn pairs_tests_and_comments_are_allowed() {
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

    /// `p/a` imports `p/b`, which imports `p/c`. Each case adds code to `p` and `p/c`.
    #[test]
    fn paths_resolve_to_the_defining_file() {
        const SIBLINGS: Option<&str> = Some("p/a -> p/b; p/b -> p/c; p/c -> p/a;");
        const PARENT: Option<&str> = Some("p -> p/a; p/a -> p/b; p/b -> p/c; p/c -> p;");
        for (parent, c, expected) in [
            ("", "use crate::p::a::A;", SIBLINGS),
            ("", "use super::a::A;", SIBLINGS),
            ("", "use self::super::a::A as Renamed;", SIBLINGS),
            ("", "use crate::{other::Other, p::{a::{self, A}}};", SIBLINGS),
            ("", "use super::a; fn f() { a::run(); }", SIBLINGS),
            ("", "fn f() { super::a::A::new(); }", SIBLINGS),
            ("use a::A;", "use super::{A};", SIBLINGS),
            ("pub use self::a::A as Renamed;", "use crate::p::Renamed;", SIBLINGS),
            ("pub use a::*;", "use super::A;", SIBLINGS),
            ("pub use a::A;", "use super::*; fn f(a: A) {}", SIBLINGS),
            ("pub struct P; fn f() { a::run(); }", "use super::P;", PARENT),
            ("pub use a::A; pub struct P(A);", "use super::P;", PARENT),
            ("pub struct P;", "use super::P;", None),
            ("pub(crate) use a::A; pub struct P;", "use super::P;", None),
            ("use std::sync::Arc; use a::A;", "use super::Arc;", None),
            ("", "#[cfg(test)]\nuse super::a::A;\nconst TEXT: &str = \"super::a::A\";", None),
        ] {
            let parent = format!("mod a; mod b; mod c; {parent}");
            let repository = Repository::of(&[
                ("crates/x/src/p/mod.rs", parent.as_str()),
                ("crates/x/src/p/a.rs", "pub struct A(super::b::B); pub fn run() {}"),
                ("crates/x/src/p/b.rs", "pub struct B(super::c::C);"),
                ("crates/x/src/p/c.rs", c),
            ]);
            for scope in ["crates/x/src", "crates/x/src/p"] {
                let found = check_scope(&repository, scope, Unit::Files).join("\n");
                assert_eq!(found.split_once("cycle: ").map(|(_, edges)| edges), expected, "{parent} {c}");
            }
        }
    }
}
