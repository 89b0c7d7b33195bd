//! Nothing is exposed by accident. An address of another host is always refused before any connection.

use super::Row;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

const EXPOSED: &str = "an exposed node starts";

pub(super) const ROWS: &[Row] = &[
    Row { fault: EXPOSED, entrance: "restart, web port", check: |cluster| refused(cluster, "", "web", "") },
    Row {
        fault: EXPOSED,
        entrance: "restart, Kafka port",
        check: |cluster| refused(cluster, "", "kafka", ""),
    },
    Row {
        fault: EXPOSED,
        entrance: "--check-config",
        check: |cluster| refused(cluster, "--check-config", "peer", ""),
    },
    Row {
        fault: EXPOSED,
        entrance: "restore",
        check: |cluster| refused(cluster, "restore --from file:///nonexistent", "client", ""),
    },
    Row { fault: EXPOSED, entrance: "standby", check: |cluster| refused(cluster, "standby", "web", "") },
    Row { fault: EXPOSED, entrance: "failover", check: |cluster| refused(cluster, "failover", "web", "") },
    Row {
        fault: "a token crosses the network in plaintext",
        entrance: "node",
        check: |cluster| refused(cluster, "--check-config", "client", "--set auth.mode=required"),
    },
    Row { fault: "a token crosses the network in plaintext", entrance: "CLI", check: plaintext_token },
    Row { fault: "a profile's token goes to another server", entrance: "CLI", check: profile_token },
    Row { fault: "a new token is readable by all users", entrance: "CLI", check: token_file },
    Row { fault: "DNS rebinding reaches the metrics", entrance: "listen.http", check: metrics_host },
];

/// Runs the server on the node's configuration, with one port on all addresses.
fn refused(cluster: &Cluster, task: &str, port: &str, settings: &str) {
    let line = format!("{task} --set listen.{port}=0.0.0.0:0 {settings}");
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let mut command = binaries::command(&binaries::plain().server);
    command.args(&arguments).arg("--config").arg(cluster.nodes[0].config());
    let Ended { code, errors, .. } = ended(&mut command, &arguments, "");
    assert_eq!(code, Some(2), "{errors}");
    assert!(errors.contains(&format!("listen.{port}: 0.0.0.0:0 ")), "{errors}");
    assert!(errors.contains("listen.insecure"), "{errors}");
}

fn flotilla(variable: (&str, &str), line: &str) -> Ended {
    let arguments: Vec<&str> = line.split(' ').collect();
    let mut command = binaries::command(&binaries::plain().cli);
    ended(command.args(&arguments).env(variable.0, variable.1), &arguments, "")
}

fn plaintext_token(_: &Cluster) {
    let listed = flotilla(("FLOTILLA_TOKEN", "secret"), "topic list --endpoints node.invalid:7401");
    assert_eq!(listed.code, Some(4), "{listed:?}");
    assert!(listed.errors.contains("FLOTILLA_ALLOW_PLAINTEXT"), "{listed:?}");
}

/// The token file is missing, so a command fails if and only if it uses the token.
fn profile_token(cluster: &Cluster) {
    let (home, node) = (tempfile::tempdir().expect("temporary directory"), cluster.nodes[0].client());
    let run = |line: &str| flotilla(("XDG_CONFIG_HOME", home.path().to_str().expect("text")), line);
    for (name, endpoints) in [("other", "127.0.0.1:1"), ("own", node.as_str())] {
        let token = "--token-file /nonexistent/token";
        run(&format!("profile create {name} --endpoints {endpoints} {token}")).succeeded();
    }
    for (current, options, uses_token) in
        [("other", "", false), ("other", " --profile other", true), ("own", "", true)]
    {
        run(&format!("profile use {current}")).succeeded();
        let listed = run(&format!("topic list --endpoints {node}{options}"));
        assert_eq!(listed.errors.contains("/nonexistent/token"), uses_token, "{listed:?}");
        assert_eq!(listed.code == Some(0), !uses_token, "{listed:?}");
    }
}

fn token_file(_: &Cluster) {
    let file = tempfile::NamedTempFile::new().expect("temporary file");
    file.as_file().set_permissions(std::fs::Permissions::from_mode(0o644)).expect("the file is ours");
    let mut command = binaries::command(&binaries::plain().cli);
    let status = command.args(["token", "generate"]).stdout(file.reopen().expect("it exists")).status();
    assert!(status.expect("it starts").success());
    assert_eq!(file.as_file().metadata().expect("it exists").permissions().mode() & 0o777, 0o600);
}

fn metrics_host(cluster: &Cluster) {
    for (host, status) in [("other.example", "421"), ("localhost", "200")] {
        let mut stream = TcpStream::connect(cluster.nodes[0].http()).expect("the node runs");
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it is connected");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("it responds");
        assert_eq!(response.get(9..12), Some(status), "{host}");
    }
}
