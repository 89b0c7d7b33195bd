//! Transactional Kafka clients. They use the wire protocol, because the order of connections is part of the guarantees.
//!
//! Any request can lose its response, or arrive up to 5 s late on a connection that the client has replaced. Producers also
//! abort, crash, and continue after their transaction has timed out.
//!
//! | Clients | Requirement |
//! | --- | --- |
//! | Three producers. Two share a transactional id, in every second seed also with a gRPC producer | Each transaction is atomic and has the reported outcome. No record is stored twice, and no transaction stays open |
//! | Two processors in a classic group, or in every third seed with one transactional id | The output equals the input, in order. The group's offsets reach the end, and none stays pending |
//! | A `read_committed` consumer per partition | It reads exactly the committed records |
//! | All | Every error is retriable, or reports fencing or a rebalance |

mod api;
pub mod client;
mod connection;
pub mod consumer;
mod member;
pub mod processor;
pub mod producer;
pub mod reader;
pub mod transactor;

use crate::clock::SimClock;
use flotilla_broker::Broker;
use flotilla_kafka::{Metrics, Options, Service};
use flotilla_types::Tracer;
use std::sync::Arc;
use std::time::Duration;

/// The Kafka listener of one life of a node.
#[derive(Clone)]
pub struct Listener(Arc<Service>);

impl Listener {
    /// Creates the listener and registers its address. Clients connect by node id.
    pub fn start(broker: &Arc<Broker>, clock: Arc<SimClock>) -> Self {
        broker.advertise_kafka(Some(format!("node-{}:9092", broker.node())));
        let options = Options {
            auto_create_topics: false,
            follower_reads: true,
            idle_timeout: Duration::from_secs(600),
            buffer_bytes: 512 << 20,
            data_dir: String::new(),
        };
        Self(Arc::new(Service::new(broker.clone(), options, clock, Tracer::off(), Metrics::default())))
    }
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Listener")
    }
}
