//! The metrics of this crate.

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;
use std::fmt::{Error, Write};

/// Why a node campaigned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The leader was silent for longer than its lease.
    #[default]
    Silent,
    /// The leader's process was known to be gone.
    Gone,
    /// The leader asked for it.
    Transfer,
    /// The shard is new.
    First,
}

impl Cause {
    /// As it appears in labels and spans.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Gone => "gone",
            Self::Transfer => "transfer",
            Self::First => "first",
        }
    }
}

impl EncodeLabelValue for Cause {
    fn encode(&self, encoder: &mut LabelValueEncoder) -> Result<(), Error> {
        encoder.write_str(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CauseLabel {
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct FaultLabel {
    pub fault: &'static str,
}

flotilla_types::metrics! {
    /// Counters and gauges of all shards of a node.
    #[derive(Clone)]
    pub struct Metrics in sub_registry_with_prefix("flotilla_raft");

    shards: Gauge = register("shards", "Shards running on this node");
    shards_resting: Gauge = register("shards_resting", "Quiesced shards");
    shards_led: Gauge = register("shards_led", "Shards that this node leads and can serve");
    shards_broken: Gauge = register("shards_broken", "Shards permanently stopped on this node");
    proposals: Counter = register("proposals", "Batches and other commands that this node submitted to Raft");
    proposed_entries: Counter = register("proposed_entries", "Log entries that this node proposed; waiting batches share one");
    wakes: Counter = register("wakes", "Times a quiesced shard resumed");
    leader_changes: Counter = register("leader_changes", "Leader changes of the shards on this node");
    elections: Family<CauseLabel, Counter> = register("elections", "Elections won by this node, by cause: `silent` (the previous leader's lease expired), `gone` (its process exited), `transfer`, `first`");
    peer_faults: Family<FaultLabel, Gauge> = register("peer_faults", "Peers that do not work in this node's view, by fault");
    read_barriers: Counter = register("read_barriers", "Round trips to a majority that confirmed leadership for reads");
    frames_malformed: Counter = register("frames_malformed", "Frames that were damaged or malformed");
    frames_refused_busy: Counter = register("frames_refused_busy", "Frames rejected because too many were queued");
    frames_refused_full: Counter = register("frames_refused_full", "Frames with records rejected because the disk is full");
    full: Gauge = register("full", "1 while the disk is too full for the records of other leaders");
    snapshots_installed: Counter = register("snapshots_installed", "Snapshots installed on this node");
    reversions: Counter = register("reversions", "Responses from a peer that had lost acknowledged entries");
    cache_bytes: Gauge = register_with_unit("cache", "Size of the in-memory cache of recent entries", Unit::Bytes);
}
