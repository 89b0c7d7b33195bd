//! TLS as operators set it up: `flotilla cert` makes the files, and a cluster that runs changes over node by node.

use flotilla_client::{Client, Options, ProducerOptions, Record, Tls, Token};
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::binaries;
use flotilla_tests::cluster::{Cluster, Identity, Place};
use flotilla_tests::command::{Ended, ended, run, run_at};
use flotilla_tests::wire::Wire;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::JoinSet;

const TOPIC: &str = "orders";

/// Runs `flotilla cert` for files in `directory`.
fn cert(directory: &Path, line: &str) -> Ended {
    let directory = directory.to_str().expect("a path of ours is text");
    let mut arguments = vec!["cert"];
    arguments.extend(line.split(' '));
    arguments.extend(["--dir", directory]);
    let mut command = binaries::command(&binaries::plain().cli);
    ended(command.args(&arguments), &arguments, "")
}

/// A certificate for each node, and the tables that name them.
fn tables(cluster: &Cluster, directory: &Path) -> Vec<String> {
    cert(directory, "ca").succeeded();
    let table = |id: u32, ip: &str| {
        cert(directory, &format!("node node-{id} {ip}")).succeeded();
        let file = |name: &str| directory.join(name).display().to_string();
        format!(
            "\n[tls]\ncertificate = \"{}\"\nkey = \"{}\"\nca = \"{}\"\n",
            file(&format!("node-{id}.crt")),
            file(&format!("node-{id}.key")),
            file("ca.crt")
        )
    };
    cluster.nodes.iter().map(|node| table(node.id, &node.ip)).collect()
}

fn rewrite(path: &Path, change: impl Fn(String) -> String) {
    let text = std::fs::read_to_string(path).expect("the configuration is there");
    std::fs::write(path, change(text)).expect("writable");
}

