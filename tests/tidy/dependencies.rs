//! Shipped code uses every library of the fixed stack, and no manifest declares an unused dependency.

use crate::repository::Repository;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The libraries that Flotilla is built on. See `docs/internals/architecture.md#crates`.
const STACK: [&str; 10] = [
    "openraft",
    "tokio",
    "tonic",
    "prost",
    "rocksdb",
    "serde",
    "tracing",
    "opentelemetry-otlp",
    "clap",
    "config",
];

/// Dependencies that are declared only to enable features. The manifest explains why.
const FOR_FEATURES: [(&str, &str); 3] = [
    ("crates/store/Cargo.toml", "either"),
    ("crates/store/Cargo.toml", "regex-automata"),
    ("crates/store/Cargo.toml", "regex-syntax"),
];

/// The package whose dependencies all exist only to enable features.
const FEATURES_PACKAGE: &str = "tests/features/Cargo.toml";

/// Reports each library of the stack that no crate both declares and uses outside its tests.
pub fn check_stack(repository: &Repository) -> Vec<String> {
    let manifests = repository.manifests();
    let is_used = |library: &str| {
        manifests.iter().any(|(name, manifest)| {
            let sources = format!("crates/{name}/src/");
            // If the crate has a module with the library's name, only an absolute path is unambiguous.
            let module = format!("{sources}{library}");
            let is_ambiguous = repository.has(&module) || repository.has(&format!("{module}.rs"));
            let root = if is_ambiguous { format!("::{library}") } else { library.to_owned() };
            declared(manifest, "dependencies").contains(&library)
                && repository
                    .sources()
                    .filter(|(path, _)| path.starts_with(&sources) && !path.contains("/test"))
                    .filter_map(|(_, text)| text.split("#[cfg(test)]\nmod tests {").next())
                    .any(|text| uses(text, &root))
        })
    };
    STACK
        .into_iter()
        .filter(|&library| !is_used(library))
        .map(|library| format!("{library} is part of the fixed stack, but no shipped code uses it"))
        .collect()
}

/// Reports each dependency that its package does not use, and each workspace dependency that no package declares.
pub fn check_unused(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    let mut in_packages = BTreeSet::new();
    for (path, text) in repository.files().filter(|(path, _)| path.ends_with("/Cargo.toml")) {
        let manifest: toml::Table = text.parse().expect("a manifest is TOML");
        let sources = package_sources(repository, path);
        let named = manifest.get("package").and_then(|package| package.get("build")?.as_str());
        let build_script =
            repository.text(&path.replace("Cargo.toml", named.unwrap_or("build.rs"))).unwrap_or_default();
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for name in declared(&manifest, section) {
                in_packages.insert(name.to_owned());
                let is_used = match section {
                    "build-dependencies" => uses(build_script, name),
                    _ => sources.iter().any(|source| uses(source, name)),
                };
                if !is_used && path != FEATURES_PACKAGE && !FOR_FEATURES.contains(&(path, name)) {
                    found.push(format!("{path}: {name} in [{section}] is unused"));
                }
            }
        }
    }
    let root: toml::Table =
        repository.text("Cargo.toml").unwrap_or_default().parse().expect("a manifest is TOML");
    if let Some(workspace) = root.get("workspace").and_then(toml::Value::as_table) {
        let unused =
            declared(workspace, "dependencies").into_iter().filter(|name| !in_packages.contains(*name));
        found.extend(unused.map(|name| format!("Cargo.toml: {name} in [workspace.dependencies] is unused")));
    }
    found
}

/// The dependencies in one section, including target-specific ones, by the names that code uses.
fn declared<'a>(manifest: &'a toml::Table, section: &str) -> Vec<&'a str> {
    let targets =
        manifest.get("target").and_then(toml::Value::as_table).into_iter().flat_map(|all| all.values());
    let sections = manifest.get(section).into_iter().chain(targets.filter_map(|target| target.get(section)));
    sections.filter_map(toml::Value::as_table).flat_map(|table| table.keys()).map(String::as_str).collect()
}

/// The Rust files of a package, including those that a `path` attribute or a target's `path` names.
fn package_sources<'a>(repository: &'a Repository, manifest: &str) -> Vec<&'a str> {
    let files: Vec<(&str, &str)> = repository
        .files()
        .filter(|(path, _)| Path::new(path).extension().is_some_and(|e| e == "rs"))
        .collect();
    let is_own = |path: &str| {
        let mut manifests = Path::new(path).ancestors().map(|directory| directory.join("Cargo.toml"));
        let nearest = manifests.find(|file| repository.text(&file.to_string_lossy()).is_some());
        nearest.as_deref() == Some(Path::new(manifest))
    };
    let own = files.iter().copied().filter(|(path, _)| is_own(path));
    let importers = own.chain(repository.text(manifest).map(|text| (manifest, text)));
    let imported: Vec<PathBuf> = importers.flat_map(|(path, text)| imports(path, text)).collect();
    files
        .into_iter()
        .filter(|(path, _)| is_own(path) || imported.iter().any(|module| Path::new(path).starts_with(module)))
        .map(|(_, text)| text)
        .collect()
}

