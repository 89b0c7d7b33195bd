//! Every client is at-least-once however it stops: one table of endings, applied to each client on a real node.
//!
//! A consumer polls the ten records of `input` two at a time, without periodic commits. Unless its ending specifies
//! otherwise, it stops while it processes the third record. The topic `refused` rejects the records that are sent to it.

mod rust;

use super::driver::{Driver, Role};
use crate::cluster::Cluster;
use crate::queue::set_policy;
use crate::{binaries, command, workload};
use Effect::{Committed, DeadLettered, Stored};
use Exit::{Failure, Success};
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_client::{Client, Isolation, NewTopic, OffsetQuery, ProducerOptions, Record};
use flotilla_testkit::until;
use flotilla_types::PartitionId;
use std::path::Path;

const INPUT: &str = "input";
const JOBS: &str = "jobs";
const REFUSED: &str = "refused";
const RECORDS: usize = 10;
/// The batch limit of `refused`. Clients send it twice as much, uncompressed.
const REFUSED_LIMIT: u32 = 1024;

/// A client under test.
#[derive(Clone, Debug)]
pub enum Subject {
    /// The library, in this process. A signal is a cancellation, and the exit code is the function's result.
    Rust,
    /// The `flotilla` program.
    Cli,
    /// The Python package.
    Python(Driver),
    /// The TypeScript package.
    TypeScript(Driver),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    Success,
    Failure,
}

/// The state of the cluster after an ending.
#[derive(Clone, Copy, Debug)]
enum Effect {
    /// The group's offset is within these inclusive bounds.
    Committed(u64, u64),
    /// The only job has failed its only attempt.
    DeadLettered,
    /// The ending's own topic has this many records.
    Stored(u64),
}

struct Ending {
    name: &'static str,
    /// The libraries in which this ending cannot occur.
    except: &'static [&'static str],
    library: (Exit, Effect),
    /// The equivalent shell script, if there is one. For the CLI, a record is processed once it is printed.
    cli: Option<(&'static str, Exit, Effect)>,
}

#[rustfmt::skip]
const ENDINGS: &[Ending] = &[
    Ending { name: "exception", except: &[], library: (Failure, Committed(2, 2)),
        cli: Some(("flotilla consume input -g $NAME >/dev/full", Failure, Committed(0, 0))) },
    Ending { name: "caught_exception", except: &[], library: (Success, Committed(2, 2)), cli: None },
    Ending { name: "interrupt", except: &[], library: (Success, Committed(2, 2)),
        cli: Some(("consume_until INT", Failure, Committed(10, 10))) },
    Ending { name: "close_on_sigterm", except: &[], library: (Success, Committed(2, 2)),
        cli: Some(("consume_until TERM", Failure, Committed(10, 10))) },
    Ending { name: "killed", except: &["rust"], library: (Failure, Committed(0, 0)),
        cli: Some(("consume_until KILL", Failure, Committed(0, 0))) },
    Ending { name: "commit_and_close", except: &[], library: (Success, Committed(10, 10)),
        cli: Some(("flotilla consume input -g $NAME -n 10", Success, Committed(10, 10))) },
    Ending { name: "break", except: &[], library: (Success, Committed(2, 2)),
        cli: Some(("flotilla consume input -g $NAME -n 2", Success, Committed(2, 2))) },
    Ending { name: "exit_without_close", except: &[], library: (Success, Committed(0, 2)), cli: None },
    Ending { name: "poll_once", except: &[], library: (Success, Committed(0, 0)), cli: None },
    // The consumer sends a result for each record without reading its outcome, and then closes or commits.
    Ending { name: "failed_result_then_close", except: &[], library: (Failure, Committed(0, 0)), cli: None },
    Ending { name: "failed_result_then_commit", except: &[], library: (Failure, Committed(0, 0)), cli: None },
    Ending { name: "failed_send_in_handler", except: &[], library: (Success, DeadLettered),
        cli: Some(("flotilla queue receive jobs -g $NAME -n 1 --exec \"$SEND_REFUSED\"", Success, DeadLettered)) },
    Ending { name: "refused_without_close", except: &[], library: (Failure, Stored(0)),
        cli: Some(("eval \"$SEND_REFUSED\"", Failure, Stored(0))) },
    Ending { name: "sent_without_close", except: &[], library: (Success, Stored(200)),
        cli: Some(("seq 200 | flotilla produce $NAME", Success, Stored(200))) },
    Ending { name: "process_pool", except: &["rust", "typescript"], library: (Success, Stored(200)), cli: None },
];

const SHELL_PRELUDE: &str = r#"
SEND_REFUSED="printf %2048s x | flotilla produce refused --compression none"
consume_until() {
    : >$NAME
    flotilla consume input -g $NAME --commit-interval 1h >$NAME &
    while [ $(wc -l <$NAME) -lt 10 ] && kill -0 $!; do sleep 0.05; done
    kill -$1 $!
    wait $!
}
"#;

