//! A cluster loses all its disks and is restored from its archive. A failing bucket is reported and stops no producer.

use flotilla_client::{Client, Record, TransactionOptions, TransactionalProducer};
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::bank::{Books, Change};
use flotilla_tests::checkers::check_all;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended, flotilla, run};
use flotilla_tests::digest::Digest;
use flotilla_tests::history::{Event, History, Operation, Stage};
use flotilla_tests::member::Manner;
use flotilla_tests::member_process::MemberProcess;
use flotilla_tests::proxy::Proxy;
use flotilla_tests::queue::{Ending, HandOut, Part, Place, Verdict, Workers, fill};
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, client, scan};
use flotilla_tests::{binaries, group, settings};
use flotilla_types::PartitionId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

const PARTITIONS: u32 = 2;
const MEMBER: &str = env!("CARGO_BIN_EXE_flotilla-test-member");
const SMALL: &str = "interval = \"1s\"\nchunk_bytes = \"16KiB\"\n[broker]\nretention_interval = \"1s\"\n\
                     [broker.groups]\ncoordinators = 2\n";

/// The address of the server of `scripts/with-s3`, and its credentials file.
fn s3_server() -> (String, String) {
    let [port, credentials] = ["FLOTILLA_TEST_S3_PORT", "FLOTILLA_TEST_S3_CREDENTIALS"]
        .map(|name| settings::text(name).expect("this test runs in scripts/with-s3"));
    (format!("127.0.0.1:{port}"), credentials)
}

fn s3_settings(url: &str, address: &str, credentials: &str) -> String {
    format!(
        "[archive]\nurl = \"{url}\"\nendpoint = \"http://{address}\"\ncredentials_file = \"{credentials}\"\n{SMALL}"
    )
}

/// Runs `flotilla-server restore` with the configuration of node 1.
fn restore(cluster: &Cluster, options: &[&str]) -> Ended {
    let mut command = binaries::command(&binaries::plain().server);
    command.arg("restore").arg("--config").arg(cluster.nodes[0].config()).args(options);
    ended(&mut command, options, "")
}

async fn teller(client: &Client, id: &str) -> TransactionalProducer {
    let options =
        TransactionOptions { transaction_timeout: Duration::from_secs(600), ..TransactionOptions::default() };
    client.transactional_producer(id.to_owned()).options(options).start().await.expect("no node fails")
}

/// Commits transfers between the two partitions of `accounts`, and counts them.
async fn transfer(client: Client, committed: Arc<AtomicU64>, stopped: watch::Receiver<bool>) {
    let mut producer = teller(&client, "teller").await;
    while !*stopped.borrow() {
        let (number, transaction) =
            (committed.load(Ordering::Relaxed), producer.begin().await.expect("no node fails"));
        for (branch, amount) in [(0, -5), (1, 5)] {
            let record = Record::new(Change { teller: 0, number, amount }.to_string());
            drop(transaction.send_to("accounts", PartitionId(branch), record).await.expect("no node fails"));
        }
        transaction.commit().await.expect("no node fails");
        committed.fetch_add(1, Ordering::Relaxed);
    }
}

/// The offsets of the group `readers`, once each is at least `least`.
async fn committed_offsets(cluster: &Cluster, least: u64) -> Vec<u64> {
    until("the group's offsets", async || {
        let history = History::default();
        group::look(Wire::to(&cluster.nodes[0].client()), &history, "readers", "orders", PARTITIONS).await;
        let offset = |event: Event| match event.operation {
            Operation::Committed { offset, .. } => offset.filter(|offset| *offset >= least),
            _ => None,
        };
        let offsets: Vec<u64> = history.events().into_iter().filter_map(offset).collect();
        (offsets.len() == PARTITIONS as usize).then_some(offsets)
    })
    .await
}

