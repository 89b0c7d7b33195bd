//! Transactions, which atomically write records to any partitions, commit a consumer group's offsets and
//! [settle](Transaction::ack) queue records.
//!
//! A [`TransactionalProducer`] has a transactional ID that persists across restarts, and runs one
//! [`Transaction`] at a time. Read-committed consumers, which are the default, do not see the records of open
//! or aborted transactions. A [`Processor`] runs a consume-transform-produce loop that commits input offsets
//! and output records together, for exactly-once processing.
//!
//! # Guarantees
//!
//! *Atomicity.* After a commit, all records and offsets of the transaction are visible. If the transaction is
//! aborted or never committed, none are, even if requests arrive late.
//!
//! *Fencing.* Starting a producer fences any previous producer with the same transactional ID. The previous
//! producer can no longer commit, and fails with `PRODUCER_FENCED` ([`TransactionError::Fatal`]).
//!
//! *Idempotent commits.* If the response to a commit is lost, the commit is retried with the same epoch, and
//! the coordinator returns the same result. It fails as retriable only if there is no response within the
//! call timeout. [`TransactionalProducer::outcome`] then continues to retry.
//!
//! *No isolation between writers.* The transactions of two producers may interleave within a partition.
//! Records become visible in offset order, each once its own transaction has ended and no earlier transaction
//! is open.
//!
//! # Errors
//!
//! The variant of a [`TransactionError`] indicates how to recover. In general, drop the transaction after any
//! error that is not retriable. If the error is abortable, [`rewind`](crate::groups::GroupHandle::rewind) the
//! consumer and begin a new transaction. Expired producer state in a partition (`PRODUCER_STATE_EXPIRED`)
//! fails only the current transaction, because each transaction starts a new sequence.
//!
//! A transaction is a value that borrows its producer. `commit` and `abort` consume it, and dropping it aborts. The compiler
//! therefore rules out a second commit and two open transactions, and an early return or a panic causes an abort. The kind of
//! an error derives from the action that the API returns with it, so new error reasons are classified correctly.
//!
//! # Invariants
//!
//! - A transaction is committed at most once, with the producer ID and epoch that it began with
//!   (`tests/transactions.rs`).
//! - If any record fails permanently, the commit fails (`tests/transactions.rs`).
//! - A transaction commits only if all of its settlements were accepted (`tests/queue_transactions.rs`).
//! - No batch is sent with the epoch of another transaction, because each transaction has its own pipelines
//!   (`pipeline`).
//! - Offsets are committed for exactly the records that were returned. Losing a partition in between fails
//!   the transaction (`tests/process.rs`).

pub mod admin;
mod error;
mod options;
mod process;
mod producer;
mod scope;
mod settlements;
mod transaction;
pub(crate) mod wire;

pub use error::TransactionError;
pub use options::TransactionOptions;
pub use process::{ProcessBuilder, ProcessError, Processor, Step};
pub use producer::{Ended, TransactionalBuilder, TransactionalProducer};
pub(crate) use scope::Scope;
pub use transaction::Transaction;