/// Applies every ending to these clients, which share a node. Panics if an exit code or an effect is wrong.
pub async fn run(subjects: &[Subject]) {
    let mut cluster = Cluster::start(1, "").await;
    let client = workload::client(&cluster).await;
    create_topics(&client).await;
    for subject in subjects {
        for ending in ENDINGS {
            let expected = match subject {
                Subject::Cli => ending.cli.map(|(_, exit, effect)| (exit, effect)),
                _ => Some(ending.library).filter(|_| !ending.except.contains(&subject.name())),
            };
            let Some((exit, effect)) = expected else { continue };
            // Also the name of the ending's group or topic.
            let name = format!("{}-{}", subject.name(), ending.name);
            prepare(&client, &name, effect).await;
            let (actual, output) = subject.end(&cluster, ending, &name).await;
            assert_eq!(actual, exit, "{name}: {output}");
            verify(&client, &name, effect).await;
        }
    }
    cluster.assert_healthy();
}

impl Subject {
    fn name(&self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::Cli => "cli",
            Self::Python(_) => "python",
            Self::TypeScript(_) => "typescript",
        }
    }

    /// Runs an ending, and returns its exit status and its diagnostics.
    async fn end(&self, cluster: &Cluster, ending: &Ending, name: &str) -> (Exit, String) {
        let mut program = match self {
            Self::Rust => {
                let result = rust::run(&workload::client(cluster).await, ending.name, name).await;
                return (if result.is_ok() { Success } else { Failure }, format!("{result:?}"));
            }
            Self::Cli => {
                let (script, ..) = ending.cli.expect("the ending applies to the CLI");
                let programs = binaries::plain().cli.parent().expect("a program is in a directory");
                let programs = std::path::absolute(programs).expect("the working directory exists");
                let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
                let mut shell = binaries::command(Path::new("sh"));
                shell.arg("-c").arg(format!("{SHELL_PRELUDE}{script}")).current_dir(cluster.path());
                shell
                    .env("PATH", path)
                    .env("NAME", name)
                    .env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(","));
                shell
            }
            Self::Python(driver) | Self::TypeScript(driver) => {
                let role = Role::Ending { ending: ending.name, name: name.to_owned() };
                driver.command(&cluster.endpoints(), INPUT, &role)
            }
        };
        let ended = command::ended(&mut program, &[name], "");
        // A failure for another reason, such as a mistake in the driver, must not count.
        let is_refusal = ended.errors.contains(&format!("limit {REFUSED_LIMIT}"));
        let sends_refused = ending.name.starts_with("failed_") || ending.name.starts_with("refused_");
        assert!(is_refusal || !sends_refused, "{ended:?}");
        (if ended.code == Some(0) { Success } else { Failure }, format!("{ended:?}"))
    }
}

async fn create_topic(client: &Client, topic: &NewTopic) {
    client.admin().create_topic(topic, false).await.expect("the topic is new");
}

async fn create_topics(client: &Client) {
    let mut refused = NewTopic::new(REFUSED, 1, 1);
    refused.config.max_batch_bytes = Some(REFUSED_LIMIT);
    create_topic(client, &refused).await;
    let producer = client.producer(ProducerOptions::default());
    for (topic, count) in [(INPUT, RECORDS), (JOBS, 1)] {
        create_topic(client, &NewTopic::new(topic, 1, 1)).await;
        let batch = producer.send_batch(topic, PartitionId(0), vec![Record::new("v"); count], None).await;
        drop(batch.expect("the batch is valid"));
    }
    producer.try_flush().await.expect("the records are stored");
}

async fn prepare(client: &Client, name: &str, effect: Effect) {
    match effect {
        Committed(..) => {}
        DeadLettered => {
            set_policy(
                client,
                name,
                JOBS,
                &QueuePolicy { max_deliveries: Some(1), ..QueuePolicy::default() },
            )
            .await;
        }
        Stored(_) => create_topic(client, &NewTopic::new(name, 1, 1)).await,
    }
}

async fn verify(client: &Client, name: &str, effect: Effect) {
    let admin = client.admin();
    let end = async |topic: &str| {
        let listed =
            admin.partition_offset(topic, PartitionId(0), OffsetQuery::Latest, Isolation::ReadCommitted);
        listed.await.map(|listed| listed.offset.get())
    };
    match effect {
        Committed(least, most) => {
            let offsets = admin.group_offsets(name, &[]).await.expect("the coordinator responds");
            let committed = offsets.first().map_or(0, |offset| offset.committed_offset.get());
            assert!((least..=most).contains(&committed), "{name} committed {committed}, expected {effect:?}");
        }
        DeadLettered => {
            until(&format!("the dead letter of {name}"), async || {
                match end(&format!("{JOBS}.{name}.dlq")).await {
                    Ok(1) => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
        }
        Stored(count) => assert_eq!(end(name).await, Ok(count), "{name}"),
    }
}
