//! What the Python and TypeScript packages share: the Rust client behind one dynamic interface.
//!
//! A package converts its language's values to and from [`Value`], and calls the methods of a [`Handle`] by name. This crate
//! validates the arguments. A [`Call`] is a future that the application's thread polls, so a result that is ready costs no
//! thread switch, and dropping the call cancels it. Timeouts and interruptions are therefore the package's.
//!
//! Sending and iterating have typed functions besides: [`Sender::send`] and [`Source::try_next`].
//!
//! # Invariants
//!
//! - No thread of this crate runs code of the application's language. They report [`Event`]s instead.
//! - The child of a fork neither uses nor drops what it has inherited.

#![allow(clippy::unit_arg, reason = "a method without a result returns it as a value, like the others")]

mod admin;
mod args;
mod consumer;
mod events;
mod exclusive;
mod failure;
mod job;
mod producer;
mod reader;
mod receiver;
mod runtime;
mod schemas;
mod session;
mod settings;
mod source;
mod transaction;
mod value;
mod worker;

pub use args::{Arg, Args, Dialect};
pub use events::{Event, Events, Listener, Severity};
pub use failure::{Failure, Result};
pub use job::Job;
pub use producer::{Sender, completion, new_record, partition_for};
pub use runtime::{Call, Handle, Object, Paused, Task, forked};
pub use schemas::Schemas;
pub use source::Source;
pub use value::Value;
