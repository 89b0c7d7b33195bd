//! What `deploy/` ships fits together: every alert has a test, Compose mounts and builds from what is there,
//! and the programs that read these files (promtool, Compose, systemd, the server) accept them.

use crate::repository::{self, Repository};
use flotilla_tests::{binaries, provided};
use std::path::Path;
use std::process::{Command, Output};

const RULES: &str = "deploy/prometheus/alerts.yml";
const RULE_TESTS: &str = "deploy/prometheus/alerts.test.yml";
const LONG_RULE_TESTS: &str = "deploy/prometheus/alerts.long.test.yml";
const COMPOSE: &str = "deploy/compose/compose.yaml";
const KUBERNETES: &str = "deploy/kubernetes/flotilla.yaml";
const DOCKERFILE: &str = "deploy/docker/Dockerfile";

/// Names what the files point to and is not there.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = untried(repository);
    found.extend(mounts(repository));
    found.extend(copies(repository));
    found
}

/// Every alert is seen to fire by the rules' own tests.
fn untried(repository: &Repository) -> Vec<String> {
    let rules = repository.text(RULES).unwrap_or_default();
    let tests =
        [RULE_TESTS, LONG_RULE_TESTS].map(|path| repository.text(path).unwrap_or_default()).join("\n");
    let tried = |name: &str| tests.lines().any(|line| line.trim().strip_prefix("alertname: ") == Some(name));
    let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    names.filter(|name| !tried(name)).map(|name| format!("{RULE_TESTS} does not try alert {name}")).collect()
}

/// What Compose mounts from the repository, by its place there.
fn mounts(repository: &Repository) -> Vec<String> {
    let Some(compose) = repository.text(COMPOSE) else { return vec![format!("{COMPOSE} is missing")] };
    let words = compose.split(|c: char| c.is_whitespace() || "\"[],".contains(c));
    let sources = words.filter_map(|word| word.split_once(':').map(|(source, _)| source));
    let mut found = Vec::new();
    for source in sources.filter(|source| source.starts_with("./") || source.starts_with("../")) {
        let path = match source.strip_prefix("../") {
            Some(beside) => format!("deploy/{beside}"),
            None => format!("deploy/compose/{}", source.trim_start_matches("./")),
        };
        if !repository.has(&path) {
            found.push(format!("{COMPOSE} mounts {source}, which is not there"));
        }
    }
    found
}

/// What the image takes from the repository.
fn copies(repository: &Repository) -> Vec<String> {
    let Some(dockerfile) = repository.text(DOCKERFILE) else {
        return vec![format!("{DOCKERFILE} is missing")];
    };
    let mut found = Vec::new();
    for line in dockerfile.lines().filter_map(|line| line.strip_prefix("COPY ")) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let Some((_, sources)) = words.split_last() else { continue };
        if sources.iter().any(|word| word.starts_with("--from")) {
            continue;
        }
        for source in sources.iter().filter(|source| **source != "." && !source.starts_with("target/")) {
            if !repository.has(source) {
                found.push(format!("{DOCKERFILE} copies {source}, which is not there"));
            }
        }
    }
    if dockerfile.lines().rfind(|line| line.starts_with("USER ")).is_none_or(|line| line.contains("root")) {
        found.push(format!("{DOCKERFILE} runs as root"));
    }
    found
}

/// Runs a program in the repository's root.
fn judged(program: &str, arguments: &[&str]) -> Output {
    let run = Command::new(program).args(arguments).current_dir(repository::root()).output();
    run.unwrap_or_else(|error| provided::missing(program, &error.to_string()))
}

fn accepted(program: &str, arguments: &[&str]) {
    let output = judged(program, arguments);
    let (told, wrong) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{program} {}: {told}{wrong}", arguments.join(" "));
}

