//! The Rust client for Flotilla: producers, consumers, consumer groups, queues, transactions and
//! administration.
//!
//! A [`Client`] manages connections and tracks partition leaders. Use it to create:
//!
//! - a [`Producer`], which batches, pipelines and retries without reordering or duplicating records;
//! - a [`Consumer`], which prefetches from assigned partitions and never skips records silently;
//! - members of consumer [`groups`], [`queue`] workers and producers for [`transactions`];
//! - an [`Admin`] client.
//!
//! Every [`Error`] is classified as retriable, fatal or of unknown outcome.
//!
//! Start with [`Client::connect`], then see [`producer`] and [`consumer`]. The `examples/` directory has a
//! small program for each. [`traces`] describes distributed tracing of records. Contributors should read the
//! private `pipeline` module first, which implements ordering and idempotence.
//!
//! This crate does not depend on how nodes store or replicate data.
//!
//! # Invariants
//!
//! - A batch with an unknown outcome is retried only with the same producer ID, epoch and sequence
//!   (`tests/produce.rs`).
//! - Batches of one partition are never in flight to two leaders at once (`tests/produce.rs`).
//! - Between seeks, each record is returned to the application at most once, and none is skipped
//!   (`batch_reader::tests`, `tests/consume.rs`).
//! - With tracing disabled, no trace context is sent and record headers are unchanged (`tests/traces.rs`).
//! - A cached leader is replaced only by one with a higher leader epoch (`routes::tests`).
//!
//! ```no_run
//! use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
//!
//! # async fn example() -> flotilla_client::Result<()> {
//! let client = Client::connect(["127.0.0.1:7401"], Options::default()).await?;
//!
//! let producer = client.producer(ProducerOptions::default());
//! let delivery = producer.send("orders", Record::new("paid").key("order-7")).await?;
//! let stored = delivery.await?;
//! println!("stored in partition {} at offset {}", stored.partition, stored.offset);
//!
//! let mut consumer = client.consumer(ConsumerOptions::default());
//! consumer.assign("orders", stored.partition, Position::Offset(stored.offset))?;
//! let record = consumer.next().await?;
//! assert_eq!(record.value.as_deref(), Some(&b"paid"[..]));
//! # Ok(()) }
//! ```

#![warn(missing_docs)]

mod addresses;
pub mod admin;
mod batch_reader;
mod batcher;
mod call;
pub mod client;
mod cluster_id;
pub mod config;
mod connection;
pub mod consumer;
pub mod error;
mod fetch_call;
mod fetch_slots;
mod fetcher;
pub mod groups;
mod identity;
mod metadata;
pub mod offsets;
mod outcomes;
pub mod partitioner;
mod pipeline;
mod produce_stream;
pub mod producer;
pub mod queue;
mod read_replica;
pub mod record;
mod resolver;
mod retry;
mod routes;
mod task;
mod throttle;
mod token;
pub mod traces;
pub mod transactions;
pub mod types;

pub use addresses::ADDRESS_WARNINGS;
pub use admin::{Admin, NewTopic, PartitionFilter, TopicUpdate};
pub use client::Client;
pub use config::{ConsumerOptions, Isolation, Options, OutOfRange, ProducerOptions, Tls};
pub use consumer::{Consumer, Position, Truncation};
pub use error::{Class, Error, Result};
pub use groups::admin::PARTIAL_RESULTS;
pub use groups::{GroupConsumer, GroupHandle, GroupOptions};
pub use offsets::{ListedOffset, OffsetQuery, SkippedOffsets};
pub use outcomes::SentRecords;
pub use producer::{Delivered, Delivery, FAILED_SENDS, Producer};
pub use queue::{QueueConsumer, QueueOptions};
pub use record::{ConsumedRecord, Header, ProducerRecord, Record, RecordTimes, TimedRecord};
pub use retry::RETRIES;
pub use token::Token;
pub use traces::Traces;
pub use transactions::{TransactionError, TransactionOptions, TransactionalProducer};

pub use flotilla_filter::{Error as FilterError, Filter, ROUTING_KEY};
