//! The image and `deploy/compose`, used as docs/operating/deploying.md says: three nodes in containers are started,
//! written to and read, watched, stopped one by one, taken down and thrown away.

use flotilla_proto::v1;
use flotilla_tests::command::{Ended, Going, run_at};
use flotilla_tests::compose::{ENDPOINTS, NODES, Topology};
use flotilla_tests::node::http_get;
use flotilla_tests::wire::{Wire, batch, request};
use flotilla_types::time::{Clock, SystemClock};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: usize = 6;
const LIMIT: Duration = Duration::from_secs(60);
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// The user of the image, who owns nothing else on the machine.
const USER: &str = "7400";

/// Asks until there is an answer.
fn until<T>(what: &str, mut ask: impl FnMut() -> Result<T, String>) -> T {
    const PAUSE: Duration = Duration::from_millis(100);
    let mut last = String::new();
    for _ in 0..LIMIT.as_millis() / PAUSE.as_millis() {
        match ask() {
            Ok(answer) => return answer,
            Err(why) => last = why,
        }
        std::thread::sleep(PAUSE);
    }
    panic!("not within {LIMIT:?}: {what}; at last: {last}");
}

fn flotilla(arguments: &[&str], input: &str) -> Ended {
    run_at(ENDPOINTS, arguments, input)
}

/// What happens takes so long; printed.
fn measured<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let clock = SystemClock::new();
    let began = clock.monotonic();
    let done = work();
    println!("figure: {what}: {:?}", clock.monotonic().since(began));
    done
}

#[test]
#[ignore = "needs Docker: scripts/soak once shipped"]
fn compose_runs_three_nodes_that_keep_what_they_are_given() {
    let topology = measured("the images are built within", Topology::build);
    the_image_is_small_and_not_for_root(&topology);
    topology.engine.inside(|| {
        topology.up(&[("INIT", "1")]);
        measured("three nodes are healthy within", || healthy(&topology, &NODES));
        containers_may_do_nothing_but_be_nodes(&topology);
        records_go_in_and_come_out();
        a_group_is_shared_anew_when_a_member_leaves(&topology);
        a_record_is_followed_through_the_nodes();
        prometheus_sees_every_node();
        a_node_stops_as_asked_and_comes_back(&topology);
        records_outlive_containers_but_not_volumes(&topology);
    });
}

fn the_image_is_small_and_not_for_root(topology: &Topology) {
    let image = &topology.engine.docker(&["image", "inspect", "flotilla"]).json()[0];
    assert_eq!(image["Config"]["User"], format!("{USER}:{USER}"), "{image}");
    assert_eq!(image["Config"]["StopSignal"], "SIGTERM", "{image}");
    assert!(image["Config"]["Healthcheck"]["Test"].is_array(), "{image}");
    println!("figure: the image has {} MB", image["Size"].as_u64().expect("a size") / 1_000_000);
}

fn healthy(topology: &Topology, nodes: &[&str]) {
    for node in nodes {
        until(&format!("{node} is healthy"), || match &topology.inspect(node)["State"] {
            state if state["Health"]["Status"] == "healthy" => Ok(()),
            state => Err(state.to_string()),
        });
    }
    flotilla(&["cluster", "health", "--watch", "--exit-when-healthy", "--timeout", "60s"], "").succeeded();
}

fn containers_may_do_nothing_but_be_nodes(topology: &Topology) {
    for node in NODES {
        let told = topology
            .within(node, "id -u; cat /proc/1/comm; grep -E '^(CapEff|CapBnd|NoNewPrivs)' /proc/1/status");
        let lines: Vec<String> = told
            .succeeded()
            .out
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        let nothing = "0".repeat(16);
        let wanted = [
            USER.to_owned(),
            // A name has 15 bytes there.
            "flotilla-server".to_owned(),
            format!("CapEff: {nothing}"),
            format!("CapBnd: {nothing}"),
            "NoNewPrivs: 1".to_owned(),
        ];
        for want in wanted {
            assert!(lines.contains(&want), "{want}: {lines:?}");
        }
        for path in ["/usr/bin/flotilla", "/etc/flotilla/node.toml", "/new"] {
            let written = topology.within(node, &format!("echo >> {path}"));
            assert_ne!(written.code, Some(0), "{path} can be written: {written:?}");
        }
        topology.within(node, "test -s /etc/ssl/certs/ca-certificates.crt").succeeded();
        assert_eq!(topology.inspect(node)["HostConfig"]["RestartPolicy"]["Name"], "unless-stopped");
        topology.within(node, "touch /tmp/new && test -w /var/lib/flotilla").succeeded();
        let ports = &topology.inspect(node)["NetworkSettings"]["Ports"];
        let open = ports.as_object().expect("ports").values().filter_map(Value::as_array).flatten();
        let hosts: BTreeSet<_> = open.filter_map(|port| port["HostIp"].as_str()).collect();
        assert_eq!(hosts, BTreeSet::from(["127.0.0.1"]), "{ports}");
    }
}