/// The history as a restore must preserve it: the outcome of a record that was acknowledged after `cut` is unknown.
fn cut_off(mut events: Vec<Event>, cut: u64) -> Vec<Event> {
    for event in events.iter_mut().filter(|event| event.at > cut && event.stage == Stage::Ok) {
        if let Operation::Send { offset, .. } = &mut event.operation {
            *offset = None;
            event.stage = Stage::Unknown;
        }
    }
    events
}

fn places(deliveries: &[HandOut]) -> BTreeSet<Place> {
    deliveries.iter().map(|delivery| delivery.place).collect()
}

/// Deletes all data directories, restores node 1, and follows the steps that the command prints.
async fn lose_disks_and_restore(cluster: &mut Cluster, url: &str, [earlier, time]: [&str; 2]) {
    let options = &["--from", url, "--at", time][..];
    let assert_refused = |cluster: &Cluster| {
        let refused = restore(cluster, options);
        assert!(refused.code == Some(1) && refused.errors.contains("is not empty"), "{refused:?}");
    };
    assert_refused(cluster);
    for node in &mut cluster.nodes {
        node.kill();
        std::fs::remove_dir_all(&node.data).expect("the node had a store");
        node.allow_new_store();
        node.init = "";
    }
    restore(cluster, &[options, &["--dry-run"]].concat()).succeeded();
    assert!(!cluster.nodes[0].data.exists(), "a dry run writes nothing");
    // The directory is a standby until a node starts on it, so the second restore updates it.
    restore(cluster, &["--from", url, "--at", earlier]).succeeded();
    let steps = restore(cluster, options).succeeded().out;
    assert!(steps.contains("Continuing from the earlier restore"), "{steps}");
    println!("{steps}");

    let first = cluster.node(1);
    first.start();
    let exit = first.wait_exit(PROGRESS).await.and_then(|status| status.code());
    assert!(
        exit == Some(1) && first.log_end().contains("but the configuration specifies"),
        "{}",
        first.log_end()
    );
    let is_edited = |line: &&str| line.starts_with("cluster_id = ") || line.starts_with("join = ");
    for node in &cluster.nodes {
        let old = std::fs::read_to_string(node.config()).expect("the harness has written it");
        let kept = old.lines().filter(|line| !is_edited(line));
        let lines: Vec<&str> = steps.lines().map(str::trim).filter(is_edited).chain(kept).collect();
        std::fs::write(node.config(), lines.join("\n")).expect("the harness has written it");
    }
    cluster.node(1).start();
    cluster.node(1).wait_ready(PROGRESS).await;
    assert_refused(cluster);
    cluster.start_all().await;
}

