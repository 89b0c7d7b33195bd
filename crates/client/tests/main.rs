//! What the library promises, shown against a scripted cluster that moves leaders, loses answers and sheds load.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests have clocks, tasks and answers of their own"
)]

mod addresses;
mod admin_retries;
mod batch_boundaries;
mod cluster_id;
mod consume;
mod early_events;
mod error_causes;
mod gaps;
mod group_positions;
mod group_sessions;
mod groups;
mod isolated_nodes;
mod kept_traces;
mod membership;
mod mock;
mod moves;
mod news;
mod overload;
mod process;
mod produce;
mod queue;
mod queue_breaker;
mod queue_faults;
mod queue_jobs;
mod queue_names;
mod queue_patterns;
mod queue_timeouts;
mod queue_transactions;
mod queue_waits;
mod recovery;
mod results;
mod schemas;
mod tls;
mod topic_changes;
mod traces;
mod transactions;
mod upgrade;