/// Every value of the topic, in no order.
fn values() -> BTreeSet<String> {
    let read = flotilla(&["consume", TOPIC, "-o", "start", "--until-end", "-f", "%v\n"], "").succeeded();
    read.out.lines().map(str::to_owned).collect()
}

fn records_go_in_and_come_out() {
    let partitions = PARTITIONS.to_string();
    flotilla(&["topic", "create", TOPIC, "--partitions", &partitions, "--replication-factor", "3"], "")
        .succeeded();
    let lines: Vec<String> = (0..600).map(|n| format!("order {n}")).collect();
    flotilla(&["produce", TOPIC], &(lines.join("\n") + "\n")).succeeded();
    assert_eq!(values(), lines.into_iter().collect());
}

/// How many partitions each member has, once the group rests.
fn shares(members: usize) -> Vec<usize> {
    until(&format!("{members} members share {PARTITIONS} partitions"), || {
        let told = flotilla(&["group", "describe", GROUP, "-o", "json"], "");
        let group: Value = serde_json::from_str(&told.out).map_err(|_| format!("{told:?}"))?;
        let all = group["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        let shares: Vec<usize> =
            all.iter().map(|member| member["assigned"].as_array().map_or(0, Vec::len)).collect();
        let rests = group["state"] == "STABLE"
            && shares.len() == members
            && shares.iter().sum::<usize>() == PARTITIONS;
        if rests { Ok(shares) } else { Err(told.out) }
    })
}

fn a_group_is_shared_anew_when_a_member_leaves(topology: &Topology) {
    let consume = ["consume", TOPIC, "-g", GROUP, "-o", "start", "-f", "%v\n"];
    let member = |name: &str| Going::start_at(ENDPOINTS, topology.engine.path(), name, &consume);
    let first = member("member-1");
    assert_eq!(shares(1), [PARTITIONS]);
    let second = member("member-2");
    assert_eq!(shares(2), [PARTITIONS / 2; 2]);
    // A member that is stopped leaves, and the other one gets all partitions.
    assert_eq!(second.terminate(), Some(130));
    assert_eq!(shares(1), [PARTITIONS]);
    flotilla(&["produce", TOPIC], "one more\n").succeeded();
    until("the one who is left reads on", || match first.lines() {
        lines if lines.iter().any(|line| line == "one more") => Ok(()),
        lines => Err(format!("{} lines", lines.len())),
    });
    assert_eq!(first.terminate(), Some(130));
}

/// What asks from Rust, from within the engine's network.
fn waited<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime of one thread").block_on(work)
}

/// Where clients reach a node.
fn client(node: u32) -> String {
    format!("127.0.0.1:{}", 7400 + node)
}

/// By a client that was generated from the contract, as any language has one.
fn a_record_is_followed_through_the_nodes() {
    let offset = waited(async {
        let leader = Wire::to(&client(1)).leader(TOPIC, 0).await;
        let mut wire = Wire::to(&client(leader));
        let traceparent = format!("00-{TRACE}-00f067aa0ba902b7-01");
        let traced = v1::ProduceRequest { traceparent, ..request(TOPIC, 0, batch(&[b"followed"])) };
        let answer = wire.produce_in_time(traced).await;
        assert_eq!(answer.error, None);
        let offset = answer.base_offset as u64;
        let read = wire.read(TOPIC, 0, offset, offset + 1).await.expect("it is there");
        assert_eq!(&read[0].1[..], b"followed");
        offset
    });
    let services: BTreeSet<String> = NODES.iter().map(|node| format!("flotilla-{node}")).collect();
    let trace = until("the record's trace is in Jaeger, from all nodes", || {
        let answer = http_get("127.0.0.1:16686", &format!("/api/traces/{TRACE}"));
        let (_, body) = answer.ok_or("Jaeger does not answer")?;
        let told: Value = serde_json::from_str(&body).map_err(|error| error.to_string())?;
        let trace = told["data"][0].clone();
        let processes = trace["processes"].as_object().into_iter().flatten();
        let seen: BTreeSet<String> =
            processes.filter_map(|(_, process)| process["serviceName"].as_str().map(str::to_owned)).collect();
        if seen == services { Ok(trace) } else { Err(format!("{seen:?}")) }
    });
    let spans = trace["spans"].as_array().expect("spans");
    let names: BTreeSet<&str> = spans.iter().filter_map(|span| span["operationName"].as_str()).collect();
    for name in ["flotilla.v1.Log/Produce", "raft replicate", "raft fsync", "apply"] {
        // Some names end with the node that it is about.
        assert!(names.iter().any(|seen| seen.starts_with(name)), "no {name}: {names:?}");
    }
    let offsets = spans.iter().filter_map(|span| span["tags"].as_array()).flatten();
    let offsets: BTreeSet<String> = offsets
        .filter(|tag| tag["key"] == "messaging.flotilla.offset")
        .map(|tag| tag["value"].to_string().trim_matches('"').to_owned())
        .collect();
    assert_eq!(offsets, BTreeSet::from([offset.to_string()]), "{trace}");
}

