//! Scripts of Kafka and HTTP requests against a node in this process. No request may cause a panic, a hang or an internal
//! error, and the node must continue to serve.
//!
//! An input is text with one request per line, so that most mutations reach a handler. The modules `kafka` and `http`
//! describe their lines, and `variables` the values that differ between runs. Other lines are ignored.

mod http;
mod kafka;
mod kafka_encoder;
mod socket;
mod variables;

use crate::fixture::{Fixture, package_path};
use flotilla_server::config::AuthMode;
use std::collections::BTreeSet;
use std::net::TcpListener;
use variables::Variables;

/// The node of both targets.
pub static NODE: Fixture = Fixture::new(AuthMode::Required);

const LINES_MAX: usize = 100;
/// The name and a label of each series that must be zero.
const FAILURES: [(&str, &str); 5] = [
    ("flotilla_broken_shards", ""),
    ("flotilla_raft_shards_broken", ""),
    ("flotilla_kafka_connection_errors_total", "reason=\"internal\""),
    ("flotilla_kafka_requests_total", "error=\"UNKNOWN_SERVER_ERROR\""),
    ("flotilla_kafka_requests_total", "error=\"KAFKA_STORAGE_ERROR\""),
];

/// Sends the requests of a script.
pub fn run(input: &[u8]) {
    served_by(input);
}

/// Like [`run`]. Returns the routes and the versions of Kafka APIs that the node served, and the APIs that have succeeded.
pub fn served_by(input: &[u8]) -> BTreeSet<String> {
    NODE.run(input, |running| {
        let addresses = &running.node.addresses;
        let bystander = TcpListener::bind("127.0.0.1:0").expect("a free port");
        bystander.set_nonblocking(true).expect("the socket is open");
        let mut variables = Variables::new(running, bystander.local_addr().expect("the socket is bound"));
        let mut kafka = kafka::Client::new(addresses.kafka.expect("the Kafka port is enabled"));
        let mut http = http::Client::new(addresses.web.expect("the web port is enabled"), addresses.http);
        let mut served = BTreeSet::new();
        // `$URL` is the only URL that a script may contain.
        for line in String::from_utf8_lossy(input).lines().filter(|line| !line.contains("//")).take(LINES_MAX)
        {
            tracing::debug!("{line}");
            served.extend(kafka.run(line, &mut variables));
            served.extend(http.run(line, &mut variables));
        }
        kafka.assert_serves(&mut variables);
        http.assert_serves(&variables);
        assert!(bystander.accept().is_err(), "the node connected to a URL from a request");
        served.extend(check_metrics(&http.metrics(&variables)));
        served
    })
}

/// Returns the Kafka APIs that have succeeded.
fn check_metrics(page: &str) -> Vec<String> {
    for (name, label) in FAILURES {
        let mut series = page.lines().filter(|line| line.starts_with(name)).peekable();
        assert!(series.peek().is_some(), "the node has no metric {name}");
        for line in series.filter(|line| line.contains(label)) {
            assert!(line.ends_with(" 0"), "internal error: {line}");
        }
    }
    page.lines()
        .filter(|line| line.starts_with("flotilla_kafka_requests_total") && line.contains("error=\"NONE\""))
        .filter_map(|line| Some(line.split_once("api=\"")?.1.split_once('"')?.0.to_owned()))
        .collect()
}

/// What [`served_by`] must return for [`kafka_seeds`].
pub fn kafka_apis() -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for api in flotilla_kafka::request_layouts() {
        all.insert(api.name.to_owned());
        all.extend(api.versions.clone().map(|version| format!("{} {version}", api.name)));
    }
    all
}

/// What [`served_by`] must return for [`http_seeds`].
pub fn http_routes() -> BTreeSet<String> {
    http::ROUTES.iter().cloned().collect()
}

/// Each script is repeated until its requests have had all their versions.
pub fn kafka_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for script in scripts("seeds/kafka.txt") {
        for round in 0..script.iter().map(String::as_str).map(kafka_encoder::version_count).max().unwrap_or(1)
        {
            let lines: Vec<_> =
                script.iter().map(|line| kafka_encoder::with_all_fields(line, round)).collect();
            seeds.push(lines.join("\n").into_bytes());
        }
    }
    seeds
}

/// Scripts for the HTTP API, the schema registry, the console and the operations port.
pub fn http_seeds() -> Vec<Vec<u8>> {
    scripts("seeds/http.txt").iter().map(|script| script.join("\n").into_bytes()).collect()
}

/// The paragraphs of a file, without comments.
fn scripts(file: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(package_path(file)).expect("the seeds are readable");
    text.split("\n\n")
        .map(|script| script.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect())
        .collect()
}