#[test]
fn prometheus_takes_the_rules_and_refuses_broken_ones() {
    accepted("promtool", &["check", "rules", RULES]);
    accepted("promtool", &["check", "config", "deploy/prometheus/prometheus.yml"]);
    let directory = tempfile::tempdir().expect("temporary directory");
    let broken = directory.path().join("alerts.yml");
    let rules = std::fs::read_to_string(repository::root().join(RULES)).expect("the rules are there");
    std::fs::write(&broken, rules.replacen("histogram_quantile(", "histogram_quantil(", 1))
        .expect("writable");
    let path = broken.to_str().expect("a path of ours is text");
    let output = judged("promtool", &["check", "rules", path]);
    assert!(!output.status.success(), "promtool takes everything");
}

#[test]
fn alerts_fire_when_they_are_to_and_only_then() {
    const SCENARIO: &str = "\n  - name: ";
    accepted("promtool", &["test", "rules", RULE_TESTS, LONG_RULE_TESTS]);
    let directory = tempfile::tempdir().expect("temporary directory");
    let root = repository::root();
    let read = |path| std::fs::read_to_string(root.join(path)).expect("it is there");
    let tests = directory.path().join("alerts.test.yml");
    let scenarios = read(RULE_TESTS);
    let scenarios: Vec<&str> = scenarios.split(SCENARIO).collect();
    for (from, to, name) in [
        ("seconds) > 300'", "seconds) > 3000000'", "one of everything"),
        ("for: 5m", "for: 1s", "a sound cluster"),
    ] {
        let scenario = scenarios.iter().find(|scenario| scenario.starts_with(name)).expect(name);
        std::fs::write(&tests, [scenarios[0], scenario].join(SCENARIO)).expect("writable");
        let rules = read(RULES);
        assert!(rules.contains(from), "{RULES} has no {from:?} any more");
        std::fs::write(directory.path().join("alerts.yml"), rules.replace(from, to)).expect("writable");
        let output = judged("promtool", &["test", "rules", tests.to_str().expect("text")]);
        assert!(!output.status.success(), "no test notices that {from:?} became {to:?}");
        let report = [output.stdout, output.stderr].concat();
        assert!(String::from_utf8_lossy(&report).contains("got:"), "an expectation must fail for {to:?}");
    }
}

#[test]
fn systemd_takes_the_unit() {
    // The programs that the units start are not installed here, so stand-ins are named.
    let directory = tempfile::tempdir().expect("temporary directory");
    let mut arguments = vec!["verify".to_owned()];
    for file in std::fs::read_dir(repository::root().join("deploy/systemd")).expect("the units are there") {
        let file = file.expect("readable");
        let (text, path) = (std::fs::read_to_string(file.path()), directory.path().join(file.file_name()));
        std::fs::write(&path, text.expect("text").replace("/usr/bin/flotilla-server", "/bin/true"))
            .expect("writable");
        arguments.push(path.display().to_string());
    }
    let output = judged("systemd-analyze", &arguments.iter().map(String::as_str).collect::<Vec<_>>());
    let told = String::from_utf8_lossy(&output.stderr);
    // It also reports on the machine's own units.
    let ours: Vec<&str> = told.lines().filter(|line| line.contains("flotilla")).collect();
    assert!(ours.is_empty(), "{ours:#?}");
}

#[test]
fn the_unit_gives_a_node_little_beyond_its_sockets_and_files() {
    // A scale of 0 to 100, the lower the better; a unit without any restriction has 96. 14 when this was written: network
    // and local sockets it needs, and they count most.
    let arguments = ["security", "--offline=true", "--threshold=20", "deploy/systemd/flotilla.service"];
    accepted("systemd-analyze", &arguments);
    let directory = tempfile::tempdir().expect("temporary directory");
    let unit = std::fs::read_to_string(repository::root().join(arguments[3])).expect("the unit is there");
    let path = directory.path().join("flotilla.service");
    std::fs::write(&path, unit.replace("SystemCallFilter=", "#").replace("CapabilityBoundingSet=", "#"))
        .expect("writable");
    let path = path.to_str().expect("text");
    let output = judged("systemd-analyze", &[arguments[0], arguments[1], arguments[2], path]);
    assert!(!output.status.success(), "systemd-analyze takes everything");
}

