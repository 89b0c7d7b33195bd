//! A failure as it travels between nodes. For `#[serde(with = "crate::forward::failure")]`.

use flotilla_types::{Action, Failure, LeaderHint, NodeId, Reason, Term};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::time::Duration;

pub fn serialize<S: Serializer>(failure: &Failure, to: S) -> Result<S::Ok, S::Error> {
    FailureDto::from(failure).serialize(to)
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Failure, D::Error> {
    FailureDto::deserialize(from).map(|dto| Failure::from(&dto))
}

/// The same for `Option<Failure>`.
pub mod optional {
    use super::{Deserialize, Deserializer, Failure, FailureDto, Serialize, Serializer};

    #[allow(clippy::ref_option, reason = "serde requires this signature")]
    pub fn serialize<S: Serializer>(failure: &Option<Failure>, to: S) -> Result<S::Ok, S::Error> {
        failure.as_ref().map(FailureDto::from).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Failure>, D::Error> {
        Ok(Option::<FailureDto>::deserialize(from)?.as_ref().map(Failure::from))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FailureDto {
    reason: i32,
    action: u8,
    message: String,
    retry_after_ms: Option<u64>,
    leader: Option<(u32, String, u64)>,
    metadata: Vec<(String, String)>,
    outcome_unknown: bool,
}

/// Keys that failures carry between nodes; others are left out.
const KEYS: [&str; 40] = [
    "max_message_ids",
    "field",
    "resource",
    "topic_id",
    "high_watermark",
    "log_start_offset",
    "limit",
    "offset",
    "group_id",
    "member_id",
    "member_epoch",
    "assignment_epoch",
    "instance_id",
    "partition",
    "transactional_id",
    "producer_id",
    "producer_epoch",
    "current_epoch",
    "expected_sequence",
    "actual_offset",
    "state",
    "applied",
    "timeout_ms",
    "record",
    "bytes",
    "call",
    "lag_entries",
    "required_level",
    "feature_level",
    "nodes",
    "blocked_by",
    "subject",
    "schema_error",
    "schema_id",
    "path",
    "backlog",
    "max_backlog",
    "topic",
    "next_offset",
    "object",
];

impl From<&Failure> for FailureDto {
    fn from(failure: &Failure) -> Self {
        Self {
            reason: failure.reason as i32,
            action: failure.action as i32 as u8,
            message: failure.message.clone(),
            retry_after_ms: failure.retry_after.map(|pause| pause.as_millis() as u64),
            leader: failure.leader.as_ref().map(|l| (l.node.get(), l.endpoint.clone(), l.term.get())),
            metadata: failure
                .metadata
                .iter()
                .map(|(key, value)| ((*key).to_owned(), value.clone()))
                .collect(),
            outcome_unknown: failure.outcome_unknown,
        }
    }
}

impl From<&FailureDto> for Failure {
    fn from(dto: &FailureDto) -> Self {
        let reason = Reason::from_number(dto.reason).unwrap_or(Reason::StorageFailure);
        let key = |key: &str| KEYS.into_iter().find(|known| *known == key);
        Self {
            reason,
            action: action(dto.action).unwrap_or(reason.action()),
            message: dto.message.clone(),
            retry_after: dto.retry_after_ms.map(Duration::from_millis),
            leader: dto.leader.as_ref().map(|(node, endpoint, term)| LeaderHint {
                node: NodeId(*node),
                endpoint: endpoint.clone(),
                term: Term(*term),
            }),
            metadata: dto.metadata.iter().filter_map(|(k, v)| Some((key(k)?, v.clone()))).collect(),
            outcome_unknown: dto.outcome_unknown,
        }
    }
}

fn action(number: u8) -> Option<Action> {
    Some(match number {
        1 => Action::Fail,
        2 => Action::Retry,
        3 => Action::RefreshMetadata,
        4 => Action::Rejoin,
        5 => Action::RefreshMember,
        6 => Action::AbortTransaction,
        7 => Action::ReinitProducer,
        _ => return None,
    })
}
