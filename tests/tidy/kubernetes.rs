//! Every pod of the Kubernetes manifest gets a valid configuration, and existing clusters can apply the manifest.

use crate::repository;
use flotilla_tests::binaries;
use std::process::Command;

fn manifest() -> String {
    let path = repository::root().join("deploy/kubernetes/flotilla.yaml");
    std::fs::read_to_string(path).expect("the manifest exists")
}

/// The non-empty lines below the first line `key` that are indented further, without their indentation.
fn block(manifest: &str, key: &str) -> String {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let mut lines = manifest.lines().filter(|line| !line.is_empty()).skip_while(|line| line.trim() != key);
    let outer = indentation(lines.next().unwrap_or_else(|| panic!("the manifest has no line {key}")));
    let inner: Vec<&str> = lines.take_while(|line| indentation(line) > outer).map(str::trim).collect();
    inner.join("\n")
}

/// The container's environment. As in Kubernetes, `$(NAME)` refers only to an earlier variable.
fn environment(manifest: &str, pod: &str, namespace: &str) -> Vec<(String, String)> {
    let mut variables: Vec<(String, String)> = Vec::new();
    for line in block(manifest, "env:").lines().filter(|line| !line.starts_with('#')) {
        let entry = line.strip_prefix("- { name: ").and_then(|entry| entry.split_once(", "));
        let (name, source) = entry.expect("each variable is on one line");
        let source = source.trim_end_matches([' ', '}']);
        let mut value = match source.strip_prefix("valueFrom: { fieldRef: { fieldPath: ") {
            Some("metadata.name") => pod,
            Some("metadata.namespace") => namespace,
            _ => source.strip_prefix("value: ").expect("a literal value").trim_matches('"'),
        }
        .to_owned();
        for (earlier, replacement) in &variables {
            value = value.replace(&format!("$({earlier})"), replacement);
        }
        variables.push((name.to_owned(), value));
    }
    variables
}

/// Runs the container's command with `--check-config`, and returns the effective settings.
fn settings(pod: &str, namespace: &str) -> toml::Table {
    let manifest = manifest();
    let directory = tempfile::tempdir().expect("temporary directory");
    let config = directory.path().join("node.toml");
    std::fs::write(&config, block(&manifest, "node.toml: |")).expect("writable");
    let script = block(&manifest, "- |");
    let script = script.strip_suffix(" --init=all").expect("every pod starts with --init=all");
    let script = script
        .replace("/usr/bin/flotilla-server", r#""$SERVER" --check-config"#)
        .replace("/etc/flotilla/node.toml", r#""$CONFIG""#);
    let output = Command::new("/bin/sh")
        .args(["-c", script.as_str()])
        .env_clear()
        .envs(environment(&manifest, pod, namespace))
        .env("SERVER", &binaries::plain().server)
        .env("CONFIG", &config)
        .output()
        .expect("sh is installed");
    assert!(output.status.success(), "{pod}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).parse().expect("the settings are TOML")
}

#[test]
fn initial_and_added_pods_advertise_addresses_with_their_namespace() {
    for (ordinal, namespace) in [(0, "default"), (2, "queues"), (4, "queues"), (10, "team-7")] {
        let pod = format!("flotilla-{ordinal}");
        let settings = settings(&pod, namespace);
        let service = format!("flotilla.{namespace}.svc");
        assert_eq!(settings["node_id"].as_integer(), Some(ordinal + 1));
        assert_eq!(settings["join"], toml::Value::from(vec![format!("{service}:7501")]));
        assert_eq!(settings["advertise"]["peer"], toml::Value::from(format!("{pod}.{service}:7501")));
        assert_eq!(settings["advertise"]["client"], toml::Value::from(format!("{pod}.{service}:7401")));
        assert_eq!(settings["listen"]["kafka"].as_str(), Some("0.0.0.0:9092"));
        assert_eq!(settings["limits"]["receive_bytes"].as_str(), Some("384MiB"));
    }
}

/// A running pod of an earlier release reads the new ConfigMap when its container restarts.
#[test]
fn the_config_map_stays_valid_for_released_clusters() {
    let config: toml::Table = block(&manifest(), "node.toml: |").parse().expect("node.toml is TOML");
    let mut keys: Vec<&str> = config.keys().map(String::as_str).collect();
    keys.sort_unstable();
    assert_eq!(keys, ["cluster_id", "initial_nodes", "limits", "listen", "log", "node_id"]);
    assert_eq!(config["cluster_id"].as_str(), Some("c1a5f0de-6b7e-4f0a-8f3e-2f0b6d9a1b52"));
    let nodes = config["initial_nodes"].as_array().expect("a list");
    let peers: Vec<&str> = nodes.iter().filter_map(|node| node["peer"].as_str()).collect();
    assert_eq!(peers, ["flotilla-0.flotilla:7501", "flotilla-1.flotilla:7501", "flotilla-2.flotilla:7501"]);
}

#[test]
fn released_clusters_can_apply_the_stateful_set() {
    let manifest = manifest();
    let (_, stateful_set) = manifest.split_once("kind: StatefulSet\n").expect("a StatefulSet");
    for line in [
        // Kubernetes rejects changes to these fields.
        "  serviceName: flotilla",
        "  podManagementPolicy: Parallel",
        "  selector: { matchLabels: { app: flotilla } }",
        // Removing this field would scale an existing cluster down to one pod.
        "  replicas: 3",
    ] {
        assert!(stateful_set.lines().any(|other| other == line), "the StatefulSet must keep `{line}`");
    }
    assert_eq!(
        block(stateful_set, "volumeClaimTemplates:"),
        "- metadata:\nname: data\nspec:\naccessModes: [ReadWriteOnce]\nresources:\nrequests: { storage: 20Gi }"
    );
}
