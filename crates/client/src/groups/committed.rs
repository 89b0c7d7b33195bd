//! Asks the coordinator where partitions are committed, for members whose positions are committed by
//! transactions: what came with the assignment may be about to be moved by a transaction that is decided
//! and not yet carried out, and reading from there would process its records twice.

use super::shared::Shared;
use super::subscription_state::Key;
use crate::error::{Error, Result};
use crate::retry::Backoff;
use flotilla_proto::v1;
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{Offset, Reason, Term};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// One attempt takes no longer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs for as long as the consumer lives.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut backoff = Backoff::default();
    loop {
        let wanted = shared.until(|inside| {
            let mut wanted = inside.subscriptions.awaited();
            wanted.truncate(OFFSET_COMMITS_MAX); // the others follow
            (!wanted.is_empty() && inside.member.is_joined()).then_some(wanted)
        });
        let error = match look(&shared, &wanted.await).await {
            Ok(()) => {
                backoff.reset();
                continue;
            }
            Err(error) => error,
        };
        tracing::debug!(group = %shared.group, member = %shared.member_id, %error, "retrying the fetch of committed offsets");
        let random = &*shared.client.options.random;
        let pause = match error.reason() {
            Some(Reason::UnstableOffsetCommit) => backoff.soon(random, error.retry_after()),
            _ => backoff.pause(random, error.retry_after()),
        };
        tokio::time::sleep(pause).await;
    }
}

/// Asks once. An error says that some partition is still to be asked for; it is never taken for "no offset".
async fn look(shared: &Shared, wanted: &[(Key, u64)]) -> Result<()> {
    let request = v1::FetchOffsetsRequest {
        group_id: shared.group.clone(),
        partitions: wanted.iter().map(|(key, _)| super::shared::to_wire(key)).collect(),
        require_stable: true,
        member_epoch: None,
    };
    let answer = shared.coordinator.offsets(&request, ATTEMPT_TIMEOUT).await?;
    let mut errors: HashMap<(String, i32), Error> = HashMap::new();
    for failed in answer.errors {
        let error =
            failed.error.map_or_else(|| Error::outcome_unknown("no reason was given"), Error::from_wire);
        errors.insert((failed.topic, failed.partition), error);
    }
    let mut offsets: HashMap<(String, i32), (i64, Option<Term>)> = HashMap::new();
    for found in answer.offsets {
        let epoch = found.committed_leader_epoch.and_then(|epoch| u64::try_from(epoch).ok()).map(Term);
        offsets.insert((found.topic, found.partition), (found.committed_offset, epoch));
    }
    let mut first = None;
    for (key, reading) in wanted {
        let name = (key.0.as_str().to_owned(), key.1.get() as i32);
        if let Some(error) = errors.remove(&name) {
            first.get_or_insert(error.context(format!("{}/{}", key.0, key.1)));
            continue;
        }
        let epoch = offsets.get(&name).and_then(|(_, epoch)| *epoch);
        match offsets.get(&name).map(|(offset, _)| u64::try_from(*offset)) {
            Some(Err(_)) => {
                first.get_or_insert(Error::outcome_unknown(format!(
                    "committed offset of {}/{} is negative",
                    key.0, key.1
                )));
            }
            found => {
                let committed = found.and_then(std::result::Result::ok).map(Offset);
                shared.change(|inside| inside.subscriptions.settle(key, *reading, committed, epoch));
            }
        }
    }
    first.map_or(Ok(()), Err)
}