/// Restores a point that was written under producers, transactions, a group and queue workers.
async fn check_restore(url: &str, settings: &str) {
    let mut cluster = Cluster::start(3, settings).await;
    for topic in ["orders --local-retention-bytes 32KiB", "accounts", "jobs"] {
        flotilla(&cluster, &format!("topic create {topic} --partitions {PARTITIONS}"), "").succeeded();
    }
    let own = client(&cluster).await;
    let jobs = fill(&own, "jobs", PARTITIONS, 0..2000).await;
    let load = Load { readers: 0, pause: Duration::from_millis(2), ..Load::to("orders", PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    let manner = Manner::of(cluster.endpoints(), "readers", "orders");
    let mut member = MemberProcess::start(MEMBER, &manner, &Arc::default(), 0);
    // Half of a transfer, which stays open.
    let mut abandoned = teller(&own, "abandoned").await;
    let open = abandoned.begin().await.expect("no node fails");
    let half = Record::new(Change { teller: 1, number: 0, amount: 7 }.to_string());
    open.send_to("accounts", PartitionId(0), half)
        .await
        .expect("no node fails")
        .await
        .expect("no node fails");
    let (transfers, (stop, stopped), mut tasks) =
        (Arc::new(AtomicU64::new(0)), watch::channel(false), JoinSet::new());
    tasks.spawn(transfer(own.clone(), Arc::clone(&transfers), stopped));
    let offsets = committed_offsets(&cluster, 500).await;
    until("transfers and remote chunks", async || {
        let remote: f64 =
            cluster.members().map(|node| node.metric("flotilla_archive_remote_bytes", "")).sum();
        remote > 0.0 && transfers.load(Ordering::Relaxed) > 5
    })
    .await;
    let earlier = flotilla(&cluster, "archive flush -o json", "").json();
    let part = Part { lease: Duration::from_secs(5), ..Part::of(&cluster, "workers", "jobs") };
    let slow = Part { records: 5, work: Duration::from_millis(100), ..part.clone() };
    let workers = Workers::start(&slow, 2, |_| Verdict::Ack).await;
    workers.handle(50).await;

    let (cut, transfers, worked) =
        (running.history.now(), transfers.load(Ordering::Relaxed), workers.count());
    let point = flotilla(&cluster, "archive flush -o json", "").json();
    let deliveries = workers.stop().await;
    stop.send_replace(true);
    tasks.join_all().await;
    let history = running.stop().await;
    member.kill();
    std::mem::forget(open);
    let times = [&earlier, &point].map(|point| point["time"].as_str().expect("a point has a time"));
    lose_disks_and_restore(&mut cluster, url, times).await;
    flotilla(&cluster, "archive finish", "").succeeded();

    scan(&cluster, "orders", PARTITIONS, &history).await;
    let events = cut_off(history.events(), cut);
    assert_eq!(check_all(&events), [""; 0]);
    let restored = committed_offsets(&cluster, 0).await;
    let digest = Digest::of(&events);
    for last in digest.last_scans() {
        let partition = last.partition as usize;
        assert_eq!(last.start, 0, "local retention deletes no record");
        assert!((offsets[partition]..=last.end).contains(&restored[partition]), "{offsets:?} {restored:?}");
    }

    let mut books = Books::new(PARTITIONS as usize, 0);
    let consume = ["consume", "accounts", "-o", "start", "--until-end", "-f", "%p %v\\n"];
    for line in run(&cluster, &consume, "").succeeded().out.lines() {
        let (branch, change) = line.split_once(' ').expect("the format has a space");
        let change = Change::parse(change.as_bytes()).expect("a teller has written it");
        assert_eq!(books.read(branch.parse().expect("a partition"), change), Ok(()));
    }
    assert_eq!((books.sum(), books.in_part()), (0, 0), "no transaction is split");
    assert!(books.whole(0) >= transfers, "{} of {transfers} transfers remain", books.whole(0));

    let workers = Workers::start(&part, 2, |_| Verdict::Ack).await;
    workers.finish(&client(&cluster).await).await;
    let later = places(&workers.stop().await);
    let mut settled = deliveries[..worked].iter().filter(|job| job.ending == Ending::Settled(Verdict::Ack));
    assert_eq!(settled.find(|job| later.contains(&job.place)), None, "a settled job was delivered again");
    assert_eq!(&places(&deliveries) | &later, jobs);

    let partitions = flotilla(&cluster, "topic describe orders --partitions -o json", "").out;
    assert!(partitions.contains("remote_end_offset"), "{partitions}");

    // The restored cluster is writable, and has an archive of its own.
    flotilla(&cluster, "produce orders", "later\n").succeeded();
    for command in
        ["archive flush", "archive verify --full", "cluster health --exit-when-healthy --timeout 2m"]
    {
        flotilla(&cluster, command, "").succeeded();
    }
    assert!(flotilla(&cluster, "archive status -o json", "").json()["verified_age"].is_string());
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_from_a_directory() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let url = format!("file://{}", directory.path().display());
    check_restore(&url, &format!("[archive]\nurl = \"{url}\"\n{SMALL}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flush_fails_in_an_emptied_directory_until_an_operator_adopts_it() {
    let home = tempfile::tempdir().expect("temporary directory");
    let directory = home.path().join("archive");
    std::fs::create_dir(&directory).expect("temporary directory");
    let cluster =
        Cluster::start(1, &format!("[archive]\nurl = \"file://{}\"\n{SMALL}", directory.display())).await;
    flotilla(&cluster, "archive flush", "").succeeded();
    std::fs::rename(&directory, home.path().join("lost")).expect("temporary directory");
    std::fs::create_dir(&directory).expect("temporary directory");
    for (command, code, text) in
        [("archive flush", 10, "flotilla archive adopt"), ("archive adopt", 2, "--yes")]
    {
        let failed = flotilla(&cluster, command, "");
        assert!(failed.code == Some(code) && failed.errors.contains(text), "{failed:?}");
    }
    for command in
        ["archive adopt --yes", "archive verify --full", "cluster health --exit-when-healthy --timeout 2m"]
    {
        flotilla(&cluster, command, "").succeeded();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs SeaweedFS: scripts/soak once archive"]
async fn a_cluster_is_restored_from_s3() {
    let (url, (address, credentials)) = (format!("s3://archive/{}", uuid::Uuid::new_v4()), s3_server());
    check_restore(&url, &s3_settings(&url, &address, &credentials)).await;
}

/// Waits until `archive status` reports the failure, and checks that the node still serves and that a restore reports it too.
async fn check_failure(cluster: &Cluster, url: &str, expected: &str) {
    until(expected, async || {
        let status = flotilla(cluster, "archive status -o json", "").out;
        if status.contains(expected) { Ok(()) } else { Err(status) }
    })
    .await;
    let values = "a value that fills several chunks\n".repeat(5000);
    flotilla(cluster, "topic create kept --local-retention-bytes 32KiB", "").succeeded();
    flotilla(cluster, "produce kept", &values).succeeded();
    assert_eq!(
        flotilla(cluster, "consume kept -o start --until-end", "").succeeded().out.len(),
        values.len()
    );
    let refused = restore(cluster, &["--from", url, "--dry-run"]);
    assert!(refused.code == Some(1) && refused.errors.contains(expected), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs SeaweedFS: scripts/soak once archive"]
async fn failures_of_the_bucket_are_named_and_stop_no_producer() {
    let (url, (address, credentials)) = (format!("s3://archive/{}", uuid::Uuid::new_v4()), s3_server());
    let (file, valid) =
        (tempfile::NamedTempFile::new().expect("temporary file"), std::fs::read_to_string(&credentials));
    let (path, valid) =
        (file.path().to_str().expect("a UTF-8 path"), valid.expect("scripts/with-s3 has written it"));
    for (wrong, expected) in
        [("access-key", "the access key is unknown"), ("secret-key", "the secret key is wrong")]
    {
        std::fs::write(path, valid.replace(wrong, "wrong")).expect("temporary file");
        let cluster = Cluster::start(1, &s3_settings(&url, &address, path)).await;
        check_failure(&cluster, &url, expected).await;
        // The file is reloaded.
        std::fs::write(path, &valid).expect("temporary file");
        flotilla(&cluster, "archive flush", "").succeeded();
    }

    let cluster = Cluster::start(1, &s3_settings("s3://absent", &address, &credentials)).await;
    check_failure(&cluster, "s3://absent", "the bucket does not exist").await;
    drop(cluster);

    let proxy = Proxy::start(vec![address.clone()]).await;
    let mut cluster = Cluster::start(1, &s3_settings(&url, &proxy.address, &credentials)).await;
    flotilla(&cluster, "archive flush", "").succeeded();
    drop(proxy);
    check_failure(&cluster, &url, "cannot connect").await;
    // The node starts during the outage, and catches up afterwards.
    cluster.node(1).kill();
    cluster.start_all().await;
    cluster.node(1).kill();
    cluster.node(1).set_variable("FLOTILLA_ARCHIVE__ENDPOINT", &format!("http://{address}"));
    cluster.start_all().await;
    flotilla(&cluster, "archive flush", "").succeeded();
    flotilla(&cluster, "archive verify --full", "").succeeded();
    cluster.assert_healthy();
}
