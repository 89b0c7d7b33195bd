//! `docs/internals/architecture.md` names only what exists, and leaves out no crate.
//!
//! A path on the page begins at the root (`crates/store`) or in the sources of a crate: `store/log_writer` is
//! `crates/store/src/log_writer`, a file or a directory.

use crate::repository::Repository;

const PAGE: &str = "docs/internals/architecture.md";
/// The pages whose paths are written in this way.
const PAGES: [&str; 3] = [PAGE, "docs/internals/replication.md", "docs/CONTRIBUTING.md"];

/// Paths from the root are recognised by their first part, like those in a crate by its name.
const ROOTS: &[&str] = &["crates", "proto", "tests", "benches", "deploy", "scripts", "docs"];

/// Names each path of the page that is gone and each crate that it leaves out.
pub fn check(repository: &Repository) -> Vec<String> {
    let Some(page) = repository.text(PAGE) else { return vec![format!("{PAGE} is missing")] };
    let crates: Vec<&str> = repository.manifests().into_iter().map(|(name, _)| name).collect();
    let mut found = Vec::new();
    let named = PAGES.into_iter().flat_map(|source| {
        paths(repository.text(source).unwrap_or_default()).map(move |path| (source, path))
    });
    for (source, path) in named {
        let places = places(path, &crates);
        let is_there = |place: &String| repository.has(place) || repository.has(&format!("{place}.rs"));
        if !places.is_empty() && !places.iter().any(is_there) {
            found.push(format!("{source} names {path}, which does not exist"));
        }
    }
    for name in crates {
        if !page.contains(&format!("`{name}`")) && !page.contains(&format!("`crates/{name}`")) {
            found.push(format!("{PAGE} does not name the crate `{name}`"));
        }
    }
    found
}

/// Every word of the page that could be a path, in text, tables, code and links.
fn paths(page: &str) -> impl Iterator<Item = &str> {
    page.split(['`', '(', ')', ' ', '\n', ',', ';', '"', '|'])
        .map(|word| word.trim_end_matches(['.', ':']))
        .map(|word| word.strip_prefix("../").unwrap_or(word))
        .map(|word| word.split('#').next().unwrap_or(word))
        .map(|word| word.trim_end_matches('/'))
        .filter(|word| !word.contains(['*', '<', '{', '…']))
}

/// Where a path may lead, without the ending `.rs`. Nowhere, if the word is no path.
fn places(path: &str, crates: &[&str]) -> Vec<String> {
    let Some((first, rest)) = path.split_once('/') else { return Vec::new() };
    let from_root = ROOTS.contains(&first).then(|| path.to_owned());
    let in_crate = crates.contains(&first).then(|| format!("crates/{first}/src/{rest}"));
    from_root.into_iter().chain(in_crate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn a_path_that_is_gone_is_found() {
        let page = "The log writer is `crates/store/src/log_writer.rs`, see [chaos](../tests/chaos).\n";
        let told = rejected(check, &[(PAGE, page), ("tests/chaos/main.rs", "")]);
        assert_eq!(told, format!("{PAGE} names crates/store/src/log_writer.rs, which does not exist"));
    }

    #[test]
    fn a_path_in_a_crate_that_is_gone_is_found() {
        let page = "`crates/raft`\n```text\nraft/shard    propose\nraft/applier  apply\n```\n";
        let files = [(PAGE, page), ("crates/raft/Cargo.toml", ""), ("crates/raft/src/shard.rs", "")];
        assert_eq!(rejected(check, &files), format!("{PAGE} names raft/applier, which does not exist"));
    }

    #[test]
    fn a_crate_that_is_left_out_is_found() {
        let told = rejected(
            check,
            &[(PAGE, "`types` only"), ("crates/types/Cargo.toml", ""), ("crates/raft/Cargo.toml", "")],
        );
        assert_eq!(told, format!("{PAGE} does not name the crate `raft`"));
        assert_eq!(rejected(check, &[]), format!("{PAGE} is missing"));
    }

    #[test]
    fn a_page_that_is_right_passes() {
        accepted(
            check,
            &[
                (
                    PAGE,
                    "`types` is `crates/types`, ids are `types/id` and traces `types/trace`. And/or: no path.",
                ),
                ("crates/types/Cargo.toml", ""),
                ("crates/types/src/id.rs", ""),
                ("crates/types/src/trace/span.rs", ""),
            ],
        );
    }
}
