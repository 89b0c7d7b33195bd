//! The plain manifest. `scripts/generate-manifest --check` compares it with the chart.

use super::objects::{Objects, ZONE};
use crate::repository;
use serde_json::{Value, json};

const CLUSTER_ID: &str = "0b0e6f0e-8c53-4d0c-b1f4-3f5f6c1a9d27";

/// The manifest after the operator has replaced its placeholder.
fn text() -> String {
    let path = repository::root().join("deploy/kubernetes/flotilla.yaml");
    std::fs::read_to_string(path).expect("the manifest exists").replace("REPLACE-WITH-A-UUID", CLUSTER_ID)
}

#[test]
fn the_nodes_require_tls_and_authentication_and_have_no_fixed_id() {
    let settings = Objects::parse(&text()).settings("flotilla-0", "default");
    assert_eq!(settings["cluster_id"], CLUSTER_ID);
    assert_eq!(settings["listen"]["insecure"], json!(false));
    assert_eq!(settings["auth"]["mode"], "required");
}

#[test]
fn initial_and_added_pods_advertise_addresses_with_their_namespace() {
    let manifest = Objects::parse(&text());
    assert!(manifest.script().ends_with(" --init=all\n"), "every pod starts with --init=all");
    for (ordinal, namespace) in [(0, "default"), (2, "queues"), (4, "queues"), (10, "team-7")] {
        let pod = format!("flotilla-{ordinal}");
        let settings = manifest.settings(&pod, namespace);
        let service = format!("flotilla.{namespace}.svc");
        assert_eq!(settings["node_id"], ordinal + 1);
        assert_eq!(settings["rack"], ZONE);
        assert_eq!(settings["join"], json!([format!("{service}:7501")]));
        assert_eq!(settings["advertise"]["peer"], format!("{pod}.{service}:7501"));
        assert_eq!(settings["advertise"]["client"], format!("{pod}.{service}:7401"));
        assert_eq!(settings["listen"]["web_hosts"][2], service);
        assert_eq!(settings["limits"]["receive_bytes"], "2GiB", "only the default follows the memory limit");
    }
}

#[test]
fn every_listener_has_a_service_port_and_a_network_rule() {
    let manifest = Objects::parse(&text());
    let settings = manifest.settings("flotilla-0", "default");
    let ingress = &manifest.get("NetworkPolicy")["spec"]["ingress"];
    let has = |ports: &Value, entry: Value| ports.as_array().expect("a list").contains(&entry);
    let (clients, everyone, nodes) = (0, 1, 2);
    for (name, port, rule) in [
        ("client", 7401, clients),
        ("web", 7801, clients),
        ("kafka", 9092, clients),
        ("http", 7601, everyone),
        ("peer", 7501, nodes),
    ] {
        assert_eq!(settings["listen"][name], format!("0.0.0.0:{port}"));
        assert!(
            has(&manifest.get("Service")["spec"]["ports"], json!({ "name": name, "port": port })),
            "{name}"
        );
        for index in [clients, everyone, nodes] {
            assert_eq!(has(&ingress[index]["ports"], json!({ "port": port })), index == rule, "{name}");
        }
    }
}

/// A running pod of an earlier release reads the new ConfigMap when its container restarts.
#[test]
fn the_config_map_stays_valid_for_released_clusters() {
    let config: toml::Table = Objects::parse(&text()).node_toml().parse().expect("node.toml is TOML");
    let mut keys: Vec<&str> = config.keys().map(String::as_str).collect();
    keys.sort_unstable();
    assert_eq!(keys, ["cluster_id", "initial_nodes", "listen", "log", "node_id"]);
    let nodes = config["initial_nodes"].as_array().expect("a list");
    let peers: Vec<&str> = nodes.iter().filter_map(|node| node["peer"].as_str()).collect();
    assert_eq!(peers, ["flotilla-0.flotilla:7501", "flotilla-1.flotilla:7501", "flotilla-2.flotilla:7501"]);
}

#[test]
fn released_clusters_can_apply_the_manifest() {
    let manifest = Objects::parse(&text());
    assert_eq!(manifest.0.len(), 5);
    for kind in ["ConfigMap", "Service", "NetworkPolicy", "PodDisruptionBudget", "StatefulSet"] {
        assert_eq!(
            manifest.get(kind)["metadata"],
            json!({ "name": "flotilla", "labels": { "app": "flotilla" } })
        );
    }
    let claim =
        json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "20Gi" } } });
    for (field, value) in [
        // Kubernetes rejects changes to these fields.
        ("serviceName", json!("flotilla")),
        ("podManagementPolicy", json!("Parallel")),
        ("selector", json!({ "matchLabels": { "app": "flotilla" } })),
        ("volumeClaimTemplates", json!([{ "metadata": { "name": "data" }, "spec": claim }])),
        // Removing this field would scale an existing cluster down to one pod.
        ("replicas", json!(3)),
    ] {
        assert_eq!(manifest.get("StatefulSet")["spec"][field], value, "{field}");
    }
}

#[test]
fn the_manifest_fits_the_kubernetes_schemas() {
    assert_eq!(Objects::parse(&text()).schema_errors(), [""; 0]);
    let misspelled = text().replacen("terminationGracePeriodSeconds", "terminationGraceSeconds", 1);
    assert_eq!(Objects::parse(&misspelled).schema_errors().len(), 2, "both versions reject an unknown field");
}
