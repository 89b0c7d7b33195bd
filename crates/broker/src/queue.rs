//! Queue groups: workers share a partition's records, and each record is leased to one worker until it is settled.
//!
//! A partition's leader serves its queue groups. It keeps the leases in memory and replicates the settlements, many per
//! log entry. [`flotilla_machine::queue`] describes the rules of both. After a leader change, workers report the records
//! that they hold, and the other records are redelivered after a short grace period.
//!
//! Start with `partition`, the state of one group in one partition, then read `delivery` and `settle`. Workers reach
//! leaders through a stream (`receive`) or through any node (`pull`). `docs/internals/request-paths.md` lists all layers.

mod aborted;
pub(crate) mod append_once;
mod backlog;
mod batch;
mod canary;
pub(crate) mod cancel;
mod classes;
mod compacted;
pub(crate) mod dead_letters;
mod delivery;
mod delivery_id;
mod depth;
mod error;
mod excluded;
mod explain;
mod filter;
pub(crate) mod groups;
mod history;
mod inherit;
mod lifecycle;
mod limiter;
pub(crate) mod list;
mod maintenance;
mod manager;
mod names;
mod obstacle;
mod outbox;
mod outcomes;
mod partition;
pub(crate) mod pause;
pub(crate) mod policy;
pub(crate) mod pull;
pub(crate) mod read;
mod receive;
mod release;
pub(crate) mod repartition;
mod request;
mod restoring;
mod retention;
mod routing;
mod scan;
pub(crate) mod seek;
pub(crate) mod settings;
pub(crate) mod settle;
pub mod share;
pub(crate) mod stage;
pub(crate) mod stats;
mod survey;
mod sweep;
mod table;
pub(crate) mod throttle;
mod timeline;
mod transactional;
pub(crate) mod warnings;
mod watch;

pub use cancel::{Cancel, CancelPage, CancelTarget, Cancelled};
pub use dead_letters::format::DeadLetter;
pub use dead_letters::list::{LetterPage, ListLetters};
pub use dead_letters::replay::{LetterRun, LetterSelection, Progress, ReplayTo};
pub use depth::Depth;
pub use error::Error;
pub use flotilla_machine::queue::{Backoff, Cause, Policy, Setting, Settings};
pub use groups::{QueueGroup, UpdateQueue};
pub use list::{ListedQueue, QueuePage};
pub use obstacle::Obstacle;
pub use outcomes::SideStats;
pub use pull::{SETTLEMENTS_MAX, check_settlement_count};
pub use receive::{Event, Receiver, Room};
pub use request::{Delivery, Open, Outcome, Probe, Pull, REASON_MAX, Settlement, Side, StreamOptions};
pub use stats::{OpenTransaction, PartitionStats, QueueSummary};
pub use warnings::Warning;

pub(crate) use manager::{Local, QueueManager};
pub(crate) use names::{LETTERS_GROUP, check_group, topic_of as dead_letter_topic};

use crate::forward::Handler;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<QueueManager>] = &[
    Handler::of::<pull::Take>(),
    Handler::of::<pull::Wait>(),
    Handler::of::<settle::Settle>(),
    Handler::of::<stage::StageSettlements>(),
    Handler::of::<stats::GetStats>(),
    Handler::of::<list::ListQueues>(),
    Handler::of::<groups::Configure>(),
    Handler::of::<policy::GetPolicy>(),
    Handler::of::<groups::DeleteQueue>(),
    Handler::of::<pause::Pause>(),
    Handler::of::<settings::UpdateSettings>(),
    Handler::of::<throttle::AcquirePermits>(),
    Handler::of::<seek::SeekPartition>(),
    Handler::of::<cancel::CancelRecords>(),
    Handler::of::<append_once::AppendOnce>(),
    Handler::of::<repartition::DedupWindow>(),
    Handler::of::<read::ReadRecords>(),
    Handler::of::<dead_letters::list::GetLetters>(),
    Handler::of::<dead_letters::settle::Finish>(),
    Handler::of::<dead_letters::settle::Reopen>(),
];

#[cfg(test)]
mod tests;
