//! A running node reports the files with which it could not start.

use super::addresses::health_detail;
use super::*;
use crate::config::{Overrides, load};
use crate::node::restart_check::RestartCheck;
use crate::testing::Certificates;
use flotilla_broker::store::Identity;
use flotilla_tls::Require;
use flotilla_types::Token;
use std::fs;
use std::path::Path;

const CLUSTER: &str = "7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11";

fn edit(file: &Path, from: &str, to: &str) {
    fs::write(file, fs::read_to_string(file).unwrap().replace(from, to)).unwrap();
}

#[tokio::test]
async fn every_file_that_a_start_reads_is_checked() {
    type Change = fn(&Path, &Certificates);
    let changes: [(Change, &str); 18] = [
        (|_, _| {}, ""),
        (|_, ours| drop(ours.node("own", Require::Tls)), ""),
        (|at, _| edit(&at.join("node.toml"), "node_id = 1", "node_id = 1\nrack = 'a'"), ""),
        (|at, _| edit(&at.join("node.toml"), "node_id = 1", "node_id = 1\nrak = 'a'"), "rak"),
        (
            |at, _| edit(&at.join("node.toml"), "node_id = 1", "node_id = 2"),
            "belongs to node 1 of cluster 7f1b",
        ),
        (|at, _| edit(&at.join("node.toml"), "7f1b", "0000"), "cluster_id is 0000"),
        (|at, _| edit(&at.join("node.toml"), "data_dir = '", "data_dir = '/typo"), "data_dir is /typo"),
        (|at, _| edit(&at.join("node.toml"), "'\nauth", "/token'\nauth"), "but the node's data is in"),
        (|at, _| edit(&at.join("node.toml"), ":7003", ":7004"), ""),
        (
            |at, _| edit(&at.join("node.toml"), ":7003", ":7001"),
            "listen.client and listen.http both use port 7001",
        ),
        (|at, _| edit(&at.join("node.toml"), "127.0.0.1:7003", "0.0.0.0:7002"), "both use port 7002"),
        (|at, _| edit(&at.join("node.toml"), "127.0.0.1:7001", "0.0.0.0:7001"), "listen.insecure"),
        (
            |at, _| edit(&at.join("node.toml"), "127.0.0.1:7002", "127.0.0.1:7005"),
            "still connect to own:7002",
        ),
        (|at, _| fs::remove_file(at.join("node.toml")).unwrap(), "node.toml: No such file"),
        (|at, _| fs::write(at.join("token"), "short").unwrap(), "auth.admin_token_file"),
        (|at, _| fs::remove_file(at.join("credentials")).unwrap(), "archive.credentials_file"),
        (
            |_, ours| {
                let other = Certificates::new();
                fs::copy(other.node("a", Require::Tls).ca, ours.node("own", Require::Tls).ca).unwrap();
            },
            "tls.certificate",
        ),
        (
            |_, ours| {
                let (own, other) = (ours.node("own", Require::Tls), ours.node("other", Require::Tls));
                fs::copy(other.certificate, own.certificate).unwrap();
                fs::copy(other.key, own.key).unwrap();
            },
            "is not valid for own:7401",
        ),
    ];
    for (change, expected) in changes {
        let (directory, certificates) = (tempfile::tempdir().unwrap(), Certificates::new());
        let (at, tls) = (directory.path(), certificates.node("own", Require::Tls));
        let [root, certificate, key, ca] = [at, &tls.certificate, &tls.key, &tls.ca].map(Path::display);
        let text = format!(
            "node_id = 1\ncluster_id = '{CLUSTER}'\ndata_dir = '{root}'\nauth.admin_token_file = '{root}/token'\n\
             listen = {{ client = '127.0.0.1:7001', peer = '127.0.0.1:7002', http = '127.0.0.1:7003' }}\n\
             advertise.peer = 'own:7002'\n\
             tls = {{ certificate = '{certificate}', key = '{key}', ca = '{ca}' }}\n\
             archive = {{ url = 's3://bucket', endpoint = 'http://127.0.0.1:1', credentials_file = '{root}/credentials' }}"
        );
        let file = at.join("node.toml");
        fs::write(&file, text).unwrap();
        fs::write(at.join("token"), Token::random().reveal()).unwrap();
        fs::write(at.join("credentials"), "aws_access_key_id = a\naws_secret_access_key = b\n").unwrap();
        let read: ReadConfig = Arc::new(move || {
            let config = load(Some(&file), Vec::new(), &Overrides::default())?;
            config.check()?;
            Ok(config)
        });
        let running = read().unwrap();
        fs::write(at.join("identity"), Identity::new(running.cluster_id, NodeId(1)).encode()).unwrap();
        let loaded = NodeTls::open(&tls).unwrap().unwrap();

        change(at, &certificates);
        for _ in 0..2 {
            loaded.renew(&["own:7401".to_owned()]).await.ok();
        }
        let found = RestartCheck { running, read, tls: vec![loaded] }.problem().unwrap_or_default();
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{expected}: {found}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_reports_a_problem_until_it_is_corrected() {
    let mut dev = dev().await;
    let running = config(&dev.data.path().join("data"));
    let wanted = Arc::new(parking_lot::Mutex::new(running.clone()));
    wanted.lock().node_id = NodeId(2);
    let source = Arc::clone(&wanted);
    dev.node.check_restarts(running, Arc::new(move || Ok(source.lock().clone())));
    for is_reported in [true, false] {
        let reached = async {
            while health_detail(&dev.node, "restart").await.contains("belongs to node 1") != is_reported {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(PROGRESS, reached).await.unwrap();
        wanted.lock().node_id = NodeId(1);
    }
    dev.node.stop().await;
}
