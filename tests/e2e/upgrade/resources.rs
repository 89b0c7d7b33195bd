//! Resources that the old release creates, and that must work in every state of the upgrade.

use flotilla_testkit::until;
use flotilla_tests::binaries::{self, Binaries};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended};
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The bucket and the administrator's token.
pub struct Files(TempDir);

impl Files {
    pub fn new(old: &Binaries) -> Self {
        let run = |arguments: &[&str]| ended(binaries::command(&old.cli).args(arguments), arguments, "");
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(directory.path().join("bucket")).expect("the directory is writable");
        std::fs::write(directory.path().join("admin.token"), run(&["token", "generate"]).succeeded().out)
            .expect("the directory is writable");
        Self(directory)
    }

    /// Clients without a token keep full access.
    pub fn settings(&self) -> String {
        let path = self.0.path().display();
        format!(
            "[archive]\nurl = \"file://{path}/bucket\"\ninterval = \"10s\"\nseal_after = \"5s\"\n\
             [auth]\nmode = \"optional\"\nadmin_token_file = \"{path}/admin.token\"\n\
             [broker]\nretention_interval = \"1s\"\n"
        )
    }

    pub fn admin(&self, old: &Binaries) -> Principal {
        let token = std::fs::read_to_string(self.0.path().join("admin.token")).expect("the file exists");
        Principal { cli: old.cli.clone(), token: token.trim().to_owned() }
    }
}

/// A caller of the old CLI.
pub struct Principal {
    cli: PathBuf,
    pub token: String,
}

impl Principal {
    /// Creates a token for another principal.
    pub fn create(&self, cluster: &Cluster, name: &str) -> Self {
        let token = self.run(cluster, &format!("token create {name}"), "").succeeded().out;
        Self { cli: self.cli.clone(), token: token.trim().to_owned() }
    }

    pub fn run(&self, cluster: &Cluster, line: &str, input: &str) -> Ended {
        let arguments: Vec<&str> = line.split(' ').collect();
        ended(self.command(cluster).args(&arguments), &arguments, input)
    }

    pub fn command(&self, cluster: &Cluster) -> Command {
        let mut command = binaries::command(&self.cli);
        command.env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(",")).env("FLOTILLA_TOKEN", &self.token);
        command
    }
}

/// A tiered topic, a queue group with settled jobs, and a principal with ACLs.
pub struct Resources {
    /// It may use the topics and groups whose names start with `app-`.
    pub app: Principal,
}

const TIERED_RECORDS: u32 = 500;

fn numbers(count: u32) -> String {
    (0..count).map(|number| number.to_string() + "\n").collect()
}

impl Resources {
    pub async fn create(cluster: &Cluster, admin: &Principal) -> Self {
        let run = |line, input: &str| admin.run(cluster, line, input).succeeded().out;
        run("topic create secret", "");
        run("topic create app-tiered --retention unlimited --local-retention 1s", "");
        run("produce app-tiered", &numbers(TIERED_RECORDS));
        run("topic create app-jobs --retention unlimited", "");
        run("queue create app-jobs --group app-jobs", "");
        run("produce app-jobs", &numbers(10));
        run("queue receive app-jobs --group app-jobs --ack -n 10", "");
        run("access grant app read,write topic:app-*", "");
        run("access grant app read group:app-*", "");
        let app = admin.create(cluster, "app");
        until("the records are read from the archive", async || {
            app.run(cluster, "consume app-tiered --until-end", "").succeeded();
            let downloaded =
                cluster.nodes.iter().map(|node| node.metric("flotilla_archive_downloaded_bytes_total", ""));
            (downloaded.sum::<f64>() > 0.0).then_some(()).ok_or("they are still on the disks")
        })
        .await;
        Self { app }
    }

    /// Uses the resources with the old CLI.
    pub fn verify(&self, cluster: &Cluster) {
        let run = |line, input| self.app.run(cluster, line, input);
        assert_eq!(run("consume app-tiered --until-end", "").succeeded().out, numbers(TIERED_RECORDS));
        assert_eq!(run("topic describe secret -o json", "").refused().0, "PERMISSION_DENIED");
        // A job that lost its acknowledgement would come first.
        run("produce app-jobs", "new\n").succeeded();
        assert_eq!(run("queue receive app-jobs --group app-jobs --ack -n 1", "").succeeded().out, "new\n");
    }
}
