//! The Helm chart, with other values than those of the plain manifest.

mod upgrade;

use super::objects::{Objects, environment};
use crate::repository;
use flotilla_tests::provided;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

const CHART: &str = "deploy/helm/flotilla";
const CLUSTER_ID: &str = "--set=clusterId=0b0e6f0e-8c53-4d0c-b1f4-3f5f6c1a9d27";
const SECURE: &str = "--set=tls.secretName=certs,auth.mode=required";
const EVERYTHING: &str = r#"
replicas: 5
image: { repository: example.com/flotilla, tag: "0.2.0", pullSecrets: [pull] }
storage: { size: 1Ti, className: fast }
zones: { spread: required, racks: [a, b, c, a, b] }
hostAntiAffinity: preferred
nodeSelector: { disk: nvme }
tolerations: [{ key: dedicated, operator: Exists }]
priorityClassName: high
podAnnotations: { team: "queues: all" }
serviceAccountName: archive
auth: { adminTokenSecretName: admin, openid: { issuer: "https://127.0.0.1:1", audience: flotilla } }
listeners:
  kafka: { anonymous: acls, tls: required }
  web: { hosts: [console.example.com] }
  external: { domain: example.com, annotations: { internal: "true" }, sourceRanges: [198.51.100.0/24] }
archive: { url: "s3://backups/q", endpoint: "https://127.0.0.1:2", region: eu, credentialsSecretName: s3 }
monitoring:
  prometheus: { podMonitor: true, labels: { release: monitoring } }
  traces: { endpoint: "http://127.0.0.1:3", sampleRatio: 0.25, jaegerUrl: "https://jaeger.example.com" }
settings:
  raft.cache_node_bytes: 268435456
  broker: { balancer: { enabled: false } }
  archive.region: overridden
  telemetry.traces.service_name: "it's $(POD_NAME) $$ \" # x"
extraEnv: [{ name: FLOTILLA_LOG__LEVEL, value: warn }]
extraVolumes: [{ name: ca, configMap: { name: ca } }]
extraVolumeMounts: [{ name: ca, mountPath: /run/ca }]
"#;

fn render(values: &str, options: &[&str]) -> Result<Objects, String> {
    render_chart(Path::new(CHART), values, options)
}

