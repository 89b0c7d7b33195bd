//! Handles the requests that other nodes forward.

use super::{Broker, events};
use crate::compaction::{self, chunks};
use crate::context::{Traced, traced};
use crate::core::control;
use crate::forward::wire::{Name, encode_failure, unreadable_request};
use crate::forward::{self, Component, Decoded, Message, Peers};
use crate::{
    admin, browse, gateway, groups, membership, monitor, queue, recovery, repair, schemas, transactions,
};
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, SpanKind};
use flotilla_types::{Failure, Monotonic, NodeId};
use std::sync::Arc;
use tokio::task::JoinSet;

impl Component for Broker {
    type Error = admin::Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

#[crate::operations("the sending node has authorized its caller")]
impl Broker {
    /// Handles a request that another node forwarded, and returns the encoded response.
    pub async fn answer_forward(self: Arc<Self>, from: NodeId, request: Bytes, carried: Carried) -> Bytes {
        // On the broker's own threads: the calling thread may be needed for consensus. Ends with its caller.
        let mut task = JoinSet::new();
        let runtime = self.core.runtime.clone();
        task.spawn_on(async move { self.handle_forward(from, &request, carried).await }, &runtime);
        let result = task.join_next().await.and_then(Result::ok).unwrap_or_else(|| {
            let why = "the node stopped while handling the request".to_owned();
            Err(forward::Error::OutcomeUnknown(why).describe())
        });
        result.unwrap_or_else(|failure| encode_failure(&failure))
    }

    async fn handle_forward(&self, from: NodeId, request: &[u8], carried: Carried) -> Result<Bytes, Failure> {
        let (name, Decoded { span_name, response }) = match self.decode_forward(request) {
            Ok(decoded) => decoded,
            Err(why) => {
                tracing::warn!(%from, why, "a forwarded call could not be read");
                return Err(unreadable_request(&why));
            }
        };
        let begun = carried.context().and_then(|context| self.core.tracer.begin(Some(context), 0.0));
        let span = begun.map(|begun| (Traced::new(begun), self.core.clock.monotonic()));
        let traced_call = span.as_ref().map(|(call, _)| Arc::clone(call));
        let result = traced(traced_call, response).await;
        if let Some((call, begun)) = span {
            let name = span_name.unwrap_or_else(|| default_span_name(name));
            self.record_forward_span(&call, from, name, begun, result.as_ref().err());
        }
        result.map(|response| self.core.memory.track(response))
    }

    fn decode_forward<'a>(&'a self, request: &'a [u8]) -> Result<(Name<'a>, Decoded<'a>), String> {
        let message = Message::parse(request)?;
        let decoded = message
            .route(admin::HANDLERS, &*self.admin)
            .or_else(|| message.route(control::HANDLERS, &*self.core))
            .or_else(|| message.route(crate::fetch::HANDLERS, &*self.reader))
            .or_else(|| message.route(membership::HANDLERS, &*self.membership))
            .or_else(|| message.route(schemas::HANDLERS, &*self.schemas))
            .or_else(|| message.route(groups::HANDLERS, &*self.groups))
            .or_else(|| message.route(transactions::HANDLERS, &*self.transactions))
            .or_else(|| message.route(queue::HANDLERS, &*self.queues))
            .or_else(|| message.route(crate::effects::HANDLERS, &*self.queues))
            .or_else(|| message.route(queue::CONTROLLER_HANDLERS, &*self.core))
            .or_else(|| message.route(crate::schedules::HANDLERS, &*self.scheduler))
            .or_else(|| message.route(recovery::HANDLERS, &*self.recovery))
            .or_else(|| message.route(repair::HANDLERS, &*self.repairer))
            .or_else(|| message.route(chunks::HANDLERS, &*self.chunks))
            .or_else(|| message.route(crate::archive::HANDLERS, &*self.archiver))
            .or_else(|| message.route(compaction::HANDLERS, &*self.compactor))
            .or_else(|| message.route(monitor::HANDLERS, &self.monitor))
            .or_else(|| message.route(browse::HANDLERS, &*self.browser))
            .or_else(|| message.route(gateway::HANDLERS, &*self.gateway))
            .or_else(|| message.route(events::HANDLERS, self))
            .ok_or_else(|| format!("unknown request {:.80}", message.name.to_string()))?;
        Ok((message.name, decoded?))
    }

    fn record_forward_span(
        &self,
        call: &Traced,
        from: NodeId,
        name: String,
        begun: Monotonic,
        failure: Option<&Failure>,
    ) {
        let times = (begun, self.core.clock.monotonic());
        let mut span = self
            .core
            .span(name, SpanKind::Server, call.begun.place, times)
            .with("messaging.flotilla.origin", call.begun.origin.name())
            .with("messaging.flotilla.peer", from.get());
        span.attributes.extend(call.take_notes());
        self.core.tracer.record(match failure {
            Some(failure) => span.failed(failure.reason.name(), failure.message.clone()),
            None => span,
        });
    }
}

/// `CreateTopic` becomes `forwarded create topic`, and `Group.Seek` becomes `forwarded group call`.
fn default_span_name(name: Name<'_>) -> String {
    let mut words = "forwarded".to_owned();
    for letter in name.envelope.unwrap_or(name.tag).chars() {
        if letter.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    if name.envelope.is_some() { words + " call" } else { words }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Node, config};

    #[tokio::test(start_paused = true)]
    async fn a_request_is_routed_by_its_name() {
        let node = Node::start(config()).await;
        let route = |json: &str| {
            let request = format!("\x01{json}");
            let (name, decoded) = node.broker.decode_forward(request.as_bytes())?;
            Ok::<_, String>(decoded.span_name.unwrap_or_else(|| default_span_name(name)))
        };
        for (json, span_name) in [
            (r#""Version""#, "forwarded version"),
            (r#"{"AllocateProducerIds":{"count":1}}"#, "forwarded allocate producer ids"),
            (r#"{"Ends":{"asked":[]}}"#, "forwarded ends"),
            (r#"{"QueueGroup":{"group":"g"}}"#, "forwarded queue group"),
            (r#"{"Group":{"Get":{"group":"g"}}}"#, "forwarded group call"),
            (r#"{"Transaction":[{"Get":{"id":"t"}},7]}"#, "forwarded transaction call"),
            (r#"{"Mark":{"marks":[]}}"#, "write marker"),
            (r#"{"Queue":{"Stats":{"group":"g","shards":[]}}}"#, "forwarded queue call"),
            (r#"{"Events":{"after":null,"wait_ms":7}}"#, "forwarded events"),
        ] {
            assert_eq!(route(json).unwrap(), span_name);
        }
        for (json, error) in [
            (r#"{"Unheard":{}}"#, "unknown request Unheard"),
            (r#"{"Group":"Unheard"}"#, "unknown request Group.Unheard"),
            (r#"{"Get":{"group":"g"}}"#, "unknown request Get"),
            (r#"{"Transaction":{"Get":{"id":"t"}}}"#, "expected a request and its remaining time"),
            (r#"{"Trim":{}}"#, "missing field `shard` at line 1 column 2"),
            ("{}", "expected a tagged value"),
        ] {
            assert_eq!(route(json).unwrap_err(), error);
        }
    }
}
