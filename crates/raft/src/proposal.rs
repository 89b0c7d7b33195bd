//! Proposed commands: their callers, their order and their results.

mod round;

pub(crate) use round::{ROUND_BYTES, RoundCallers};

use crate::error::ProposeError;
use crate::types::{Data, Types};
use flotilla_machine::Outcome;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// A proposed command. Resolves to its outcome once it is committed and applied on this node. Dropping it
/// does not withdraw the command.
#[derive(Debug)]
#[must_use = "the outcome tells whether the command took effect"]
pub struct Proposal {
    answer: oneshot::Receiver<Result<Outcome, ProposeError>>,
}

impl Future for Proposal {
    type Output = Result<Outcome, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // A closed channel: the shard was stopped while consensus had the command, so its outcome is unknown.
        Pin::new(&mut self.answer)
            .poll(context)
            .map(|answer| answer.unwrap_or(Err(ProposeError::OutcomeUnknown { leader: None })))
    }
}

/// Sends a command's outcome to the caller.
#[derive(Debug)]
pub(crate) enum ReplySender {
    One(Mutex<Option<oneshot::Sender<Result<Outcome, ProposeError>>>>),
    Round(RoundCallers),
}

impl ReplySender {
    pub fn new() -> (Arc<Self>, Proposal) {
        let (tell, answer) = oneshot::channel();
        (Arc::new(Self::One(Mutex::new(Some(tell)))), Proposal { answer })
    }

    /// Only the first answer is sent.
    pub fn answer(&self, answer: Result<Outcome, ProposeError>) {
        match self {
            Self::One(sender) => {
                if let Some(tell) = sender.lock().take() {
                    let _ = tell.send(answer);
                }
            }
            Self::Round(callers) => callers.answer(answer),
        }
    }

    /// The number of proposals that wait for the outcome.
    pub fn proposals(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Round(callers) => callers.len(),
        }
    }
}

/// A command that was not written yet.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub data: Data,
    pub caller: Arc<ReplySender>,
    /// It was refused once because the leader's lease had expired, and has waited for a new lease.
    pub waited: bool,
}

/// Decides whether commands go straight to consensus or wait here until the leader has a valid lease, and in
/// which order they continue then.
///
/// Consensus decides on commands in the order it receives them, and reports refusals at once. A command that
/// was refused for an expired lease is proposed again only if every later command was refused too: otherwise
/// a later one would have overtaken it.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    closed: bool,
    /// Number of commands given to consensus so far.
    given: u64,
    /// Consensus has applied or rejected the commands below this number.
    completed: u64,
    /// The newest of them waits for room in consensus' queue.
    is_blocked: bool,
    /// The newest unbroken run of commands that were refused for an expired lease, by number.
    refused_run: Range<u64>,
    /// Commands refused for an expired lease that are to be proposed again, with their numbers.
    refused: Vec<(u64, Waiting)>,
    /// Commands that were not given to consensus yet.
    queue: VecDeque<Waiting>,
    /// The size of their headers and payloads.
    queue_bytes: usize,
    /// Whether the node gathers the commands in `queue` with those of other shards.
    pub is_gathering: bool,
    /// The number of [`crate::SameRound`] guards whose commands wait in `queue`.
    pub holds: u32,
}

/// The commands that leave a gate when it opens.
#[derive(Debug, Default)]
pub(crate) struct Released {
    /// To be proposed now, in the order of calls.
    pub ready: Vec<Waiting>,
    /// To be refused: a later command was written in the meantime, or may have been.
    pub overtaken: Vec<Waiting>,
}

impl Gate {
    pub fn is_open(&self) -> bool {
        !self.closed
    }

    /// Whether no command waits, here or in consensus.
    pub fn is_empty(&self) -> bool {
        !self.closed && self.queue.is_empty() && self.completed == self.given
    }

    /// Returns true if it was open.
    pub fn close(&mut self) -> bool {
        !std::mem::replace(&mut self.closed, true)
    }

    /// Counts a command that is given to consensus now, and returns its number.
    pub fn give(&mut self) -> u64 {
        self.given += 1;
        self.given - 1
    }

    pub fn complete(&mut self, number: u64) {
        self.completed = self.completed.max(number + 1);
    }

    /// The newest command waits for room in consensus' queue. Until it is queued no other may follow: of
    /// several that wait for room, any could come first.
    pub fn block(&mut self) {
        self.is_blocked = true;
    }

    /// The newest command is queued.
    pub fn unblock(&mut self) {
        self.is_blocked = false;
    }

    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// The next command for consensus, if one may go now. It has as many batches as fit.
    pub fn next(&mut self) -> Option<Waiting> {
        if self.closed || self.is_blocked {
            return None;
        }
        let count = round::shareable(&self.queue);
        if count < 2 {
            return self.queue.pop_front().inspect(|waiting| self.queue_bytes -= waiting.data.bytes());
        }
        let batches: Vec<Waiting> = self.queue.drain(..count).collect();
        self.queue_bytes -= batches.iter().map(|waiting| waiting.data.bytes()).sum::<usize>();
        Some(round::merge(batches))
    }

