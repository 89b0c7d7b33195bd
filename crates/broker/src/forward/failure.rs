//! A failure as it travels between nodes. For `#[serde(with = "crate::forward::failure")]`.

use flotilla_types::{Action, Failure, LeaderHint, NodeId, Reason, Term};
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;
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

/// The metadata keys that other nodes have sent. A [`Failure`] has static keys, so each is allocated once and never freed.
static KEYS: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
/// Far more and far longer keys than any build has. Others are dropped.
const KEYS_MAX: usize = 1024;
const KEY_MAX_BYTES: usize = 64;

fn static_key(key: &str) -> Option<&'static str> {
    let mut keys = KEYS.lock();
    if !keys.contains(key) && keys.len() < KEYS_MAX && key.len() <= KEY_MAX_BYTES {
        keys.insert(Box::leak(Box::<str>::from(key)));
    }
    keys.get(key).copied()
}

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
            metadata: dto.metadata.iter().filter_map(|(k, v)| Some((static_key(k)?, v.clone()))).collect(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_failure_keeps_all_of_its_metadata() {
        let failure = crate::routes::retired_failure().with("of_a_later_release", 7);
        assert_eq!(Failure::from(&FailureDto::from(&failure)).metadata, failure.metadata);
    }
}
