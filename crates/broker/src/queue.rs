//! Queue groups: workers share a partition's records, and each record is leased to one worker until it is settled.
//!
//! The controller has the record of each group (`registry`, `sync`). A partition's leader serves its groups, and replicates
//! their leases and settlements, many per log entry. [`flotilla_machine::queue`] describes the rules of both.
//!
//! Start with `partition`, the state of one group in one partition, then read `delivery` and `settle`. Workers reach
//! leaders through a stream (`receive`) or through any node (`pull`).
//!
//! The main files form layers, listed from the lowest. Each uses only its own layer and lower ones.
//!
//! | Layer | Files |
//! | --- | --- |
//! | types | `request`, `error`, `delivery_id`, `names`, `batch`, `timeline`, `survey` |
//! | lease table | `table` |
//! | partition | `partition`, `outbox`, `history`, `leases`, `release`, `watch` |
//! | manager | `manager`, `routing`, `read`, `append_once`, `message_ids`, `policy`, `registry`, `sync`, `legacy`, `lifecycle`, `compacted` |
//! | delivery | `scan`, `delivery`, `offer`, `priorities`, `isolation`, `settle`, `pull`, `receive`, `stage`, `transactional` |
//! | depth | `aborted`, `backlog`, `depth`, `age` |
//! | administration | `stats`, `warnings`, `list`, `groups`, `repartition`, `seek`, `jobs`, `explain` |
//! | dead letters | `dead_letters` |
//! | share groups | `share` |
//! | background work | `maintenance`, `sweep`, `retention` |

mod aborted;
mod age;
pub(crate) mod append_once;
mod backlog;
mod batch;
mod canary;
mod classes;
mod compacted;
mod counters;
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
pub(crate) mod isolation;
pub(crate) mod jobs;
mod leases;
pub(crate) mod legacy;
mod lifecycle;
mod limiter;
pub(crate) mod list;
mod maintenance;
mod manager;
pub(crate) mod message_ids;
mod names;
mod obstacle;
mod offer;
mod outbox;
mod outcomes;
mod partition;
pub(crate) mod policy;
pub(crate) mod priorities;
pub(crate) mod pull;
pub(crate) mod read;
mod receive;
pub(crate) mod registry;
mod release;
pub(crate) mod repartition;
mod request;
mod restoring;
mod retention;
mod routing;
mod scan;
pub(crate) mod seek;
pub(crate) mod settle;
pub mod share;
pub(crate) mod stage;
pub(crate) mod stats;
mod survey;
mod suspensions;
mod sweep;
pub(crate) mod sync;
mod table;
pub(crate) mod throttle;
mod timeline;
mod transactional;
pub(crate) mod warnings;
mod watch;

pub use dead_letters::format::DeadLetter;
pub use dead_letters::list::{LetterPage, ListLetters};
pub use dead_letters::replay::{LetterRun, LetterSelection, Progress, ReplayTo};
pub use depth::Depth;
pub use error::Error;
pub use flotilla_machine::queue::{Backoff, Cause, Policy, Setting, Settings};
pub use groups::{QueueGroup, UpdateQueue};
pub use jobs::{
    CancelPage, Cancelled, Due, Job, JobPage, JobSelection, JobSelector, JobState, ListJobs, ReschedulePage,
};
pub use list::{ListedQueue, QueuePage};
pub use obstacle::Obstacle;
pub use outcomes::SideStats;
pub use pull::{SETTLEMENTS_MAX, check_settlement_count};
pub use receive::{Event, Receiver, Room};
pub use request::{
    Delivery, Open, Outcome, Probe, Pull, REASON_MAX, Settlement, Side, StreamOptions, TenantBreaker,
};
pub use stats::{OpenTransaction, PartitionStats, QueueSummary};
pub use warnings::Warning;

pub(crate) use manager::{Local, QueueManager};
pub(crate) use names::{LETTERS_GROUP, check_group, topic_of as dead_letter_topic};
pub(crate) use request::ReleaseUnsent;

use crate::forward::Handler;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<QueueManager>] = &[
    Handler::of::<pull::Take>(),
    Handler::of::<pull::Wait>(),
    Handler::of::<isolation::GetLoad>(),
    Handler::of::<priorities::GetPriorities>(),
    Handler::of::<ReleaseUnsent>(),
    Handler::of::<sync::SyncGroup>(),
    Handler::of::<message_ids::FindMessageIds>(),
    Handler::of::<list::GetUsed>(),
    Handler::of::<jobs::FindJobs>(),
    Handler::of::<settle::Settle>(),
    Handler::of::<stage::StageSettlements>(),
    Handler::of::<stats::GetStats>(),
    Handler::of::<legacy::lookup::ListQueues>(),
    Handler::of::<legacy::changes::Configure>(),
    Handler::of::<policy::GetPolicy>(),
    Handler::of::<legacy::changes::DeleteQueue>(),
    Handler::of::<legacy::changes::Pause>(),
    Handler::of::<legacy::changes::UpdateSettings>(),
    Handler::of::<throttle::AcquirePermits>(),
    Handler::of::<seek::SeekPartition>(),
    Handler::of::<jobs::ChangeJobs>(),
    Handler::of::<append_once::AppendOnce>(),
    Handler::of::<repartition::DedupWindow>(),
    Handler::of::<read::ReadRecords>(),
    Handler::of::<dead_letters::list::GetLetters>(),
    Handler::of::<dead_letters::settle::Finish>(),
    Handler::of::<dead_letters::settle::Reopen>(),
];

/// The requests that go to the controller's leader.
pub(crate) const CONTROLLER_HANDLERS: &[Handler<crate::core::Core>] =
    &[Handler::of::<registry::SetQueueGroup>(), Handler::of::<share::configs::SetGroupConfigs>()];

#[cfg(test)]
mod tests;
