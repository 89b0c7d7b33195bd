//! The chart's checks against a running cluster. A copy of the chart looks up the objects of an earlier rendering.

use super::{CHART, CLUSTER_ID, SECURE, render, render_chart};
use crate::repository;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;

const LOOKUP: &str = r#"{{- define "flotilla.lookup" -}}
{{- $live := (index . 0).Files.Get "live.json" | fromJson -}}
{{- if has (index . 2) ($live.forbidden | default list) }}{{ fail (printf "%s is forbidden" (index . 2)) }}{{ end -}}
{{- get $live (printf "%s/%s" (index . 2) (index . 3)) | default dict | toJson -}}
{{- end -}}"#;
const OTHER_ID: &str = "clusterId=7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11";
const PLAINTEXT: &str = "insecure=true,tls.secretName=";
const OPTIONAL_TLS: &str = "insecure=true,tls.require=none";

/// `ca.crt` in base64, with the CAs A, B, and both.
const SECRETS: [(&str, &str); 3] = [
    ("certs", "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCkEKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo="),
    ("other", "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCkIKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo="),
    (
        "both",
        "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCkIKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQotLS0tLUJFR0lOIENFUlRJRklDQVRFLS0tLS0KQQotLS0tLUVORCBDRVJUSUZJQ0FURS0tLS0tCg==",
    ),
];

/// Each character of `pods` is a pod: `R`eady, `u`nready but running, `d`own, or `p`ending without a volume.
fn live_objects(values: &str, pods: &str) -> Value {
    let replicas = format!("replicas={}", pods.len().max(3));
    let objects = render("", &[CLUSTER_ID, SECURE, "--set", &replicas, "--set", values]).expect(values);
    let mut live = json!({ "ConfigMap/queue": objects.get("ConfigMap") });
    for (ordinal, state) in pods.chars().enumerate() {
        let status = json!({ "name": "node", "ready": state == 'R', "started": "Ru".contains(state) });
        let status = if state == 'p' { json!({}) } else { json!({ "containerStatuses": [status] }) };
        live["StatefulSet/queue"] = objects.get("StatefulSet").clone();
        live[format!("Pod/queue-{ordinal}")] = json!({ "spec": objects.pod(), "status": status });
        live[format!("PersistentVolumeClaim/data-queue-{ordinal}")] =
            json!({ "status": { "phase": if state == 'p' { "Pending" } else { "Bound" } } });
    }
    for (name, ca) in SECRETS {
        live[format!("Secret/{name}")] = json!({ "data": { "ca.crt": ca } });
    }
    live
}

fn copy_chart(directory: &Path) -> PathBuf {
    let chart = directory.join("flotilla");
    let copied = Command::new("cp").arg("-R").arg(repository::root().join(CHART)).arg(&chart).status();
    assert!(copied.expect("cp runs").success());
    std::fs::write(chart.join("templates/_lookup.tpl"), LOOKUP).expect("the copy is writable");
    chart
}

#[test]
fn only_a_checked_change_reads_pods_claims_or_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let chart = copy_chart(directory.path());
    for (installed, change, is_checked) in [
        ("", "image.tag=next", false),
        ("", "replicas=7", false),
        (PLAINTEXT, PLAINTEXT, false),
        (OPTIONAL_TLS, OPTIONAL_TLS, false),
        ("", "replicas=3,skipUpgradeChecks=true", false),
        ("", "replicas=3", true),
        ("", "tls.secretName=both", true),
    ] {
        let mut live = live_objects(installed, "RRRRR");
        live["forbidden"] = json!(["Pod", "PersistentVolumeClaim", "Secret"]);
        std::fs::write(chart.join("live.json"), live.to_string()).unwrap();
        let values = [CLUSTER_ID, SECURE, "--set", "replicas=5", "--set", change];
        let error = render_chart(&chart, "", &values).err();
        assert_eq!(error.is_some(), is_checked, "{change}: {error:?}");
        assert!(error.is_none_or(|error| error.contains("Pod is forbidden")), "{change}");
    }
}

#[test]
fn a_change_that_would_break_the_running_cluster_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let chart = copy_chart(directory.path());
    for (installed, pods, change, error) in [
        ("", "RRR", "replicas=5", ""),
        ("", "RRRRR", "", "delete pod queue-3 while its node is in service; run `flotilla node remove 4 5`"),
        ("", "RRRuR", "", "delete pod queue-4"),
        ("", "RRRuu", "", ""),
        ("", "RRRpp", "", ""),
        ("", "RRRud", "", "unknown whether the node of pod queue-4 was removed"),
        ("", "uuuuu", "replicas=4", "`flotilla node remove 5` first, or set replicas=5"),
        ("", "RRRud", "skipUpgradeChecks=true", ""),
        ("", "RRR", OTHER_ID, "set clusterId=0b0e6f0e-8c53-4d0c-b1f4-3f5f6c1a9d27"),
        ("", "ddd", OTHER_ID, "belong to cluster 0b0e6f0e"),
        ("", "RRR", "settings.cluster_id=7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11", "belong to cluster 0b0e6f0e"),
        ("", "RRR", "clusterId=0B0E6F0E-8C53-4D0C-B1F4-3F5F6C1A9D27", ""),
        ("restore.from=s3://old/q", "", OTHER_ID, ""),
        ("", "RRR", "restore.from=s3://old/q", "would delete the StatefulSet"),
        ("", "RRR", "settings.data_dir=/var/lib/flotilla", "has its data in /var/lib/flotilla/data"),
        (PLAINTEXT, "RRR", "", "TLS would be required, but is off in pod queue-0"),
        (PLAINTEXT, "RRR", OPTIONAL_TLS, ""),
        (OPTIONAL_TLS, "RRR", "", ""),
        (OPTIONAL_TLS, "RRR", PLAINTEXT, ""),
        ("", "RRR", PLAINTEXT, "TLS would be off, but is required in pod queue-0"),
        ("", "ddd", PLAINTEXT, ""),
        ("", "RRR", "tls.secretName=other", "shares no CA with the Secret certs"),
        ("", "RRR", "tls.secretName=both", ""),
        ("", "RRR", "tls.secretName=later", ""),
    ] {
        std::fs::write(chart.join("live.json"), live_objects(installed, pods).to_string()).unwrap();
        let found =
            render_chart(&chart, "", &[CLUSTER_ID, SECURE, "--set", change]).err().unwrap_or_default();
        assert!(found.contains(error) && found.is_empty() == error.is_empty(), "{pods} {change}: {found}");
    }
}
