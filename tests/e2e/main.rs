//! Real processes and real sockets: a file per feature word, and a file per thing that goes wrong.
//!
//! Tests run one at a time, because they measure and share the machine. Figures are printed with
//! `figure:` before them.

mod access;
mod admin;
mod catch_up;
mod clocks;
mod commands;
mod compose;
mod connections;
mod dashboards;
mod dedup;
mod demo;
mod failover;
mod fetch;
mod formats;
mod getting_started;
mod groups_commands;
mod groups_coordinator;
mod groups_cost;
mod groups_input;
mod groups_join;
mod groups_killed;
mod groups_paused;
mod groups_rolling;
mod groups_scale;
mod groups_seek;
mod groups_topics;
mod identity;
mod input;
mod interop;
mod jaeger;
mod jaeger_ui;
mod lag;
mod logs;
mod metrics;
#[path = "../../crates/client/tests/mock/mod.rs"]
mod mock;
mod moved;
mod pause;
mod produce;
mod profiles;
mod queue_commands;
mod queue_deposed;
mod queue_killed;
mod queue_poison;
mod queue_retention;
mod restart;
mod shipped;
mod stop;
mod storage;
mod tls;
mod topic_changes;
mod topic_settings;
mod trace_commands;
mod traces;
mod traces_client;
mod traces_control;
mod txn_bank;
mod txn_commands;
mod txn_duplicates;
mod txn_holders;
mod txn_killed;
mod txn_late;
mod txn_many;
mod upgrade;
