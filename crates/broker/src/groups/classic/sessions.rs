//! The timers and waiting requests of a coordinator's classic groups, during one term of leadership.

use crate::groups::Timers;
use flotilla_machine::groups::classic::{Error, Response, Ticket, Timeout};
use flotilla_machine::groups::{Answer, Cause, Outcome};
use flotilla_types::{GroupId, MemberId, Monotonic, TimestampMs};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::oneshot;

type Timer = (GroupId, Timeout);

/// Dropping it ends the waiting requests.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    pub timers: Timers<Timer>,
    /// At most one entry per client connection.
    pub waiting: BTreeMap<(GroupId, Ticket), oneshot::Sender<Response>>,
    /// When each running session was last renewed.
    renewed: BTreeMap<Timer, TimestampMs>,
}

impl Sessions {
    /// Delivers the responses of a command and updates the timers. Returns whether the earliest deadline has changed.
    pub fn applied(&mut self, outcome: &Outcome, now: Monotonic) -> bool {
        let earliest = self.timers.next();
        for change in &outcome.changes {
            match change.cause {
                Cause::Deleted => self.remove_group(&change.group, Error::UnknownMemberId),
                Cause::ProtocolChanged => self.remove_group(&change.group, Error::RebalanceInProgress),
                _ => {}
            }
        }
        if let Ok(Answer::Classic(effects)) = &outcome.answer {
            for timeout in &effects.stopped {
                let timer = (effects.group.clone(), timeout.clone());
                self.timers.clear(&timer);
                self.renewed.remove(&timer);
            }
            for (timeout, ms) in &effects.started {
                self.timers.set((effects.group.clone(), timeout.clone()), after(now, *ms));
            }
            for (ticket, response) in &effects.responses {
                if let Some(sender) = self.waiting.remove(&(effects.group.clone(), *ticket)) {
                    let _ = sender.send(response.clone());
                }
            }
        }
        self.timers.next() != earliest
    }

    /// Moves the deadline of a running session. Returns whether it is earlier than before.
    pub fn renew(&mut self, timer: Timer, deadline: Monotonic, wall: TimestampMs) -> bool {
        let Some(previous) = self.timers.at(&timer) else { return false };
        self.renewed.insert(timer.clone(), wall);
        self.timers.set(timer, deadline);
        deadline < previous
    }

    pub fn last_heartbeat(&self, group: &GroupId, member: &MemberId) -> Option<TimestampMs> {
        self.renewed.get(&(group.clone(), Timeout::Session(member.clone()))).copied()
    }

    fn remove_group(&mut self, id: &GroupId, error: Error) {
        self.timers.retain(|(group, _)| group != id);
        self.renewed.retain(|(group, _), _| group != id);
        let all = (id.clone(), Ticket::MIN)..=(id.clone(), Ticket::MAX);
        for (_, sender) in self.waiting.extract_if(all, |_, _| true) {
            let _ = sender.send(Response::Failed(error));
        }
    }
}

pub(super) fn after(now: Monotonic, ms: u32) -> Monotonic {
    now.plus(Duration::from_millis(u64::from(ms)))
}