    /// Number of commands that wait here and were never given to consensus.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    pub fn waiting_bytes(&self) -> usize {
        self.queue_bytes
    }

    pub fn queue(&mut self, waiting: Waiting) {
        self.queue_bytes += waiting.data.bytes();
        self.queue.push_back(waiting);
    }

    /// Notes a refusal for an expired lease. `again` is the command if it is to be proposed again; then the
    /// gate is closed.
    pub fn refuse(&mut self, number: u64, again: Option<Waiting>) {
        if self.refused_run.end == number {
            self.refused_run.end = number + 1;
        } else {
            self.refused_run = number..number + 1;
        }
        self.refused.extend(again.map(|waiting| (number, waiting)));
    }

    /// Opens the gate. Consensus must have decided on every command it was given.
    pub fn open(&mut self) -> Released {
        self.closed = false;
        // Safe to propose again: the refused run, if it reaches the last command given. Otherwise a later
        // command was not refused.
        let safe_from = if self.refused_run.end == self.given { self.refused_run.start } else { self.given };
        let mut released = Released::default();
        for (number, waiting) in self.refused.drain(..) {
            let to = if number >= safe_from { &mut released.ready } else { &mut released.overtaken };
            to.push(waiting);
        }
        released.ready.extend(self.queue.drain(..));
        self.queue_bytes = 0;
        released
    }
}

/// The result of a command that was given to consensus.
pub(crate) enum WriteResult {
    Answered(Result<Outcome, ProposeError>),
    /// Refused before anything was written: the leader's lease has expired. A new lease may follow.
    LeaseExpired,
}

/// A command that was refused before it was appended had no effect. One that was discarded afterwards has an
/// unknown outcome.
pub(crate) fn write_result(
    result: ClientWriteResult<Types>,
    known: impl Fn(&ForwardToLeader<Types>) -> Known,
) -> WriteResult {
    WriteResult::Answered(match result {
        Ok(response) => Ok(response.data),
        Err(ClientWriteError::ForwardToLeader(to)) => match to.reason {
            ForwardReason::LeaseExpired => return WriteResult::LeaseExpired,
            _ => Err(ProposeError::NotLeader { leader: known(&to) }),
        },
        Err(ClientWriteError::LogEntryDiscarded(to)) => {
            Err(ProposeError::OutcomeUnknown { leader: known(&to) })
        }
        Err(_) => Err(ProposeError::Unavailable { why: "Raft rejected the command" }),
    })
}

/// The leader and its term, as far as known.
pub(crate) type Known = Option<(flotilla_types::NodeId, flotilla_types::Term)>;

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn waiting(name: &'static str) -> Waiting {
        let data = Data::new(Bytes::from_static(name.as_bytes()), Bytes::new());
        Waiting { data, caller: ReplySender::new().0, waited: false }
    }

    fn names(waiting: &[Waiting]) -> Vec<&str> {
        waiting.iter().map(|one| std::str::from_utf8(&one.data.header).unwrap()).collect()
    }

    /// A gate after `count` commands were given to consensus.
    fn given(count: u64) -> Gate {
        let mut gate = Gate::default();
        (0..count).for_each(|number| assert_eq!(gate.give(), number));
        gate
    }

    fn refuse(gate: &mut Gate, number: u64, name: &'static str) {
        gate.refuse(number, Some(waiting(name)));
        gate.close();
    }

    #[test]
    fn refused_commands_go_again_before_those_that_came_meanwhile() {
        let mut gate = given(5);
        // 0 and 1 were written. A new command arrives between two refusals.
        refuse(&mut gate, 2, "2");
        gate.queue(waiting("5"));
        refuse(&mut gate, 3, "3");
        refuse(&mut gate, 4, "4");
        gate.queue(waiting("6"));
        let released = gate.open();
        assert_eq!(names(&released.ready), ["2", "3", "4", "5", "6"]);
        assert!(released.overtaken.is_empty() && gate.is_open());
    }

    #[test]
    fn what_was_overtaken_does_not_go_again() {
        // The lease came back between 2 and 3.
        let mut gate = given(4);
        refuse(&mut gate, 1, "1");
        refuse(&mut gate, 2, "2");
        gate.queue(waiting("4"));
        let released = gate.open();
        assert_eq!((names(&released.ready), names(&released.overtaken)), (vec!["4"], vec!["1", "2"]));
    }

    #[test]
    fn a_lease_that_comes_and_goes_keeps_the_last_run_only() {
        // 2 was written between two refusals.
        let mut gate = given(5);
        refuse(&mut gate, 1, "1");
        refuse(&mut gate, 3, "3");
        refuse(&mut gate, 4, "4");
        let released = gate.open();
        assert_eq!((names(&released.ready), names(&released.overtaken)), (vec!["3", "4"], vec!["1"]));
    }

    #[test]
    fn what_was_given_again_and_refused_again_belongs_to_the_run() {
        let mut gate = given(2);
        refuse(&mut gate, 1, "1");
        assert_eq!(names(&gate.open().ready), ["1"]);
        // Proposed again, the command has a new number. A second refusal is final, and belongs to the run.
        assert_eq!(gate.give(), 2);
        assert_eq!(gate.give(), 3);
        gate.refuse(2, None);
        refuse(&mut gate, 3, "3");
        assert_eq!(names(&gate.open().ready), ["3"]);
    }
}
