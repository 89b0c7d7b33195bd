//! Keeps log filters working that name a module which has moved since a release.

const CRATE: &str = "flotilla_broker";

/// The previous and the current path of each moved module that logs, within [`CRATE`].
const MOVED: &[(&str, &str)] = &[
    ("admin::balancer", "membership::balancer"),
    ("admin::cancel", "membership::cancel"),
    ("admin::join", "membership::join"),
    ("admin::kafka_address", "membership::kafka_address"),
    ("admin::moves", "membership::moves"),
    ("admin::nodes", "membership::nodes"),
    ("admin::schemas", "schemas"),
    ("admin::stores", "membership::stores"),
    ("admin::upgrade", "membership::upgrade"),
    ("chunks", "compaction::chunks"),
    ("moves", "membership::mover"),
    ("observer", "broker::observer"),
    ("planner", "membership::planner"),
    ("reconcile", "membership::reconcile"),
    ("seal::report", "compaction::report"),
];

/// Returns the directives, preceded by a copy for the current path of each moved module that they select.
pub(super) fn expand(directives: &[&str]) -> Vec<String> {
    let mut split: Vec<(&str, &str)> =
        directives.iter().map(|text| text.split_at(text.find(['=', '[']).unwrap_or(text.len()))).collect();
    // Of two directives for one target, the later one applies. That must be the copy of the more specific one.
    split.sort_by_key(|(target, _)| target.len());
    let copies = split.into_iter().flat_map(|(target, rest)| {
        MOVED.iter().filter_map(move |(previous, current)| {
            let (previous, current) = (format!("{CRATE}::{previous}"), format!("{CRATE}::{current}"));
            let is_left = previous.starts_with(target) && !current.starts_with(target);
            let submodule = target.strip_prefix(&previous).or(is_left.then_some(""))?;
            Some(format!("{current}{submodule}{rest}"))
        })
    });
    copies.chain(directives.iter().map(|text| (*text).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn each_current_path_is_a_module() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../broker/src");
        for (_, current) in MOVED {
            assert!(source.join(current.replace("::", "/") + ".rs").is_file(), "{current}");
        }
    }
}
