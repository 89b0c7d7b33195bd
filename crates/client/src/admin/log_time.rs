//! Resets log time that an incorrect clock has advanced. The call is a method of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_types::{NodeId, TimestampMs};
use std::time::Duration;

/// The result of [`Admin::reset_log_time`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogTimeReset {
    /// The cluster time, to which the logs were reset.
    pub cluster_time: TimestampMs,
    /// The name of each log that was ahead (`orders/3`, `coordinator 2`), and by how much.
    pub logs: Vec<(String, Duration)>,
    /// The nodes that are offline. The logs that they lead were not checked.
    pub missing_nodes: Vec<NodeId>,
}

impl Admin {
    /// Resets the log time of partitions and coordinators that are ahead of the cluster time. Call it only if
    /// the clocks are correct: records with later append times are treated as appended now. With
    /// `validate_only`, only lists the affected logs.
    pub async fn reset_log_time(&self, validate_only: bool) -> Result<LogTimeReset> {
        // A retry would not list the logs that the first attempt has reset.
        let repeat = if validate_only { Repeat::Freely } else { Repeat::WhileNothingHappened };
        let response = anywhere(&self.client, repeat, |channel| async move {
            cluster(channel).reset_log_time(v1::ResetLogTimeRequest { validate_only }).await
        });
        let response = response.await?;
        let time = response.cluster_time.and_then(|time| timestamp_from_wire("cluster_time", time).ok());
        let log = |log: v1::reset_log_time_response::Log| {
            (log.name, log.ahead.and_then(|ahead| Duration::try_from(ahead).ok()).unwrap_or_default())
        };
        Ok(LogTimeReset {
            cluster_time: time.unwrap_or(0),
            logs: response.logs.into_iter().map(log).collect(),
            missing_nodes: response.missing_nodes.iter().map(|id| NodeId(*id as u32)).collect(),
        })
    }
}