#[test]
fn every_service_has_the_sandbox_of_the_node() {
    let read = |name: &str| {
        std::fs::read_to_string(repository::root().join(format!("deploy/systemd/{name}.service")))
            .expect("the unit exists")
    };
    let node = read("flotilla");
    let settings = node.lines().skip_while(|line| !line.starts_with("UMask="));
    let sandbox: Vec<&str> =
        settings.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with('#')).collect();
    assert!(sandbox.contains(&"SystemCallFilter=@system-service"), "{sandbox:?}");
    for name in ["flotilla-standby", "flotilla-failover", "flotilla-unplanned-failover"] {
        assert!(read(name).ends_with(&format!("{}\n", sandbox.join("\n"))), "{name}");
    }
}

#[test]
#[ignore = "needs Docker Compose: scripts/soak once shipped"]
fn compose_takes_its_file() {
    let compose = provided::compose_plugin();
    let compose = compose.to_str().expect("text");
    accepted(compose, &["-f", COMPOSE, "config", "--quiet"]);
    let directory = tempfile::tempdir().expect("temporary directory");
    let broken = directory.path().join("compose.yaml");
    let text = std::fs::read_to_string(repository::root().join(COMPOSE)).expect("the file is there");
    std::fs::write(&broken, text.replacen("stop_grace_period", "stop_graze_period", 1)).expect("writable");
    let path = broken.to_str().expect("text");
    let output = judged(compose, &["-f", path, "config", "--quiet"]);
    assert!(!output.status.success(), "Compose takes everything");
}

#[test]
fn compose_pins_its_images_and_restarts_its_services_with_docker() {
    let text = std::fs::read_to_string(repository::root().join(COMPOSE)).expect("the file exists");
    let values = |key| text.lines().filter_map(move |line| line.trim().strip_prefix(key));
    assert_eq!(values("restart: ").collect::<Vec<_>>(), ["unless-stopped"; 2]);
    let pulled = values("image: ").filter(|image| !image.contains("FLOTILLA_IMAGE"));
    let versions: Vec<&str> = pulled.filter_map(|image| image.rsplit(':').next()).collect();
    assert!(versions.len() == 3 && versions.iter().all(|tag| tag.matches('.').count() == 2), "{versions:?}");
}

#[test]
fn the_server_accepts_the_configuration_of_every_compose_container() {
    for node in 1..=3 {
        let told = Command::new(&binaries::plain().server)
            .args(["--check-config", "--config", "deploy/compose/node.toml"])
            .env_remove("FLOTILLA_BIN")
            .env("FLOTILLA_NODE_ID", node.to_string())
            .env("FLOTILLA_LISTEN__CLIENT", format!("0.0.0.0:740{node}"))
            .env("FLOTILLA_LISTEN__KAFKA", format!("0.0.0.0:770{node}"))
            .current_dir(repository::root())
            .output()
            .expect("the server was built just now");
        let wrong = String::from_utf8_lossy(&told.stderr);
        assert!(told.status.success(), "{wrong}");
        let effective = String::from_utf8_lossy(&told.stdout);
        assert!(effective.contains(&format!("client = \"0.0.0.0:740{node}\"")), "{effective}");
        assert!(effective.contains(&format!("node_id = {node}\n")), "{effective}");
    }
}

#[test]
fn the_image_passes_init_whenever_it_is_requested() {
    let script = std::fs::read_to_string(repository::root().join("deploy/docker/start"));
    let script = script.expect("the script exists").replace("/usr/bin/flotilla-server", "echo");
    let directory = tempfile::tempdir().expect("temporary directory");
    std::fs::create_dir(directory.path().join("lost+found")).expect("writable");
    for (init, arguments) in [("1", "--init=all --extra"), ("", "--extra"), ("0", "--extra")] {
        let output = Command::new("sh")
            .args(["-c", script.as_str(), "start", "--extra"])
            .env("INIT", init)
            .env("FLOTILLA_DATA_DIR", directory.path())
            .output()
            .expect("sh is installed");
        let expected = format!("--config /etc/flotilla/node.toml {arguments}\n");
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "INIT={init}");
    }
}

