//! One transaction as its records see it: under which identity they travel, and whether it can still be
//! committed.

use crate::error::Error;
use crate::identity::Identity;
use crate::queue::PendingSettlement;
use crate::traces::{BatchParent, TransactionTrace};
use flotilla_types::trace::TraceId;
use flotilla_types::{Action, ProducerEpoch, ProducerId, Reason};
use parking_lot::Mutex;
use tokio::sync::watch;

/// A transaction's state. `phase` and `touched` change under one lock: once the transaction is over and untouched,
/// nothing of it is sent any more.
#[derive(Clone, Debug)]
struct State {
    phase: Phase,
    /// Something of it is on its way, or was: the cluster may know of it.
    touched: bool,
    /// What made it fail, also once it is over.
    cause: Option<Error>,
}

#[derive(Clone, Debug)]
enum Phase {
    Open,
    /// Something of it failed for good: it can only be aborted.
    Failed(Error),
    /// It is aborted, or about to be.
    Over,
}

/// Shared by a transaction and the pipelines that carry its batches.
#[derive(Debug)]
pub(crate) struct Scope {
    pub(crate) transactional_id: String,
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    /// Its trace, if it is sampled.
    pub(crate) trace: Option<TransactionTrace>,
    state: watch::Sender<State>,
    /// The accepted queue settlements, until the outcome is known.
    settlements: Mutex<Vec<PendingSettlement>>,
}

impl Scope {
    pub(crate) fn new(
        transactional_id: String,
        id: ProducerId,
        epoch: ProducerEpoch,
        trace: Option<TransactionTrace>,
    ) -> Self {
        let state = watch::Sender::new(State { phase: Phase::Open, touched: false, cause: None });
        Self { transactional_id, id, epoch, trace, state, settlements: Mutex::default() }
    }

    /// The trace's id, if it is sampled.
    pub(crate) fn trace_id(&self) -> Option<TraceId> {
        self.trace.as_ref().map(|trace| trace.context().trace)
    }

    /// What its batches are part of.
    pub(crate) fn batch_parent(&self) -> BatchParent {
        self.trace.as_ref().map_or(BatchParent::Unsampled, |trace| BatchParent::Transaction(trace.context()))
    }

    pub(crate) fn identity(&self) -> Identity {
        Identity::new(self.id, self.epoch)
    }

    /// Asks to send something of it: granted as long as it is open, and from then on the cluster may know of it.
    #[must_use]
    pub(crate) fn touch(&self) -> bool {
        let mut open = false;
        self.state.send_if_modified(|state| {
            open = matches!(state.phase, Phase::Open);
            state.touched |= open;
            false // no task waits for that
        });
        open
    }

    /// Whether the cluster may know of it. Once it is over, the answer stays.
    pub(crate) fn is_touched(&self) -> bool {
        self.state.borrow().touched
    }

    /// It cannot be committed any more. The first cause stays.
    pub(crate) fn fail(&self, cause: &Error) {
        self.state.send_if_modified(|state| {
            let open = matches!(state.phase, Phase::Open);
            if open {
                state.phase = Phase::Failed(cause.clone());
                state.cause = Some(cause.clone());
            }
            open
        });
    }

    /// The transaction is over: nothing of it is waited for.
    pub(crate) fn end(&self) {
        self.state.send_modify(|state| state.phase = Phase::Over);
        self.finish_settlements(Some(false));
    }

    pub(crate) fn add_settlement(&self, settlement: PendingSettlement) {
        self.settlements.lock().push(settlement);
    }

    /// Reports the outcome to the workers whose records were settled. `None` if it cannot be determined.
    pub(crate) fn finish_settlements(&self, committed: Option<bool>) {
        let settlements = std::mem::take(&mut *self.settlements.lock());
        let Some(committed) = committed else { return };
        let aborted =
            || Error::fatal(Reason::TransactionAbortable, "not settled: its transaction was aborted");
        for settlement in settlements {
            settlement.finish(if committed { Ok(()) } else { Err(aborted()) });
        }
    }

    /// It was refused. The first cause stays.
    pub(crate) fn blame(&self, cause: &Error) {
        self.state.send_if_modified(|state| {
            state.cause.get_or_insert_with(|| cause.clone());
            false // no task waits for that
        });
    }

    /// What made it fail, if anything has, also once it is over.
    pub(crate) fn cause(&self) -> Option<Error> {
        self.state.borrow().cause.clone()
    }

    /// What failed, if anything has.
    pub(crate) fn failure(&self) -> Option<Error> {
        match &self.state.borrow().phase {
            Phase::Failed(cause) => Some(cause.clone()),
            Phase::Open | Phase::Over => None,
        }
    }

    /// Waits until something has failed.
    pub(crate) async fn failed(&self) -> Error {
        let mut news = self.state.subscribe();
        loop {
            if let Some(cause) = self.failure() {
                return cause;
            }
            let _ = news.changed().await; // the sender lives in `self`
        }
    }

    /// Why nothing more is sent, for records that were still waiting.
    pub(crate) fn why_over(&self) -> Option<Error> {
        let state = self.state.borrow();
        // These causes apply to the whole transaction, so each of its records reports them.
        let shared_cause = state.cause.as_ref().filter(|cause| {
            matches!(cause.reason(), Some(Reason::TransactionTimedOut | Reason::ProducerFenced))
        });
        let why = match (&state.phase, shared_cause) {
            (Phase::Open, _) => return None,
            (_, Some(cause)) => return Some(cause.clone()),
            (Phase::Failed(cause), None) => {
                format!("not written: another part of its transaction failed: {cause}")
            }
            (Phase::Over, None) => "not written: its transaction was aborted".to_owned(),
        };
        Some(Error::own(crate::Class::Fatal, Reason::TransactionAbortable, Action::AbortTransaction, why))
    }
}