/// The values of `path` in a source file's attributes, or in a manifest. A `mod.rs` stands for its directory.
fn imports(path: &str, text: &str) -> Vec<PathBuf> {
    let resolve = |relative: &str| {
        let mut target = PathBuf::from(path);
        target.pop();
        for part in relative.split('/').filter(|part| *part != "mod.rs") {
            if part == ".." {
                target.pop();
            } else {
                target.push(part);
            }
        }
        target
    };
    text.lines()
        .filter_map(|line| line.trim_start_matches("#[").strip_prefix("path = \"")?.split('"').next())
        .map(resolve)
        .collect()
}

/// Whether code outside comment lines has a path that starts with the crate's name.
fn uses(text: &str, dependency: &str) -> bool {
    let root = format!("{}::", dependency.replace('-', "_"));
    let ends_in_name = |before: &str| before.ends_with(|last: char| last.is_alphanumeric() || last == '_');
    text.lines().filter(|line| !line.trim_start().starts_with("//")).any(|line| {
        line.match_indices(root.as_str())
            .any(|(start, _)| !ends_in_name(line[..start].trim_end_matches("::")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    const MANIFEST: &str = "crates/a/Cargo.toml";
    const LIB: &str = "crates/a/src/lib.rs";

    #[test]
    fn the_whole_stack_is_accepted() {
        let manifest = format!("[dependencies]\n{}", STACK.map(|name| format!("{name} = '1'\n")).concat());
        let code = STACK.map(|name| format!("use ::{}::Item;\n", name.replace('-', "_"))).concat();
        accepted(
            check_stack,
            &[(MANIFEST, manifest.as_str()), (LIB, code.as_str()), ("crates/a/src/config.rs", "")],
        );
    }

    #[test]
    fn a_library_that_shipped_code_does_not_use_is_reported() {
        let normal = "[dependencies]\nconfig = '1'";
        for (manifest, path, code) in [
            ("", LIB, "use config::Source;"),
            ("[dev-dependencies]\nconfig = '1'", LIB, "use config::Source;"),
            (normal, LIB, "#[cfg(test)]\nmod tests {\nuse config::Source;\n}"),
            (normal, "crates/a/src/node/tests.rs", "use config::Source;"),
            (normal, "crates/a/examples/a.rs", "use config::Source;"),
            (normal, "crates/a/src/config.rs", "use crate::config::Limits;\nconfig::load();"),
        ] {
            let found = rejected(check_stack, &[(MANIFEST, manifest), (path, code)]);
            assert!(found.contains("config is part of the fixed stack"), "{path}: {code}");
        }
    }

    #[test]
    fn an_unused_dependency_is_reported() {
        for (section, path, code) in [
            ("dependencies", LIB, "// dice::roll()"),
            ("dependencies", LIB, "use games::dice::Die;\nuse loaded_dice::Die;"),
            ("dependencies", "crates/a/nested/src/lib.rs", "use dice::Die;"),
            ("dev-dependencies", LIB, ""),
            ("build-dependencies", LIB, "use dice::Die;"),
        ] {
            for prefix in ["", "target.'cfg(unix)'."] {
                let manifest = format!("[{prefix}{section}]\ndice = '1'");
                let files = [(MANIFEST, manifest.as_str()), ("crates/a/nested/Cargo.toml", ""), (path, code)];
                assert_eq!(
                    rejected(check_unused, &files),
                    format!("{MANIFEST}: dice in [{section}] is unused")
                );
            }
        }
        let found = rejected(check_unused, &[("Cargo.toml", "[workspace.dependencies]\ndice = '1'")]);
        assert_eq!(found, "Cargo.toml: dice in [workspace.dependencies] is unused");
    }

    #[test]
    fn every_kind_of_use_is_accepted() {
        let manifest = "[dependencies]\na-b.workspace = true\nc = { package = 'other' }\n\
                        [dev-dependencies]\nd = '1'\n[build-dependencies]\ne = '1'";
        accepted(
            check_unused,
            &[
                ("Cargo.toml", "[workspace.dependencies]\na-b = '1'"),
                (MANIFEST, manifest),
                (LIB, "#[derive(a_b::Error)]\nstruct A(::c::C);"),
                ("crates/a/tests/main.rs", "#[path = \"../../b/mock/mod.rs\"]\nmod mock;"),
                ("crates/b/mock/server.rs", "use d::D;"),
                ("crates/a/build.rs", "e::compile();"),
                ("f/Cargo.toml", "[package]\nbuild = 'native/build.rs'\n[build-dependencies]\ne = '1'"),
                ("f/native/build.rs", "e::compile();"),
                ("crates/store/Cargo.toml", "[build-dependencies]\neither = '1'"),
            ],
        );
    }
}
