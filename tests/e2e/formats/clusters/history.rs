//! What the clients of a fixture sent and what was acknowledged to them, and the checks of a cluster against that.

use crate::formats::output;
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Deserialize)]
pub struct History {
    /// The records of each topic, in the order in which they were sent.
    topics: BTreeMap<String, Vec<Record>>,
    /// Each queue has a topic and a group of its name.
    queues: BTreeMap<String, Vec<Job>>,
    /// Those of the group `billing` in `orders`, by partition.
    committed_offsets: BTreeMap<u64, u64>,
    open_transactions: Vec<String>,
    acls: Vec<AclCheck>,
    /// Appended to the names of topics that were restored beside their originals.
    #[serde(skip)]
    suffix: &'static str,
    /// Whether the release stored why a job was settled.
    #[serde(skip)]
    pub has_results: bool,
}

#[derive(Debug, Deserialize)]
struct Record {
    key: String,
    value: String,
    outcome: Outcome,
    /// The partition and offset in the acknowledgement.
    position: Option<(u64, u64)>,
    transaction: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Acknowledged,
    Unknown,
    /// Its transaction was aborted, or is never committed.
    Aborted,
}

#[derive(Debug, Deserialize)]
struct Job {
    value: String,
    state: State,
    /// The failed attempts that workers have reported.
    failures: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum State {
    Waiting,
    Delayed,
    Retrying,
    /// Has the key of the retrying job.
    Blocked,
    Leased,
    /// Waiting, or leased to a worker that was killed before it saw the job.
    Unsettled,
    Finished,
    Rejected,
    /// Has failed its last attempt.
    Exhausted,
    /// The crash interrupted its send or its acknowledgement.
    Unknown,
}

#[derive(Deserialize)]
struct AclCheck {
    /// The arguments of `access check`.
    request: String,
    allowed: bool,
}

impl History {
    pub fn topics(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    pub fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Expects the topics under their names with `suffix`. A restore aborts the open transactions.
    pub fn restored(&mut self, suffix: &'static str) {
        self.suffix = suffix;
        self.open_transactions.clear();
    }

    /// Checks the state before any lease, backoff, delay or transaction has ended.
    pub async fn assert_unchanged(&self, cluster: &Cluster) {
        for id in &self.open_transactions {
            assert_eq!(transaction_state(cluster, id), "ONGOING", "{id}");
        }
        // An open transaction hides the later records of its partitions, and remote chunks need all nodes to adopt the archive.
        for topic in self.topics.keys().filter(|topic| !["transfers", "tiered"].contains(&topic.as_str())) {
            self.assert_records(cluster, topic);
        }
        self.assert_committed_offsets(cluster);
        for queue in self.queues.keys() {
            until("the states of the jobs", async || self.check_job_states(cluster, queue)).await;
        }
    }

    pub fn run_one_job_per_queue(&mut self, cluster: &Cluster) {
        for queue in self.queues.keys().cloned().collect::<Vec<_>>() {
            let state = self.run_jobs(cluster, &queue, 1)[0];
            assert!(
                ![State::Delayed, State::Retrying, State::Blocked].contains(&state),
                "{queue}: {state:?}"
            );
        }
    }

    pub fn assert_acls(&self, cluster: &Cluster, token_file: &Path) {
        for AclCheck { request, allowed } in &self.acls {
            let checked = flotilla(
                cluster,
                &format!("access check {request} --token-file {}", token_file.display()),
                "",
            );
            assert_eq!(checked.code, Some(if *allowed { 0 } else { 4 }), "{checked:?}");
        }
    }

    /// Checks the state after all leases, backoffs, delays and transactions have ended, and runs the remaining jobs.
    pub async fn assert_completed(&mut self, cluster: &Cluster) {
        for id in &self.open_transactions {
            until("the transaction's timeout", async || transaction_state(cluster, id) == "COMPLETE_ABORT")
                .await;
        }
        for topic in self.topics.keys() {
            self.assert_records(cluster, topic);
        }
        self.assert_committed_offsets(cluster);
        for queue in self.queues.keys().cloned().collect::<Vec<_>>() {
            // Dead letters are in a topic of their own, which is not restored with their source.
            if self.suffix.is_empty() {
                until("the dead letters", async || self.check_dead_letters(cluster, &queue)).await;
            }
            let states = self.run_jobs(cluster, &queue, self.depth(cluster, &queue));
            let place = |state| states.iter().position(|other| *other == state);
            assert!(place(State::Retrying) <= place(State::Blocked), "{queue}: {states:?}");
            let is_settled = |job: &&Job| {
                matches!(job.state, State::Finished | State::Rejected | State::Exhausted | State::Unknown)
            };
            let lost: Vec<&Job> = self.queues[&queue].iter().filter(|job| !is_settled(job)).collect();
            assert!(lost.is_empty(), "{queue} did not deliver {lost:?}");
            assert_eq!(self.depth(cluster, &queue), 0, "{queue}");
        }
    }

    fn assert_records(&self, cluster: &Cluster, topic: &str) {
        let sent = &self.topics[topic];
        let mut positions = vec![None; sent.len()];
        let mut previous = BTreeMap::new();
        for line in
            output(cluster, &format!("consume {topic}{} --until-end -f %p,%o,%k,%v\\n", self.suffix)).lines()
        {
            let [partition, offset, key, value] = line.split(',').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            let index = sent.iter().position(|record| record.key == key && record.value == value);
            let index = index.unwrap_or_else(|| panic!("{topic}: {line} was never sent"));
            let position: (u64, u64) =
                (partition.parse().expect("a number"), offset.parse().expect("a number"));
            assert_eq!(positions[index].replace(position), None, "{topic}: {line} is stored twice");
            assert!(previous.insert(position.0, index) < Some(index), "{topic}: {line} is out of order");
        }
        let mut committed = BTreeMap::new();
        for (record, position) in sent.iter().zip(positions) {
            if record.outcome != Outcome::Unknown {
                assert_eq!(position, record.position, "{topic}: {record:?}");
            }
            if let Some(transaction) = &record.transaction {
                let is_committed = *committed.entry(transaction).or_insert(position.is_some());
                assert_eq!(
                    position.is_some(),
                    is_committed,
                    "{topic}: the transaction of {record:?} is not atomic"
                );
            }
        }
    }

    fn assert_committed_offsets(&self, cluster: &Cluster) {
        let topic = format!("orders{}", self.suffix);
        let offsets = rows(cluster, "group lag billing --by partition")
            .iter()
            .filter(|row| row["topic"] == topic)
            .filter_map(|row| Some((row["partition"].as_u64()?, row["committed_offset"].as_u64()?)))
            // A member may commit the start of a partition from which it has read nothing.
            .filter(|(_, offset)| *offset > 0)
            .collect();
        assert_eq!(self.committed_offsets, offsets);
    }

    fn check_job_states(&self, cluster: &Cluster, queue: &str) -> Result<(), String> {
        let listed = rows(cluster, &format!("queue jobs {queue}{} -g {queue}", self.suffix));
        for (job, record) in self.queues[queue].iter().zip(&self.topics[queue]) {
            let states: &[&str] = match job.state {
                State::Waiting | State::Blocked => &["WAITING"],
                State::Delayed => &["DELAYED"],
                State::Retrying => &["RETRYING"],
                // Releases before 0.3.0 did not store leases.
                State::Leased | State::Unsettled => &["RUNNING", "WAITING"],
                State::Finished => &["FINISHED", "SETTLED"],
                State::Rejected | State::Exhausted if !self.has_results => &["DEAD", "SETTLED"],
                State::Rejected | State::Exhausted if self.suffix.is_empty() => &["DEAD"],
                State::Rejected | State::Exhausted | State::Unknown => continue,
            };
            let row =
                listed.iter().find(|row| json!([row["partition"], row["offset"]]) == json!(record.position));
            if !row.is_some_and(|row| states.iter().any(|state| row["state"] == *state)) {
                return Err(format!("{queue}: {job:?} is listed as {row:?}"));
            }
        }
        Ok(())
    }

    fn check_dead_letters(&self, cluster: &Cluster, queue: &str) -> Result<(), String> {
        let describe = |job: &Job| match job.state {
            State::Rejected => Some(json!([job.value, "REJECTED", "malformed"])),
            State::Exhausted => Some(json!([job.value, "MAX_DELIVERIES", job.failures])),
            _ => None,
        };
        let expected: Vec<Value> = self.queues[queue].iter().filter_map(describe).collect();
        let stored: Vec<Value> = rows(cluster, &format!("dead-letter list {queue} -g {queue}"))
            .iter()
            .map(|row| {
                let detail = if row["cause"] == "REJECTED" { "reason" } else { "delivery_count" };
                json!([row["record"]["value"], row["cause"], row[detail]])
            })
            .collect();
        let is_equal =
            stored.len() == expected.len() && expected.iter().all(|letter| stored.contains(letter));
        is_equal.then_some(()).ok_or_else(|| format!("{queue} has {stored:?} instead of {expected:?}"))
    }

    fn depth(&self, cluster: &Cluster, queue: &str) -> u64 {
        let stats = rows(cluster, &format!("queue stats {queue}{} -g {queue}", self.suffix));
        stats[0]["total"].as_u64().unwrap_or_else(|| panic!("{stats:?}"))
    }

    /// Acknowledges `count` jobs, and returns their previous states in the order of delivery.
    fn run_jobs(&mut self, cluster: &Cluster, queue: &str, count: u64) -> Vec<State> {
        let receive = format!(
            "queue receive {queue}{} -g {queue} --ack -n {count} --idle-timeout 2m -o jsonl",
            self.suffix
        );
        let jobs = self.queues.get_mut(queue).expect("one of the queues");
        let finish = |line: &str| {
            let delivery: Value = serde_json::from_str(line).expect("JSON");
            let job = jobs.iter_mut().find(|job| delivery["value"] == job.value).expect("it was sent");
            let attempt = delivery["delivery_count"].as_u64().expect("a number");
            let is_expected = match job.state {
                State::Waiting | State::Delayed | State::Retrying | State::Blocked => {
                    attempt == job.failures + 1
                }
                // An expired lease uses an attempt.
                State::Leased | State::Unsettled | State::Unknown => attempt <= job.failures + 2,
                State::Finished | State::Rejected | State::Exhausted => false,
            };
            assert!(is_expected, "{queue} delivered {job:?} as {delivery}");
            std::mem::replace(&mut job.state, State::Finished)
        };
        output(cluster, &receive).lines().map(finish).collect()
    }
}

fn rows(cluster: &Cluster, command: &str) -> Vec<Value> {
    serde_json::from_value(flotilla(cluster, &format!("{command} -o json"), "").json()).expect("a list")
}

fn transaction_state(cluster: &Cluster, id: &str) -> Value {
    flotilla(cluster, &format!("txn describe {id} -o json"), "").json()["state"].take()
}
