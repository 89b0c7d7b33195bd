//! Reads Kubernetes objects, and runs a pod's command as the kubelet would.

use flotilla_tests::{binaries, provided};
use serde::Deserialize;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// The oldest version whose API accepts the objects, and the newest that the validator knows.
const KUBERNETES_VERSIONS: [&[&str]; 2] = [&["--kubernetes-version", "1.27"], &[]];

/// The zone label of every pod.
pub const ZONE: &str = "zone-of-the-host";

/// Where pods mount their Secrets.
const SECRETS: &str = "/run/flotilla";

/// The documents of a YAML file.
pub struct Objects(pub Vec<Value>);

impl Objects {
    pub fn parse(yaml: &str) -> Self {
        let documents = serde_yaml_ng::Deserializer::from_str(yaml);
        let objects = documents.map(|document| Value::deserialize(document).expect("valid YAML"));
        Self(objects.filter(|object| !object.is_null()).collect())
    }

    pub fn all(&self, kind: &str) -> Vec<&Value> {
        self.0.iter().filter(|object| object["kind"] == kind).collect()
    }

    /// The first object of a kind.
    pub fn get(&self, kind: &str) -> &Value {
        self.all(kind).first().unwrap_or_else(|| panic!("there is no {kind}"))
    }

    /// The specification of the nodes' pods.
    pub fn pod(&self) -> &Value {
        &self.get("StatefulSet")["spec"]["template"]["spec"]
    }

    pub fn node_toml(&self) -> &str {
        self.get("ConfigMap")["data"]["node.toml"].as_str().expect("the ConfigMap has node.toml")
    }

    /// The shell script that starts a node.
    pub fn script(&self) -> &str {
        self.pod()["containers"][0]["args"][0].as_str().expect("a script")
    }

    /// Runs the script with `--check-config`, and returns the effective settings.
    pub fn settings(&self, pod: &str, namespace: &str) -> Value {
        let directory = tempfile::tempdir().expect("temporary directory");
        let config = directory.path().join("node.toml");
        std::fs::write(&config, self.node_toml()).expect("writable");
        let script = self
            .script()
            .replace(" --init=all", "")
            .replace("/usr/bin/flotilla-server", r#""$SERVER" --check-config"#)
            .replace("/etc/flotilla/node.toml", r#""$CONFIG""#);
        let secrets = directory.path().to_str().expect("the path is text");
        let variables = environment(&self.pod()["containers"][0], pod, namespace);
        if variables.iter().any(|(_, value)| value.starts_with(SECRETS)) {
            write_secrets(directory.path());
        }
        let output = Command::new("/bin/sh")
            .args(["-c", script.as_str()])
            .env_clear()
            // In `scripts/soak once future`, the node needs the shifted clock that dated its certificate.
            .envs(
                std::env::vars_os()
                    .filter(|(name, _)| name == "LD_PRELOAD" || name == "CLOCK_OFFSET_SECONDS"),
            )
            .envs(variables.iter().map(|(name, value)| (name, value.replace(SECRETS, secrets))))
            .env("SERVER", &binaries::plain().server)
            .env("CONFIG", &config)
            .output()
            .expect("sh is installed");
        assert!(output.status.success(), "{pod}: {}", String::from_utf8_lossy(&output.stderr));
        toml::from_str(&String::from_utf8_lossy(&output.stdout).replace(secrets, SECRETS))
            .expect("the settings are TOML")
    }

    /// What the schemas of each Kubernetes version find wrong. Custom resources have no schema there.
    pub fn schema_errors(&self) -> Vec<String> {
        let directory = tempfile::tempdir().expect("temporary directory");
        let file = directory.path().join("objects.yaml");
        let built_in = self.0.iter().filter(|object| object["apiVersion"] != "monitoring.coreos.com/v1");
        let documents: Vec<String> = built_in.map(Value::to_string).collect();
        std::fs::write(&file, documents.join("\n---\n")).expect("writable");
        let validate = |version: &[&str]| {
            let mut validator = Command::new(provided::kubernetes_validate());
            let output = validator.arg("--strict").args(version).arg(&file).output().expect("it starts");
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            (!output.status.success()).then_some(text)
        };
        KUBERNETES_VERSIONS.into_iter().filter_map(validate).collect()
    }
}

/// Writes the keys that `values.yaml` documents for each Secret.
fn write_secrets(directory: &Path) {
    let script = r#"
        umask 077 && mkdir tls auth archive
        "$0" cert ca --dir tls
        "$0" cert node tls '*.queue.team.svc' queue.team.svc queue-0.queue queue-1.queue queue-2.queue --dir tls
        "$0" token generate >auth/admin.token
        printf 'aws_access_key_id = test\naws_secret_access_key = test\n' >archive/credentials"#;
    let mut shell = Command::new("sh");
    let output = shell.args(["-ec", script]).arg(&binaries::plain().cli).current_dir(directory).output();
    let output = output.expect("sh is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A container's environment. As in Kubernetes, `$(NAME)` refers only to an earlier variable, and `$$` is a dollar sign.
pub fn environment(container: &Value, pod: &str, namespace: &str) -> Vec<(String, String)> {
    let mut variables: Vec<(String, String)> = Vec::new();
    for entry in container["env"].as_array().expect("a list") {
        let expand = |text: &str| {
            let replace =
                |text: String, (name, value): &(String, String)| text.replace(&format!("$({name})"), value);
            variables.iter().fold(text.to_owned(), replace)
        };
        let value = match entry["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => pod.to_owned(),
            Some("metadata.namespace") => namespace.to_owned(),
            Some("metadata.labels['topology.kubernetes.io/zone']") => ZONE.to_owned(),
            _ => entry["value"].as_str().expect("text").split("$$").map(expand).collect::<Vec<_>>().join("$"),
        };
        let name = entry["name"].as_str().expect("a name");
        assert!(variables.iter().all(|(earlier, _)| earlier != name), "{name} is set twice");
        variables.push((name.to_owned(), value));
    }
    variables
}