/// Renders the release `queue` in the namespace `team`, or returns Helm's error.
fn render_chart(chart: &Path, values: &str, options: &[&str]) -> Result<Objects, String> {
    let file = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(&file, values).expect("writable");
    let output = Command::new(provided::helm())
        .args(["template", "queue"])
        .arg(chart)
        .args(["--namespace=team", "--values"])
        .arg(file.path())
        .args(options)
        .current_dir(repository::root())
        .output()
        .expect("Helm starts");
    if output.status.success() {
        Ok(Objects::parse(&String::from_utf8_lossy(&output.stdout)))
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

fn everything(options: &[&str]) -> Objects {
    let rules = "--set-file=monitoring.prometheus.rules=deploy/prometheus/alerts.yml";
    let dashboard = "--set-file=monitoring.dashboards.overview=deploy/grafana/dashboards/overview.json";
    render(EVERYTHING, &[&[CLUSTER_ID, SECURE, rules, dashboard], options].concat())
        .expect("the values are valid")
}

fn file(path: &str) -> String {
    std::fs::read_to_string(repository::root().join(path)).expect("the file exists")
}

#[test]
fn values_become_the_settings_of_a_node() {
    let settings = everything(&[]).settings("queue-3", "team");
    for (setting, expected) in [
        ("/node_id", json!(4)),
        ("/rack", json!("a")),
        ("/join", json!(["queue.team.svc:7501"])),
        ("/initial_nodes/2/peer", json!("queue-2.queue:7501")),
        ("/listen/insecure", json!(false)),
        ("/listen/kafka", json!("0.0.0.0:9092,external=0.0.0.0:29092")),
        ("/listen/web_hosts/4", json!("console.example.com")),
        ("/kafka/advertise", json!("external=queue-3.example.com:29092")),
        ("/tls/certificate", json!("/run/flotilla/tls/tls.crt")),
        ("/auth/mode", json!("required")),
        ("/auth/admin_token_file", json!("/run/flotilla/auth/admin.token")),
        ("/auth/openid/audience", json!("flotilla")),
        ("/archive/url", json!("s3://backups/q")),
        ("/archive/credentials_file", json!("/run/flotilla/archive/credentials")),
        ("/archive/region", json!("overridden")),
        ("/telemetry/traces/sample_ratio", json!(0.25)),
        ("/telemetry/traces/service_name", json!("it's $(POD_NAME) $$ \" # x")),
        ("/raft/cache_node_bytes", json!(268_435_456)),
        ("/broker/balancer/enabled", json!(false)),
        ("/log/level", json!("warn")),
    ] {
        assert_eq!(settings.pointer(setting), Some(&expected), "{setting}");
    }
}

#[test]
fn listeners_can_be_disabled() {
    let options =
        [CLUSTER_ID, "--set=insecure=true,listeners.kafka.enabled=false,listeners.web.enabled=false"];
    let settings = render("", &options).unwrap().settings("queue-0", "team");
    assert_eq!((&settings["listen"]["kafka"], &settings["listen"]["web"]), (&json!(""), &json!("")));
}

#[test]
fn secrets_are_mounted_and_probes_use_tls() {
    let objects = everything(&[]);
    let container = &objects.pod()["containers"][0];
    let named = |list: &Value, name: &str| {
        list.as_array().expect("a list").iter().find(|entry| entry["name"] == name).cloned().expect(name)
    };
    for (volume, secret) in [("tls", "certs"), ("auth", "admin"), ("archive", "s3")] {
        let source = json!({ "secretName": secret, "defaultMode": 0o440 });
        assert_eq!(named(&objects.pod()["volumes"], volume)["secret"], source);
        assert_eq!(named(&container["volumeMounts"], volume)["mountPath"], format!("/run/flotilla/{volume}"));
    }
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        assert_eq!(container[probe]["httpGet"]["scheme"], "HTTPS");
    }
    assert_eq!(objects.get("PodMonitor")["spec"]["podMetricsEndpoints"][0]["scheme"], "https");
    assert_eq!(objects.all("Service").len(), 1 + 5, "each pod has a load balancer");
}

#[test]
fn rules_and_dashboards_are_unchanged() {
    let objects = everything(&[]);
    assert_eq!(
        objects.get("PrometheusRule")["spec"],
        Objects::parse(&file("deploy/prometheus/alerts.yml")).0[0]
    );
    let dashboard = file("deploy/grafana/dashboards/overview.json");
    assert_eq!(objects.all("ConfigMap")[1]["data"]["queue-overview.json"], dashboard);
}

#[test]
fn a_restore_writes_the_volume_of_the_first_pod_and_the_nodes_then_create_no_cluster() {
    let restore = everything(&["--set=restore.from=s3://old/q,restore.arguments={--at,-1h}"]);
    assert!(restore.all("StatefulSet").is_empty());
    assert_eq!(restore.get("PersistentVolumeClaim")["metadata"]["name"], "data-queue-0");
    let container = &restore.get("Job")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["args"], json!(["--from", "s3://old/q", "--at", "-1h"]));
    let address = ("FLOTILLA_ADVERTISE__PEER".to_owned(), "queue-0.queue.team.svc:7501".to_owned());
    assert!(environment(container, "queue-restore-x7k2p", "team").contains(&address));

    let restored = everything(&["--set=initialize=false"]);
    assert!(!restored.script().contains("--init"));
    assert_eq!(restored.settings("queue-1", "team")["initial_nodes"], json!([]));
}

#[test]
fn unsafe_or_inconsistent_values_are_rejected() {
    assert!(render("", &[SECURE]).err().unwrap().contains("clusterId is empty"));
    for (values, error) in [
        ("auth.mode=optional", "or set insecure=true"),
        ("tls.secretName=", "or set insecure=true"),
        ("tls.require=none", "or set insecure=true"),
        ("listeners.kafka.anonymous=allow", "or set insecure=true"),
        ("listeners.kafka.tls=off", "or set insecure=true"),
        ("clusterId=prod", "clusterId"),
        ("replicas=2", "replicas"),
        ("replica=5", "replica"),
        ("auth.mode=on", "mode"),
        ("zones.racks={a,b}", "zones.racks has 2 zones, but replicas is 3"),
        ("zones.racks={a,b,c'd}", "racks"),
        ("insecure=true,auth.mode=off,listeners.external.domain=example.com", "requires tls.secretName"),
        ("listeners.kafka.enabled=false,listeners.external.domain=example.com", "requires listeners.kafka"),
        ("monitoring.prometheus.rules=alerts.yml", "--set-file"),
        ("settings.Limits=1", "settings has the key \"Limits\""),
    ] {
        let found = render("", &[CLUSTER_ID, SECURE, "--set", values]).err().expect(values);
        assert!(found.contains(error), "{values}: {found}");
    }
}

#[test]
fn all_objects_fit_the_kubernetes_schemas() {
    let objects = [everything(&[]).0, everything(&["--set=restore.from=s3://old/q"]).0].concat();
    assert_eq!(Objects(objects).schema_errors(), [""; 0]);
}