#[test]
fn supervisors_keep_restarting_a_node_and_wait_for_its_shutdown() {
    const UNIT: &str = "deploy/systemd/flotilla.service";
    let numbers = |path: &str, prefix: &str| -> Vec<u64> {
        let text = std::fs::read_to_string(repository::root().join(path)).expect("the file exists");
        let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
        let found: Vec<u64> = text.split(prefix).skip(1).filter_map(number).collect();
        assert!(!found.is_empty(), "{path} has no {prefix}");
        found
    };
    let default = |prefix| numbers("deploy/config/node.toml", prefix).iter().sum::<u64>();
    let draining = default("drain_timeout = \"") + default("handover_timeout_ms = ") / 1000;
    // The other half is for flushing telemetry and closing the store.
    let stop = 2 * draining..=u64::MAX;
    let usage = numbers("crates/server/src/exit.rs", "USAGE: u8 = ")[0];
    for (path, prefix, expected) in [
        (UNIT, "StartLimitIntervalSec=", 0..=0),
        (UNIT, "RestartPreventExitStatus=", usage..=usage),
        (UNIT, "TimeoutStopSec=", stop.clone()),
        (COMPOSE, "stop_grace_period: ", stop.clone()),
        (KUBERNETES, "terminationGracePeriodSeconds: ", stop.clone()),
        ("scripts/cluster", "did not stop within ", stop.clone()),
        ("docs/operating/deploying.md", "--stop-timeout ", stop),
    ] {
        assert!(numbers(path, prefix).iter().all(|found| expected.contains(found)), "{path}: {prefix}");
    }
}

#[test]
fn programs_in_the_image_can_be_started() {
    use std::os::unix::fs::PermissionsExt;
    for script in ["deploy/docker/start", "deploy/docker/healthy"] {
        let path = repository::root().join(Path::new(script));
        let mode = std::fs::metadata(&path).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o111, 0o111, "{script} cannot be executed");
        accepted("bash", &["-n", script]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn an_alert_that_nobody_has_seen_fire_is_found() {
        let rules = (RULES, "- alert: A\n  expr: up\n");
        let told = rejected(untried, &[rules, (RULE_TESTS, "- eval_time: 1m\n  alertname: AB\n")]);
        assert!(told.contains("does not try alert A"), "{told}");
        accepted(untried, &[rules, (RULE_TESTS, "- eval_time: 1m\n  alertname: A\n")]);
    }

    #[test]
    fn a_mount_of_nothing_is_found() {
        let compose =
            "volumes: [\"./node.toml:/etc/x:ro\", \"data:/var\"]\n      - ../grafana/dashboards:/y:ro\n";
        let there = [("deploy/compose/node.toml", ""), ("deploy/grafana/dashboards/a.json", "")];
        accepted(mounts, &[(COMPOSE, compose), there[0], there[1]]);
        let told = rejected(mounts, &[(COMPOSE, compose), there[0]]);
        assert!(told.contains("../grafana/dashboards"), "{told}");
    }

    #[test]
    fn an_image_of_what_is_not_there_or_for_root_is_found() {
        let dockerfile = "COPY . .\nCOPY --from=b /out/x /usr/bin/\nCOPY deploy/start /usr/lib/\nUSER 7:7\n";
        accepted(copies, &[(DOCKERFILE, dockerfile), ("deploy/start", "")]);
        assert!(rejected(copies, &[(DOCKERFILE, dockerfile)]).contains("deploy/start"));
        assert!(rejected(copies, &[(DOCKERFILE, "FROM debian\n")]).contains("root"));
    }
}
