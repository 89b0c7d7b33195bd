//! Runs every command of the CLI's `commands/table.toml` on one node: closed and full outputs, signals, wrong ports,
//! unknown names, endless input and hostile text.

mod formats;
mod prompts;
mod shell;
mod shutdown;

use flotilla_testkit::until;
use flotilla_tests::node::CLIENT_PORT;
use futures::{FutureExt, StreamExt};
use rustix::process::Signal;
use serde::Deserialize;
use shell::{Fixture, Run, closed_pipe, expect};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::panic::AssertUnwindSafe;

const TABLE: &str = include_str!("../../crates/cli/src/commands/table.toml");
const SIGNALS: [Signal; 3] = [Signal::INT, Signal::TERM, Signal::HUP];
/// Rows that are checked concurrently.
const CONCURRENCY: usize = 6;

/// The table describes these fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Row {
    args: String,
    code: i32,
    setup: String,
    local: bool,
    silent: bool,
    formats: String,
    hostile: bool,
    input: Vec<String>,
    unknown: Vec<String>,
    endless: Vec<String>,
    stopped: String,
    cases: Vec<(String, i32, String)>,
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_behaves_as_its_table_row_specifies() {
    let table: BTreeMap<String, Row> = toml::from_str(TABLE).unwrap();
    let fixture = &Fixture::start().await;
    let checks = table.iter().map(|(path, row)| async move {
        let result = AssertUnwindSafe(Check { fixture, path, row }.all()).catch_unwind().await;
        result.is_err().then_some(path)
    });
    let results: Vec<_> = futures::stream::iter(checks).buffer_unordered(CONCURRENCY).collect().await;
    let failed: Vec<_> = results.into_iter().flatten().collect();
    assert!(failed.is_empty(), "{failed:?}");
}

struct Check<'a> {
    fixture: &'a Fixture,
    path: &'a str,
    row: &'a Row,
}

impl<'a> Check<'a> {
    async fn all(self) {
        self.formats().await;
        self.failing_outputs().await;
        self.arguments().await;
        if self.row.local {
            self.with("-X call_timeout=1s").await.expect(0, "-X call_timeout has no effect").await;
        } else {
            self.wrong_ports().await;
            self.signals_while_connecting().await;
        }
        for args in &self.row.endless {
            let stops = SIGNALS.map(Some).into_iter().chain([None]);
            futures::future::join_all(stops.map(|signal| self.stop(args, signal))).await;
        }
    }

    async fn prepare(&self, args: &str) -> Run<'a> {
        let run = self.fixture.flotilla(&format!("{} {args}", self.path));
        run.script(&self.row.setup).await;
        run
    }

    /// The row's own arguments, followed by `more`.
    async fn with(&self, more: &str) -> Run<'a> {
        self.prepare(&format!("{} {more}", self.row.args)).await
    }

    async fn formats(&self) {
        let names: &[&str] = match self.row.formats.as_str() {
            "none" => &[],
            "records" => &["json", "jsonl", "csv"],
            _ => &["table", "wide", "json", "jsonl", "yaml", "csv"],
        };
        for name in names {
            let ended = self.with(&format!("--output {name}")).await.expect(self.row.code, "").await;
            formats::check(name, &ended, self.row.formats == "records");
            assert!(!self.row.hostile || *name != "json" || ended.out.contains("=1+1"), "{ended:?}");
        }
        // Whatever the command does with this argument, its messages must be safe.
        let ended = self.with("$TEXT").await.finish().await;
        assert!(!ended.errors.contains(formats::is_unsafe), "{ended:?}");
    }

    /// A closed pipe does not change the exit code. A full disk is an error.
    async fn failing_outputs(&self) {
        let mut run = self.with("").await;
        run.command.stdout(closed_pipe()).stderr(closed_pipe());
        run.expect(self.row.code, "").await;
        let (code, text) = if self.row.silent { (self.row.code, "") } else { (1, "No space left") };
        self.with(">/dev/full").await.expect(code, text).await;
    }

    async fn arguments(&self) {
        for args in &self.row.unknown {
            self.prepare(args).await.expect(3, "missing").await;
        }
        for args in &self.row.input {
            let ended = self.prepare(args).await.finish().await;
            assert!(matches!(ended.code, Some(1 | 2)) && ended.errors.contains("error: "), "{ended:?}");
        }
        for (args, code, text) in &self.row.cases {
            self.prepare(args).await.expect(*code, text).await;
        }
    }

    async fn wrong_ports(&self) {
        let node = &self.fixture.cluster.nodes[0];
        for endpoint in [node.http(), node.peer()] {
            for args in self.row.endless.iter().chain([&self.row.args]) {
                let mut run = self.prepare(&format!("{args} --endpoints {endpoint}")).await;
                let ended = run.expect(2, &format!("its client port is {CLIENT_PORT}")).await;
                assert!(!ended.errors.contains("retrying"), "{ended:?}");
            }
        }
    }

    /// The server accepts the connection and never responds.
    async fn signals_while_connecting(&self) {
        for signal in SIGNALS {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback socket");
            listener.set_nonblocking(true).expect("a loopback socket");
            let mut run = self
                .with(&format!("--endpoints {}", listener.local_addr().expect("a loopback socket")))
                .await;
            let process = run.start();
            let _connection = until(self.path, async || listener.accept()).await;
            process.signal(signal);
            expect(&process.finish().await, 130, "");
        }
    }

    /// Stops a running command with a signal, or else by closing its stdout.
    async fn stop(&self, args: &str, signal: Option<Signal>) {
        let mut run = self.prepare(args).await;
        let (process, pipe) = run.start_piped();
        if self.path.starts_with("bench") {
            process.wait_for_stderr("actual").await;
        } else {
            shell::wait_for_output(&pipe).await;
        }
        match signal {
            Some(signal) => process.signal(signal),
            None => drop(pipe),
        }
        expect(&process.finish().await, if signal.is_some() { 130 } else { 0 }, "");
        run.script(&self.row.stopped).await;
    }
}
