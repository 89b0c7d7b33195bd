//! Shared code of the benchmarks that run on real nodes.

use flotilla_client::{Client, Options};
use std::process::Command;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const PORT: &str = "18901";

/// A cluster in a temporary directory. Dropping it stops the nodes.
pub struct Nodes(tempfile::TempDir);

impl Nodes {
    /// Starts three nodes and connects to them.
    pub async fn start() -> Result<(Self, Client)> {
        let nodes = Self(tempfile::tempdir()?);
        nodes.run(&["up", "3"])?;
        let client = Client::connect([format!("127.0.0.1:{PORT}")], Options::default()).await?;
        Ok((nodes, client))
    }

    fn run(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/cluster"));
        command.args(arguments).env("FLOTILLA_STATE", self.0.path().join("nodes")).env("FLOTILLA_PORT", PORT);
        let status = command.stdout(std::io::stderr()).status()?;
        if status.success() { Ok(()) } else { Err(format!("scripts/cluster failed: {status}").into()) }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["down", "--wipe"]) {
            eprintln!("{error}");
        }
    }
}

/// The minimum, median and maximum.
pub fn spread<const ROUNDS: usize>(mut values: [f64; ROUNDS]) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [values[0], values[ROUNDS / 2], values[ROUNDS - 1]]
}
