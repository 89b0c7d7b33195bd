//! Tracks the partitions that a Kafka client may be reading, during one term of leadership.
//!
//! A client reports its partitions only after they have changed, or after an error. It therefore never acknowledges the
//! revocation of a partition that was assigned and revoked between two of its heartbeats.

use super::Partitions;
use flotilla_machine::groups::{Member, TopicPartition, each};
use flotilla_types::GroupEpoch;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// The highest epoch that the client has sent since it joined.
    epoch: GroupEpoch,
    /// The client's last report, limited to the member's partitions. `None` until the first one in this term.
    reported: Option<BTreeSet<TopicPartition>>,
    /// The partitions in the responses since that report.
    sent: BTreeSet<TopicPartition>,
    has_requested_report: bool,
}

/// What a heartbeat requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The client has none of the partitions that are being revoked.
    Release,
    /// The revocation may be complete, but only a previous leader could determine that.
    RequestReport,
    /// The client has not acknowledged its assignment.
    SendAssignment,
    /// The client has reported exactly its assignment.
    Renew,
}

impl Ownership {
    pub(super) fn joined() -> Self {
        Self { reported: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Records the epoch of a request. Returns `false` if a later request has overtaken it.
    pub(super) fn advance(&mut self, epoch: GroupEpoch) -> bool {
        self.epoch = self.epoch.max(epoch);
        self.epoch == epoch
    }

    pub(super) fn note_sent(&mut self, assignment: &Partitions) {
        self.sent.extend(listed(assignment));
    }

    pub(super) fn step(&mut self, member: &Member, report: Option<&Partitions>) -> Step {
        if let Some(report) = report {
            let known = listed(report).filter(|(topic, partition)| member.owns(*topic, *partition).is_some());
            self.reported = Some(known.collect());
            self.sent.clear();
        }
        self.sent.retain(|(topic, partition)| member.owns(*topic, *partition).is_some());
        let is_revoking = !member.revoking().is_empty();
        let Some(reported) = &self.reported else {
            let must_request = is_revoking && !self.has_requested_report;
            self.has_requested_report |= must_request;
            return if must_request { Step::RequestReport } else { Step::SendAssignment };
        };
        // All partitions are released together, so that the member's epoch advances and fences its late commits.
        if is_revoking
            && !each(member.revoking()).any(|key| reported.contains(&key) || self.sent.contains(&key))
        {
            Step::Release
        } else if report.is_none() && !is_revoking && each(member.assigned()).eq(reported.iter().copied()) {
            Step::Renew
        } else {
            Step::SendAssignment
        }
    }
}

fn listed(topics: &Partitions) -> impl Iterator<Item = TopicPartition> {
    topics.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (*topic, *partition)))
}
