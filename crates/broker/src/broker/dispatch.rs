//! Calls that other nodes pass on: each goes to the part that answers it.

use super::{Broker, events};
use crate::context::{Traced, traced};
use crate::{admin, forward, groups, queue, transactions};
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, SpanKind};
use flotilla_types::{Failure, Monotonic, NodeId};
use serde::Serialize;
use std::sync::Arc;
use tokio::task::JoinSet;

/// A call, by the part that answers it.
enum Call {
    Admin(admin::Call),
    Groups(groups::PeerCall),
    Transactions(transactions::PeerCall),
    Queues(queue::PeerCall),
    Events(events::PeerCall),
}

#[derive(Serialize)]
#[serde(untagged)]
enum Answer {
    Admin(admin::Answer),
    Groups(groups::PeerAnswer),
    Transactions(transactions::PeerAnswer),
    Queues(queue::Answer),
    Events(events::PeerAnswer),
}

impl Call {
    fn decode(request: &[u8]) -> Result<Self, String> {
        match forward::name(request) {
            "Group" | "Ends" | "Times" | "Blockers" | "QueueGroup" => {
                forward::decode(request).map(Self::Groups)
            }
            "Transaction" | "Mark" => forward::decode(request).map(Self::Transactions),
            "Queue" => forward::decode(request).map(Self::Queues),
            "Events" => forward::decode(request).map(Self::Events),
            _ => forward::decode(request).map(Self::Admin),
        }
    }
}

impl Broker {
    /// Answers what another node passed on.
    pub async fn answer_forward(self: Arc<Self>, from: NodeId, request: Bytes, carried: Carried) -> Bytes {
        // On the broker's own threads: the calling thread may be needed for consensus. Ends with its caller.
        let mut task = JoinSet::new();
        let runtime = self.runtime.clone();
        task.spawn_on(async move { self.carry_out(from, &request, carried).await }, &runtime);
        match task.join_next().await {
            Some(Ok(answer)) => answer,
            _ => refused(&admin::Error::OutcomeUnknown(
                "the node stopped while handling the request".to_owned(),
            )),
        }
    }

    async fn carry_out(&self, from: NodeId, request: &[u8], carried: Carried) -> Bytes {
        let call = match Call::decode(request) {
            Ok(call) => call,
            Err(why) => {
                tracing::warn!(%from, why, "a forwarded call could not be read");
                return refused(&admin::Error::Refused(format!("forwarded call cannot be read: {why}")));
            }
        };
        let begun = carried.context().and_then(|context| self.tracer.begin(Some(context), 0.0));
        let span = begun.map(|begun| {
            (Traced::new(begun), self.span_name(forward::name(request), &call), self.clock.monotonic())
        });
        let traced_call = span.as_ref().map(|(call, ..)| Arc::clone(call));
        let answer = traced(traced_call, Box::pin(self.answer(call))).await;
        if let Some((call, name, begun)) = span {
            self.tell_forwarded(&call, from, name, begun, answer.as_ref().err());
        }
        forward::encode_answer(answer)
    }

    async fn answer(&self, call: Call) -> Result<Answer, Failure> {
        match call {
            Call::Admin(call) => {
                self.admin.carry_out(call).await.map(Answer::Admin).map_err(|error| error.describe())
            }
            Call::Groups(call) => {
                self.groups.carry_out(call).await.map(Answer::Groups).map_err(|error| error.describe())
            }
            Call::Transactions(call) => {
                let answer = self.transactions.carry_out(call).await;
                answer.map(Answer::Transactions).map_err(|error| error.describe())
            }
            Call::Queues(call) => {
                self.queues.carry_out(call).await.map(Answer::Queues).map_err(|error| error.describe())
            }
            Call::Events(call) => Ok(Answer::Events(self.events_here(call).await)),
        }
    }

    fn span_name(&self, name: &str, call: &Call) -> String {
        match (name, call) {
            (_, Call::Transactions(transactions::PeerCall::Mark { marks })) => {
                self.marker_name(marks.iter().map(|mark| mark.shard))
            }
            ("Group" | "Transaction" | "Queue", _) => format!("{} call", forwarded(name)),
            _ => forwarded(name),
        }
    }

    /// The span of a call that was carried out for another node.
    fn tell_forwarded(
        &self,
        call: &Traced,
        from: NodeId,
        name: String,
        begun: Monotonic,
        failure: Option<&Failure>,
    ) {
        let times = (begun, self.clock.monotonic());
        let mut span = self
            .span(name, SpanKind::Server, call.begun.place, times)
            .with("messaging.flotilla.origin", call.begun.origin.name())
            .with("messaging.flotilla.peer", from.get());
        span.attributes.extend(call.take_notes());
        self.tracer.record(match failure {
            Some(failure) => span.failed(failure.reason.name(), failure.message.clone()),
            None => span,
        });
    }
}

fn refused(error: &admin::Error) -> Bytes {
    forward::encode_answer::<()>(Err(error.describe()))
}

/// `CreateTopic` becomes `forwarded create topic`.
fn forwarded(name: &str) -> String {
    let mut words = "forwarded".to_owned();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_known_by_its_name() {
        let version = forward::encode(&admin::Call::Version);
        assert!(matches!(Call::decode(&version), Ok(Call::Admin(admin::Call::Version))));
        let ends = forward::encode(&groups::PeerCall::Ends { asked: Vec::new() });
        assert!(matches!(Call::decode(&ends), Ok(Call::Groups(groups::PeerCall::Ends { .. }))));
        let marks = forward::encode(&transactions::PeerCall::Mark { marks: Vec::new() });
        assert!(matches!(Call::decode(&marks), Ok(Call::Transactions(_))));
        let events = forward::encode(&events::PeerCall::Events { after: None, wait_ms: 7 });
        assert!(matches!(Call::decode(&events), Ok(Call::Events(_))));
        let name = b"\x01{\"QueueGroup\":{\"group\":\"g\"}}";
        assert!(matches!(Call::decode(name), Ok(Call::Groups(groups::PeerCall::QueueGroup { .. }))));
        let stats = b"\x01{\"Queue\":{\"Stats\":{\"group\":\"g\",\"shards\":[]}}}";
        assert!(matches!(Call::decode(stats), Ok(Call::Queues(_))));
        assert!(Call::decode(b"\x01{\"Unheard\":{}}").is_err_and(|why| why.contains("Unheard")));
        assert_eq!(forwarded("AllocateProducerIds"), "forwarded allocate producer ids");
    }
}
