//! Planted bugs stay where they belong: no build that is shipped can have one.

use crate::repository::Repository;

/// Where the feature may be asked for: the scripts that build for mutants and long tests, and the test harness.
const MAY_ASK: &[&str] = &["scripts/mutants", "scripts/lib/prepare", "tests/harness/binaries.rs"];

/// Names each manifest that turns the feature on by itself, and each script or unit that builds with it.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.files() {
        if path.ends_with("Cargo.toml") {
            let manifest: toml::Table = text.parse().expect("a manifest is TOML");
            found.extend(
                turns_on(&manifest).into_iter().map(|how| format!("{path}: {how} turns `mutants` on")),
            );
        }
        let runs = path.starts_with("scripts/") || path.starts_with("deploy/") || path.starts_with(".ci/");
        let builds = text.contains("--all-features") || asks(text);
        if runs && builds && !MAY_ASK.contains(&path) {
            found.push(format!("{path} builds with planted bugs"));
        }
        let harness = path.starts_with("tests/") && !path.starts_with("tests/tidy/");
        if harness && asks(text) && !MAY_ASK.contains(&path) {
            found.push(format!("{path} builds with planted bugs; only tests/harness/binaries.rs does"));
        }
    }
    found
}

fn asks(text: &str) -> bool {
    text.contains("/mutants\"")
        || text.lines().any(|line| line.contains("--features") && line.contains("mutants"))
}

/// Default features and dependencies that ask for it.
fn turns_on(manifest: &toml::Table) -> Vec<String> {
    let mut found = Vec::new();
    let list = |value: Option<&toml::Value>| -> Vec<String> {
        let items = value.and_then(|value| value.as_array()).into_iter().flatten();
        items.filter_map(|item| item.as_str().map(str::to_owned)).collect()
    };
    let is_mutants = |name: &String| name == "mutants" || name.ends_with("/mutants");
    if let Some(features) = manifest.get("features").and_then(|f| f.as_table()) {
        for (name, _) in features.iter().filter(|(name, _)| *name != "mutants") {
            if list(features.get(name)).iter().any(is_mutants) {
                found.push(format!("feature {name}"));
            }
        }
    }
    for (key, value) in manifest {
        let Some(table) = value.as_table() else { continue };
        if key.ends_with("dependencies") {
            let asking = table.iter().filter(|(_, how)| list(how.get("features")).iter().any(is_mutants));
            found.extend(asking.map(|(name, _)| format!("dependency {name}")));
        } else if key == "workspace" {
            found.extend(turns_on(table));
        } else if key == "target" {
            found.extend(table.values().filter_map(|t| t.as_table()).flat_map(turns_on));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn builds_with_planted_bugs_are_found() {
        let told = rejected(check, &[("crates/a/Cargo.toml", "[features]\ndefault = [\"mutants\"]\n")]);
        assert_eq!(told, "crates/a/Cargo.toml: feature default turns `mutants` on");
        let asks = "[dependencies]\nflotilla-store = { path = \"x\", features = [\"mutants\"] }\n";
        assert!(rejected(check, &[("benches/Cargo.toml", asks)]).contains("dependency flotilla-store"));
        let shared = format!("[workspace.{}", &asks[1..]);
        assert!(rejected(check, &[("Cargo.toml", &shared)]).contains("dependency flotilla-store"));
        let script = "cargo build --release --features flotilla-server/mutants\n";
        assert!(rejected(check, &[("deploy/image", script)]).contains("deploy/image"));
        assert!(rejected(check, &[(".ci/run", "cargo build --all-features\n")]).contains(".ci/run"));
        let test = "build(&[\"flotilla-server/mutants\"])";
        assert!(rejected(check, &[("tests/e2e/x.rs", test)]).contains("tests/e2e/x.rs"));
    }

    #[test]
    fn the_feature_itself_and_its_script_pass() {
        let passes = "[features]\nmutants = [\"flotilla-types/mutants\"]\n";
        accepted(check, &[("crates/a/Cargo.toml", passes), ("scripts/mutants", "--features x/mutants")]);
    }
}
