//! A worker that reads, transforms and writes in transactions, as a program would: the client's `process` loop in a
//! process of its own, to be killed at any moment and started again under the same transactional id.

use crate::child;
use crate::dice::Dice;
use crate::exactly_once::Written;
use flotilla_client::transactions::{ProcessError, Transaction};
use flotilla_client::{Client, ConsumedRecord, Delivery, Options, Record, TransactionOptions, types};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::future::Future;
use std::io::Write;
use std::process::Child;
use std::thread::JoinHandle;
use std::time::Duration;

/// How a worker behaves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    /// Where the cluster is.
    pub endpoints: Vec<String>,
    /// Its transactional id, the same after each restart.
    pub id: String,
    /// Its group.
    pub group: String,
    /// What it reads.
    pub input: String,
    /// What it writes.
    pub output: String,
    /// Partitions of the output.
    pub partitions: u32,
    /// The how-manieth process of its test: no two number their work alike.
    pub incarnation: u32,
    /// Of so many pieces of work one is written and then given up; 0 = none.
    pub give_up: u64,
    /// How long a transaction takes records.
    pub commit_every: Duration,
    /// Most records of one transaction.
    pub records: usize,
}

/// A record that no topic takes: sending it spoils its transaction, which is how a worker gives one up.
const TOO_LARGE: usize = (64 << 20) + 1;

/// Runs a worker until `stop` is ready. Pieces of work that it gives up are named on stdout, before they are.
pub async fn run(task: &Task, stop: impl Future<Output = ()>) -> Result<(), ProcessError> {
    let client = loop {
        // The nodes are killed as well, so none may answer yet.
        match Client::connect(task.endpoints.clone(), Options::default()).await {
            Ok(client) => break client,
            Err(error) => eprintln!("no node answers yet: {error}"),
        }
    };
    let mut processor = loop {
        let group = client.group(&task.group).topics([task.input.as_str()]);
        let options = TransactionOptions {
            transaction_timeout: Duration::from_secs(20),
            ..TransactionOptions::default()
        };
        let builder = client.process(&task.id, group).options(options);
        match builder.commit_every(task.commit_every).max_records(task.records).start().await {
            Ok(processor) => break processor,
            Err(ProcessError::Transaction(error)) if error.is_retriable() => eprintln!("again: {error}"),
            Err(error) => return Err(error),
        }
    };
    let mut dice = Dice::new(u64::from(task.incarnation));
    let mut number = 0u64;
    let ended =
        processor.run_until(stop, async |records: &[ConsumedRecord], transaction: &Transaction<'_>| {
            number += 1;
            let work = (u64::from(task.incarnation) << 32) | number;
            let seals = write(task, work, records, transaction).await?;
            if task.give_up > 0 && dice.below(task.give_up) == 0 {
                println!("{work}");
                for seal in seals {
                    seal.await?; // so that there is something to abort
                }
                drop(transaction.send(&task.output, Record::new(vec![0; TOO_LARGE])).await?);
            }
            Ok(())
        });
    ended.await?;
    processor.close().await.map_err(ProcessError::Group)
}

async fn write(
    task: &Task,
    work: u64,
    records: &[ConsumedRecord],
    transaction: &Transaction<'_>,
) -> Result<Vec<Delivery>, ProcessError> {
    let send = async |partition, written: Written| {
        let record = Record::new(written.to_string());
        transaction.send_to(&task.output, types::PartitionId(partition), record).await
    };
    for record in records {
        let value = crate::workload::decode(record.value.as_deref().unwrap_or_default());
        drop(send((value % u64::from(task.partitions)) as u32, Written::Result { work, value }).await?);
    }
    let mut seals = Vec::new();
    for partition in 0..task.partitions {
        seals.push(send(partition, Written::Seal { work, results: records.len() as u64 }).await?);
    }
    Ok(seals)
}

/// A worker's process. Dropped, it is killed.
#[derive(Debug)]
pub struct Worker {
    child: Child,
    reader: Option<JoinHandle<BTreeSet<u64>>>,
}

impl Worker {
    /// Starts `program` (`flotilla-test-worker`).
    pub fn start(program: &str, task: &Task, errors: std::fs::File) -> Self {
        let argument = serde_json::to_string(task).expect("a task is JSON");
        let (child, lines) = child::program(program, &argument, errors.into());
        let read = move || lines.filter_map(|line| line.parse().ok()).collect();
        Self { child, reader: Some(std::thread::spawn(read)) }
    }

    /// Whether it goes on.
    pub fn runs(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// SIGKILL. Gone when this returns; gives the pieces of work that it gave up.
    pub fn kill(&mut self) -> BTreeSet<u64> {
        self.child.kill().ok();
        self.child.wait().ok();
        let ended = self.reader.take().map(JoinHandle::join);
        ended.map(|given_up| given_up.expect("readers do not panic")).unwrap_or_default()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A worker's whole program.
pub async fn main(argument: &str) -> std::io::Result<()> {
    let task: Task = serde_json::from_str(argument)?;
    let ended = run(&task, std::future::pending()).await;
    std::io::stdout().flush()?;
    ended.map_err(std::io::Error::other)
}
