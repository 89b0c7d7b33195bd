//! Heavy dependencies have one owner, so that replacing one touches one crate.

use crate::repository::{Repository, dependencies};

/// Which crates may name a dependency; a name also covers those that start with it and a dash or an underscore.
const OWNERS: &[(&str, &[&str])] = &[
    ("rocksdb", &["store"]),
    ("librocksdb-sys", &["store"]),
    ("openraft", &["raft"]),
    ("tonic", &["proto", "otlp", "server", "client"]),
    ("opentelemetry", &["otlp"]),
    ("rustls", &["tls"]),
    ("tokio-rustls", &["tls"]),
    ("rcgen", &["tls"]),
    ("x509-parser", &["tls"]),
    ("jsonschema", &["schema"]),
    ("prost-reflect", &["schema"]),
    ("config", &["server"]),
    ("clap", &["server", "cli"]),
    ("axum", &["server"]),
    ("kafka-protocol", &["kafka"]),
    ("object_store", &["archive"]),
    ("maud", &["console"]),
    (
        "tokio",
        &[
            "archive",
            "otlp",
            "tls",
            "http-client",
            "store",
            "raft",
            "broker",
            "console",
            "kafka",
            "server",
            "client",
            "bindings",
            "cli",
        ],
    ),
    (
        "tracing",
        &[
            "archive", "otlp", "tls", "store", "raft", "broker", "console", "kafka", "server", "client",
            "bindings", "cli",
        ],
    ),
];

/// Names each dependency outside its owners.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (name, manifest) in repository.manifests() {
        for used in dependencies(&manifest) {
            let owned = OWNERS.iter().find(|(heavy, _)| {
                used.strip_prefix(heavy).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
            });
            if let Some((_, owners)) = owned
                && !owners.contains(&name)
            {
                found.push(format!("crate {name} uses {used}, which belongs to {}", owners.join(", ")));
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
    fn a_dependency_outside_its_owner_is_found() {
        let told = rejected(check, &[("crates/broker/Cargo.toml", "[dependencies]\nrocksdb = \"1\"\n")]);
        assert_eq!(told, "crate broker uses rocksdb, which belongs to store");
        let told = rejected(check, &[("crates/machine/Cargo.toml", "[dev-dependencies]\ntokio = \"1\"\n")]);
        assert!(told.contains("machine uses tokio"), "{told}");
        let told = rejected(check, &[("crates/cli/Cargo.toml", "[dependencies]\ntonic-types = \"1\"\n")]);
        assert!(told.contains("cli uses tonic-types"), "{told}");
        let told =
            rejected(check, &[("crates/server/Cargo.toml", "[dependencies]\nopentelemetry_sdk = \"1\"\n")]);
        assert_eq!(told, "crate server uses opentelemetry_sdk, which belongs to otlp");
    }

    #[test]
    fn owners_may() {
        accepted(check, &[("crates/store/Cargo.toml", "[dependencies]\nrocksdb = \"1\"\ntokio = \"1\"\n")]);
    }
}
