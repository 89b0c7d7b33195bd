//! Merges waiting batches into one log entry, and distributes its outcome to their callers.

use super::{ReplySender, Waiting};
use crate::error::ProposeError;
use crate::types::Data;
use flotilla_machine::{Command, Outcome, ROUND_BATCHES_MAX};
use flotilla_types::trace::{Journey, Stage};
use std::collections::VecDeque;
use std::sync::Arc;

/// The largest entry that is made of several batches. A larger one would save little, and its bodies must be copied.
pub(crate) const ROUND_BYTES: usize = 128 << 10;

/// The stages that the batches of an entry pass together.
const SHARED_STAGES: [Stage; 5] =
    [Stage::Appended, Stage::Taken, Stage::Synced, Stage::Quorum, Stage::Applied];

/// The number of commands at the front of `queue` that can share an entry.
///
/// An entry has the trace of its first batch, so a batch of a sampled trace starts a new one.
pub(super) fn shareable(queue: &VecDeque<Waiting>) -> usize {
    let mut bytes = 0;
    let fits = |(position, waiting): &(usize, &Waiting)| {
        let data = &waiting.data;
        bytes += data.bytes();
        bytes <= ROUND_BYTES
            && Command::is_encoded_append(&data.header)
            && (*position == 0 || data.place().is_none())
    };
    queue.iter().take(ROUND_BATCHES_MAX).enumerate().take_while(fits).count()
}

/// One command with all `batches`, which must be [`shareable`].
pub(super) fn merge(batches: Vec<Waiting>) -> Waiting {
    let headers: Vec<&[u8]> = batches.iter().map(|batch| &*batch.data.header).collect();
    let bodies: Vec<&[u8]> = batches.iter().map(|batch| &*batch.data.payload).collect();
    let journey = batches.iter().find_map(|batch| batch.data.journey.clone());
    let data = Data { header: Command::encode_round(&headers), payload: bodies.concat().into(), journey };
    let callers = batches.into_iter().map(|batch| (batch.caller, batch.data.journey)).collect();
    let caller = Arc::new(ReplySender::Round(RoundCallers { journey: data.journey.clone(), callers }));
    Waiting { data, caller, waited: false }
}

/// The callers of an entry's batches, in order.
#[derive(Debug)]
pub(crate) struct RoundCallers {
    /// The stages of the entry.
    journey: Option<Arc<Journey>>,
    callers: Vec<(Arc<ReplySender>, Option<Arc<Journey>>)>,
}

impl RoundCallers {
    pub(super) fn len(&self) -> usize {
        self.callers.len()
    }

    pub(super) fn answer(&self, answer: Result<Outcome, ProposeError>) {
        let Ok(Outcome::Round(outcomes)) = answer else {
            return self.callers.iter().for_each(|(caller, _)| caller.answer(answer.clone()));
        };
        assert_eq!(outcomes.len(), self.callers.len(), "every batch has an outcome");
        let passed = SHARED_STAGES.map(|stage| Some((stage, self.journey.as_ref()?.passed(stage)?)));
        for ((caller, journey), outcome) in self.callers.iter().zip(outcomes) {
            if let Some(journey) = journey {
                passed.iter().flatten().for_each(|(stage, at)| journey.pass(*stage, *at));
            }
            caller.answer(Ok(outcome));
        }
    }
}
