//! The features that every package has: one table of programs, their output and their effect on the cluster.
//!
//! A program has a topic with the values 0 to 19 in one partition, a group of the same name, and an empty topic with the
//! suffix `-out`.

use super::driver::Driver;
use crate::cluster::Cluster;
use crate::proxy::Proxy;
use crate::wire::Wire;
use crate::{binaries, command};
use Effect::{Available, Committed, Copied, DeadLetter, NoDeadLetters, Policy};
use flotilla_client::{Client, Options};
use flotilla_proto::v1;
use flotilla_testkit::until;
use serde_json::Value;
use std::time::Duration;

const RECORDS: u64 = 20;

/// The state of the cluster after a program.
#[derive(Clone, Copy, Debug)]
enum Effect {
    /// The group has no unsettled records but these.
    Available(u64),
    /// The only dead letter has this offset, and its reason contains this text.
    DeadLetter(u64, &'static str),
    NoDeadLetters,
    /// The group has a lease of 45 seconds, 7 deliveries and key order.
    Policy,
    Committed(u64),
    /// The committed records of the output topic are the input.
    Copied,
}

/// The name of a program, its output, and its effects.
const BEHAVIORS: &[(&str, &str, &[Effect])] = &[
    ("handler-timeout", r#"{"completed":19}"#, &[Available(0), DeadLetter(0, "timed out")]),
    ("circuit-breaker", r#"{"completed":20}"#, &[Available(0), NoDeadLetters]),
    ("policy", r#"{"lease_ms":45000,"max_deliveries":7,"order":"key"}"#, &[Policy]),
    ("depth", r#"{"available":15,"acquired":3}"#, &[]),
    ("lag", r#"{"lag":12}"#, &[Committed(8)]),
    (
        "dead-letters",
        r#"{"listed":20,"reason":"bad","replayed":5,"purged":15}"#,
        &[Available(0), NoDeadLetters],
    ),
    ("batch", r#"{"received":20}"#, &[Available(9), DeadLetter(1, "bad")]),
    ("transaction", r#"{"copied":20}"#, &[Copied, Committed(RECORDS)]),
    ("transaction-jobs", r#"{"copied":20}"#, &[Copied, Available(0)]),
    ("forward", r#"{"consumed":20,"worked":20}"#, &[Copied, Committed(RECORDS)]),
    ("fixture", r#"{"read":1}"#, &[]),
];

/// Runs every program of a package. Panics if an output or an effect is wrong.
pub async fn run(driver: &Driver) {
    for is_behind_proxy in [false, true] {
        let mut cluster = if is_behind_proxy { Cluster::unreachable(3) } else { Cluster::new(1, "") };
        cluster.start_all().await;
        let (proxy, node) = (Proxy::start(cluster.endpoints()).await, cluster.nodes[0].client());
        let client =
            Client::connect_with_forwarding([&node], Options::default()).await.expect("a node responds");
        let mut wire = Wire::to(&node);
        for (name, output, effects) in
            BEHAVIORS.iter().filter(|(name, ..)| (*name == "forward") == is_behind_proxy)
        {
            create_topics(&mut wire, name, cluster.nodes.len() as i32).await;
            let arguments = [*name, if is_behind_proxy { &proxy.address } else { &node }, *name];
            let server =
                std::path::absolute(&binaries::plain().server).expect("the working directory exists");
            let mut program = driver.with_arguments(&arguments);
            let ended = command::ended(program.env("FLOTILLA_SERVER", server), &arguments, "");
            assert_eq!(
                ended.json(),
                serde_json::from_str::<Value>(output).expect("the table has JSON"),
                "{name}"
            );
            for effect in *effects {
                until(&format!("{effect:?} after {name}"), async || {
                    verify(&client, &node, name, *effect).await
                })
                .await;
            }
        }
        cluster.assert_healthy();
    }
}

fn values() -> impl Iterator<Item = Option<bytes::Bytes>> {
    (0..RECORDS).map(|number| Some(number.to_string().into()))
}

async fn create_topics(wire: &mut Wire, name: &str, replicas: i32) {
    for topic in [name, &format!("{name}-out")] {
        wire.create_topic(topic, 1, replicas, v1::TopicConfig::default()).await;
    }
    let records = values().map(|value| v1::NewRecord { value, ..v1::NewRecord::default() }).collect();
    wire.messaging
        .send(v1::SendRequest { topic: name.to_owned(), records, ..Default::default() })
        .await
        .expect("the records are stored");
}

async fn verify(
    client: &Client,
    node: &str,
    name: &str,
    effect: Effect,
) -> Result<(), Box<dyn std::error::Error>> {
    let admin = client.admin();
    let check = |holds: bool, actual: &dyn std::fmt::Debug| {
        if holds { Ok(()) } else { Err(format!("{actual:?}").into()) }
    };
    match effect {
        Available(count) => {
            let depth = admin.queue_stats(name, Some(name)).await?.pop().ok_or("no partition")?.depth?;
            check((depth.available, depth.total()) == (count, count), &depth)
        }
        DeadLetter(offset, reason) => {
            let letters = admin.dead_letters(name, name, "", 100).await?.dead_letters;
            check(
                matches!(&letters[..], [only] if only.offset.get() == offset && only.reason.contains(reason)),
                &letters,
            )
        }
        NoDeadLetters => {
            let letters = admin.dead_letters(name, name, "", 100).await?.dead_letters;
            check(letters.is_empty(), &letters)
        }
        Policy => {
            let policy = admin.queue_group(name).await?.policy;
            let actual = (policy.lease_duration, policy.max_deliveries, policy.order_by_key);
            check(actual == (Some(Duration::from_secs(45)), Some(7), Some(true)), &actual)
        }
        Committed(offset) => {
            let offsets = admin.group_offsets(name, &[]).await?;
            check(offsets.iter().map(|of| of.committed_offset.get()).eq([offset]), &offsets)
        }
        Copied => {
            let request = v1::ReadRequest { topic: format!("{name}-out"), ..v1::ReadRequest::default() };
            let records = Wire::to(node).messaging.read(request).await?.into_inner().records;
            check(records.iter().map(|record| record.value.clone()).eq(values()), &records)
        }
    }
}