/// Waits until a command that has these arguments finds all nodes well.
async fn well(cluster: &Cluster, tls: &[&str]) {
    let arguments = [&["cluster", "health", "--exit-when-healthy", "--timeout", "5s"], tls].concat();
    until("a healthy cluster", async || {
        let ended = run(cluster, &arguments, "");
        if ended.code == Some(0) { Ok(()) } else { Err(format!("{ended:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_missing_for_tls_is_said() {
    let files = tempfile::tempdir().expect("temporary directory");
    let mut cluster = Cluster::new(1, "");
    let tables = tables(&cluster, files.path());
    rewrite(&cluster.nodes[0].config(), |text| text + &tables[0]);
    let ca = files.path().join("ca.crt").display().to_string();
    cluster.nodes[0].start();
    well(&cluster, &["--cafile", &ca]).await;

    let list = ["topic", "list", "-o", "json"];
    let plain = run(&cluster, &["topic", "list"], "");
    assert_eq!(plain.code, Some(4), "{plain:?}");
    assert!(
        plain.errors.contains("the server requires TLS") && plain.errors.contains("--cafile"),
        "{plain:?}"
    );
    let secure = format!("https://{}", cluster.nodes[0].client());
    let untrusting = run_at(&secure, &["topic", "list"], "");
    assert_eq!(untrusting.code, Some(4), "{untrusting:?}");
    assert!(untrusting.errors.contains("not signed by a trusted CA"), "{untrusting:?}");
    assert!(untrusting.errors.contains("hint: set --cafile FILE"), "{untrusting:?}");
    run_at(&secure, &[&list[..], &["--cafile", &ca]].concat(), "").succeeded();

    let again = cert(files.path(), "ca");
    assert!(again.code == Some(1) && again.errors.contains("use --force to overwrite it"), "{again:?}");
    let lost = cert(&files.path().join("elsewhere"), "client billing");
    assert!(lost.code == Some(3) && lost.errors.contains("flotilla cert ca"), "{lost:?}");
}

/// Sends records one after the other until the cluster has changed over, and gives them. None may be refused.
async fn load(client: Client, step: &'static str, is_over: Arc<AtomicBool>) -> Vec<String> {
    let producer = client.producer(ProducerOptions::default());
    let mut sent = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let value = format!("{step} {}", sent.len());
        let delivery = producer.send(TOPIC, Record::new(value.clone())).await.expect("taken");
        delivery.await.expect("acknowledged");
        sent.push(value);
    }
    println!("figure: {} records acknowledged during a rolling restart: {step}", sent.len());
    sent
}

/// Restarts all nodes under load, one after the other, each with a changed configuration. `flags` are those of an
/// operator.
async fn roll(
    cluster: &mut Cluster,
    (client, step): (Client, &'static str),
    flags: &[&str],
    change: impl Fn(u32, String) -> String,
) -> Vec<String> {
    let is_over = Arc::new(AtomicBool::new(false));
    let mut loads = JoinSet::new();
    loads.spawn(load(client, step, Arc::clone(&is_over)));
    for id in 1..=cluster.nodes.len() as u32 {
        cluster.node(id).terminate();
        cluster.node(id).wait_exit(PROGRESS).await.expect("it stops when asked");
        rewrite(&cluster.node(id).config(), |text| change(id, text));
        cluster.node(id).start();
        well(cluster, flags).await;
    }
    is_over.store(true, Ordering::Relaxed);
    loads.join_next().await.expect("one").expect("nothing was refused")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_changes_over_to_tls_and_tokens_and_refuses_no_record() {
    let files = tempfile::tempdir().expect("temporary directory");
    let mut cluster = Cluster::start(3, "").await;
    let tables = tables(&cluster, files.path());
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, TopicConfig::default()).await;

    let client = Client::connect(cluster.endpoints(), Options::default()).await.expect("connects");
    let both = |id: u32, text: String| format!("{text}{}require = \"none\"\n", tables[id as usize - 1]);
    let mut sent = roll(&mut cluster, (client, "TLS is taken"), &[], both).await;

    // Clients go over to TLS, and then nothing else is taken any more. Nodes begin to know tokens.
    let ca = files.path().join("ca.crt");
    let options = Options { tls: Some(Tls { ca: Some(ca.clone()), ..Tls::default() }), ..Options::default() };
    let client = Client::connect(cluster.endpoints(), options.clone()).await.expect("connects with TLS");
    let made = ended(binaries::command(&binaries::plain().cli).args(["token", "generate"]), &["token"], "");
    let admin = files.path().join("admin.token").display().to_string();
    std::fs::write(&admin, made.succeeded().out).expect("writable");
    let auth = format!("\n[auth]\nmode = \"optional\"\nadmin_token_file = \"{admin}\"\n");
    let strict = |_: u32, text: String| text.replace("require = \"none\"", "require = \"tls\"") + &auth;
    let ca = ca.display().to_string();
    sent.extend(roll(&mut cluster, (client, "TLS is required"), &["--cafile", &ca], strict).await);

    // Clients get tokens, and then those without one are refused.
    let flags = ["--cafile", ca.as_str(), "--token-file", admin.as_str()];
    let as_admin = |line: &str| {
        let line: Vec<&str> = line.split(' ').chain(flags).collect();
        run(&cluster, &line, "").succeeded().out
    };
    as_admin("access grant shop write topic:orders");
    let token = Some(Token::Text(as_admin("token create shop")));
    let options = Options { token, ..options };
    let client = Client::connect(cluster.endpoints(), options).await.expect("connects with a token");
    let required = |_: u32, text: String| text.replace("mode = \"optional\"", "mode = \"required\"");
    sent.extend(roll(&mut cluster, (client, "tokens are required"), &flags, required).await);
    let unknown = run(&cluster, &["topic", "list", "-o", "json", "--cafile", &ca], "");
    assert_eq!(unknown.refused(), ("UNAUTHENTICATED".to_owned(), 4), "{unknown:?}");

    // A node with a certificate from the same CA joins, and needs no token for it.
    let id = cluster.add_node(Identity::Learned, &Place::default());
    cert(files.path(), &format!("node node-{id} {}", cluster.node(id).ip)).succeeded();
    let first = std::fs::read_to_string(cluster.node(1).config()).unwrap();
    let security = first[first.find("\n[tls]").unwrap()..].replace("/node-1.", &format!("/node-{id}."));
    rewrite(&cluster.node(id).config(), |text| text + &security);
    cluster.node(id).start();
    crate::nodes::wait_for_members(&mut cluster, &flags).await;
    well(&cluster, &flags).await;

    let read = run(&cluster, &[&["consume", TOPIC, "-o", "start", "--until-end"], &flags[..]].concat(), "");
    let read = read.succeeded().out;
    assert!(read.lines().eq(&sent), "{} records are there of {}", read.lines().count(), sent.len());
    cluster.assert_healthy();
}
