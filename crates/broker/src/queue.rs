//! Queue groups: workers share a partition's records, and each record is leased to one worker until it is settled.
//!
//! The controller has the record of each group (`manager/registry`, `manager/sync`). A partition's leader serves its groups,
//! and replicates their leases and settlements, many per log entry. [`flotilla_machine::queue`] describes the rules of both.
//!
//! Start with `state`, then read `backlog`, `delivery` and `delivery/settle`. Workers reach leaders through a stream
//! (`delivery/receive`) or through any node (`delivery/pull`).
//!
//! | Module, from the lowest | Content |
//! | --- | --- |
//! | `types` | requests, errors and other values |
//! | `log` | `LogReader`, which reads and filters records |
//! | `table` | the lease table, which selects the next records |
//! | `state` | `State`, the leader's state machine of one group in one partition |
//! | `partition`, `backlog` | `QueuePartition`, which owns it, and does its reads and proposals |
//! | `manager` | `QueueManager`, which has the node's partitions and sends requests to other nodes |
//! | `delivery` | streams, pulls and settlements |
//! | `depth` | counts and ages of unsettled records |
//! | `admin` | operations on groups and jobs |
//! | `dead_letters`, `share` | dead letters, and Kafka's share groups |
//! | `background` | lease expiry, sweeps and retention |

pub(crate) mod admin;
mod background;
mod backlog;
pub(crate) mod dead_letters;
pub(crate) mod delivery;
mod depth;
mod log;
pub(crate) mod manager;
mod partition;
pub mod share;
mod state;
mod table;
mod types;

pub use admin::groups::{CreateQueue, QueueChange, QueueGroup, UpdateQueue};
pub use admin::jobs::{
    CancelPage, Cancelled, Due, Job, JobAddress, JobPage, JobSelection, JobSelector, JobState, ListJobs,
    ReschedulePage, WAIT_JOBS_MAX,
};
pub use admin::list::{ListedQueue, QueuePage};
pub use admin::stats::{OpenTransaction, PartitionStats, QueueSummary};
pub use admin::warnings::Warning;
pub use dead_letters::format::{DeadLetter, Origin};
pub use dead_letters::list::{LetterPage, ListLetters};
pub use dead_letters::replay::{LetterRun, LetterSelection, Progress, ReplayTo};
pub use delivery::receive::{Event, Receiver, Room};
pub use delivery::settle::{SETTLEMENTS_MAX, check_settlement_count};
pub use depth::Depth;
pub use depth::states::JobCounts;
pub use flotilla_machine::queue::{Backoff, Cause, LEASE_EXPIRED, Policy, Setting, Settings};
pub use state::outcomes::SideStats;
pub use state::results::{FailedAttempt, STEP, STEPS, StepResults};
pub use types::error::Error;
pub use types::fields::PolicyField;
pub use types::obstacle::{Obstacle, OpenBreakers};
pub use types::request::{
    BreakerPause, Delivery, Open, Outcome, Probe, Pull, REASON_MAX, Settlement, Side, StreamOptions,
    TenantBreaker,
};
pub use types::stack::with_stack;

pub(crate) use admin::stats::total_depth;
pub(crate) use dead_letters::owner::owning_queue;
pub(crate) use log::LogReader;
pub(crate) use manager::implicit::missing_queue;
pub(crate) use manager::{Local, QueueManager};
pub(crate) use partition::{configure, read_queue};
pub(crate) use state::decisions::released;
pub(crate) use state::results::step_of;
pub(crate) use types::names::{LETTERS_GROUP, check_group, letters_group, topic_of as dead_letter_topic};
pub(crate) use types::request::ReleaseUnsent;
pub(crate) use types::run::Run;

use crate::forward::Handler;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<QueueManager>] = &[
    Handler::of::<delivery::pull::Take>(),
    Handler::of::<delivery::pull::wait::Wait>(),
    Handler::of::<delivery::isolation::GetLoad>(),
    Handler::of::<delivery::priorities::GetPriorities>(),
    Handler::of::<ReleaseUnsent>(),
    Handler::of::<share::departure::EndLeases>(),
    Handler::of::<delivery::fairness::GetTenants>(),
    Handler::of::<delivery::cancelled::FindCancelled>(),
    Handler::of::<manager::sync::SyncGroup>(),
    Handler::of::<manager::message_ids::FindMessageIds>(),
    Handler::of::<admin::list::GetUsed>(),
    Handler::of::<admin::list::GetWorkers>(),
    Handler::of::<admin::jobs::FindJobs>(),
    Handler::of::<admin::jobs::WatchJobs>(),
    Handler::of::<delivery::settle::Settle>(),
    Handler::of::<delivery::stage::StageSettlements>(),
    Handler::of::<admin::stats::GetStats>(),
    Handler::of::<manager::recent_pulls::RememberPulls>(),
    Handler::of::<admin::list::partitions::ListQueues>(),
    Handler::of::<manager::policy::GetPolicy>(),
    Handler::of::<delivery::throttle::AcquirePermits>(),
    Handler::of::<admin::seek::SeekPartition>(),
    Handler::of::<admin::jobs::ChangeJobs>(),
    Handler::of::<manager::append_once::AppendOnce>(),
    Handler::of::<manager::read::ReadRecords>(),
    Handler::of::<dead_letters::list::GetLetters>(),
    Handler::of::<dead_letters::settle::Finish>(),
    Handler::of::<dead_letters::settle::Reopen>(),
];

/// The requests that go to the controller's leader.
pub(crate) const CONTROLLER_HANDLERS: &[Handler<crate::core::Core>] =
    &[Handler::of::<manager::registry::SetQueueGroup>(), Handler::of::<share::configs::SetGroupConfigs>()];

#[cfg(test)]
mod tests;