fn prometheus_sees_every_node() {
    let asked = |path: &str| -> Result<Value, String> {
        let (_, body) = http_get("127.0.0.1:9090", path).ok_or("Prometheus does not answer")?;
        serde_json::from_str(&body).map_err(|error| format!("{error}: {body}"))
    };
    until("Prometheus scrapes three nodes", || {
        let told = asked("/api/v1/query?query=up")?;
        let series = told["data"]["result"].as_array().ok_or("no answer")?;
        let up: BTreeSet<&str> = series
            .iter()
            .filter(|one| one["value"][1] == "1" && one["metric"]["job"] == "flotilla")
            .filter_map(|one| one["metric"]["node"].as_str())
            .collect();
        if up == BTreeSet::from(["1", "2", "3"]) { Ok(()) } else { Err(told.to_string()) }
    });
    let rules = asked("/api/v1/rules").expect("an answer");
    let groups = rules["data"]["groups"].as_array().map_or(0, Vec::len);
    assert!(groups > 0, "no alert rules: {rules}");
}

fn a_node_stops_as_asked_and_comes_back(topology: &Topology) {
    let before = values();
    let clock = SystemClock::new();
    let began = clock.monotonic();
    topology.compose(&["stop", "node-3"]).succeeded();
    let took = clock.monotonic().since(began);
    println!("figure: a node stopped within {took:?}");
    let state = &topology.inspect("node-3")["State"];
    assert_eq!((&state["Status"], &state["ExitCode"]), (&"exited".into(), &0.into()), "{state}");
    assert!(topology.logs("node-3").contains("\"message\":\"stopped\""), "it says that it is done");
    assert_eq!(values(), before, "two nodes of three have everything");
    topology.compose(&["start", "node-3"]).succeeded();

    topology.compose(&["restart", "node-2"]).succeeded();
    healthy(topology, &NODES);
    // What it answers for is what it has on its own disk.
    let from_its_disk = waited(async {
        let mut wire = Wire::to(&client(1));
        let mut values = BTreeSet::new();
        for partition in 0..PARTITIONS as i32 {
            wire.transfer(TOPIC, partition, 2).await;
            let mut wire = Wire::to(&client(2));
            let (from, end) = wire.bounds(TOPIC, partition).await.expect("it leads");
            let read = wire.read(TOPIC, partition, from, end).await.expect("it leads");
            values.extend(read.into_iter().map(|(_, value)| String::from_utf8_lossy(&value).into_owned()));
        }
        values
    });
    assert_eq!(from_its_disk, before);
}

fn records_outlive_containers_but_not_volumes(topology: &Topology) {
    let before = values();
    topology.compose(&["down"]).succeeded();
    // Without INIT, as later starts are.
    topology.up(&[]);
    healthy(topology, &NODES);
    assert_eq!(values(), before);

    topology.compose(&["down", "-v"]).succeeded();
    topology.up(&[]);
    for node in NODES {
        // It is started again each time, and refuses each time.
        until(&format!("{node} refuses an empty volume"), || {
            let log = topology.logs(node);
            if log.contains("--init") { Ok(()) } else { Err(log) }
        });
    }
    // Each attempt serves /healthz while it opens the store, but is never ready.
    assert!(http_get("127.0.0.1:7601", "/readyz").is_none_or(|(status, _)| status != 200));
    topology.up(&[("INIT", "1")]);
    healthy(topology, &NODES);
    let gone = flotilla(&["topic", "describe", TOPIC, "-o", "json"], "");
    assert_eq!(gone.refused().0, "NOT_FOUND", "{gone:?}");
    topology.compose(&["down", "-v"]).succeeded();
}
