//! Patterns for idempotent handlers, with two complete programs that `tests/queue_patterns.rs` also runs.
//!
//! A record is redelivered if its worker crashes, fails to process it, or is disconnected for longer than its
//! lease. The side effects of the earlier attempt are not undone.
//!
//! | What the handler modifies | How to make redelivery safe |
//! | --- | --- |
//! | one database | write the record's key in the same database transaction |
//! | topics of this cluster | write in a transaction, and [acknowledge](crate::transactions::Transaction::ack) the record in it |
//! | several services | make each step idempotent, record its completion, and compensate if a later step cannot complete |
//!
//! # An idempotent handler
//!
//! ```ignore
#![doc = include_str!("../../examples/charge_once.rs")]
//! ```
//!
//! # A saga with compensating steps
//!
//! ```ignore
#![doc = include_str!("../../examples/book_trip.rs")]
//! ```
