//! The spans of what is sent, `create` and `send`, and the contexts that records get from them.

use super::{EVENTS_MAX, Tracing, server, with_outcome};
use crate::batcher::Stored;
use crate::error::Error;
use crate::record::{Encodable, Header, Record};
use flotilla_types::trace::{
    CONVERSATION_ID, Carried, Event, LINKS_MAX, Span, SpanIds, SpanKind, TRACEPARENT, TRACESTATE,
    TraceContext, TraceState,
};
use flotilla_types::{Monotonic, NodeId, PartitionId, ProducerStamp};

/// What a record says of its trace.
#[derive(Clone, Debug, Default)]
pub(crate) enum Given {
    /// Nothing.
    #[default]
    Nothing,
    /// It was created in a span of the application's, which its header names.
    Header(TraceContext, Option<TraceState>),
    /// The application names the span that it is sent in.
    Parent(TraceContext),
    /// Its header is no context.
    Malformed,
}

impl Given {
    /// A header of its own comes before everything.
    pub(crate) fn of(record: &Record, optional: &[Vec<Header>]) -> Self {
        let named =
            |name| record.headers.iter().chain(optional.iter().flatten()).find(|header| header.key == name);
        let Some(header) = named(TRACEPARENT) else {
            return record.parent.map_or(Self::Nothing, Self::Parent);
        };
        match Carried::read(&header.value) {
            Carried::Context(context) => {
                let state = named(TRACESTATE).and_then(|state| std::str::from_utf8(&state.value).ok());
                Self::Header(context, state.and_then(TraceState::read))
            }
            Carried::Absent | Carried::Malformed => Self::Malformed,
        }
    }

    /// Whether the client sets the header.
    pub(crate) fn takes_header(&self) -> bool {
        matches!(self, Self::Nothing | Self::Parent(_))
    }

    fn sampled(&self) -> Option<TraceContext> {
        match self {
            Self::Header(context, _) | Self::Parent(context) => Some(*context).filter(|c| c.sampled),
            Self::Nothing | Self::Malformed => None,
        }
    }
}

/// What a batch is part of.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum BatchParent {
    /// No transaction: sampled at random, unless a record has a context.
    #[default]
    Nothing,
    /// A transaction that is not sampled.
    Unsampled,
    /// A transaction that is.
    Transaction(TraceContext),
}

/// A sampled batch, from its first record until its answer.
#[derive(Debug)]
pub(crate) struct SendTrace {
    place: SpanIds,
    state: Option<TraceState>,
    links: Vec<TraceContext>,
    created: Vec<Created>,
    events: Vec<Event>,
    /// Set while all records have the same id.
    correlation_id: Option<String>,
    /// Where it was sent last.
    node: Option<(NodeId, String)>,
}

#[derive(Debug)]
struct Created {
    place: SpanIds,
    from: Monotonic,
    to: Monotonic,
    correlation_id: Option<String>,
}

/// What is known of a batch when it is over.
pub(crate) struct Sending<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: PartitionId,
    pub(crate) since: Monotonic,
    pub(crate) records: u32,
    pub(crate) stamp: Option<ProducerStamp>,
    pub(crate) outcome: Result<&'a Stored, &'a Error>,
}

impl Tracing {
    /// A record joins a batch: decides whether the batch is traced, if that is still open, and gives the record its
    /// creation context. Returns that context if it is sampled.
    pub(crate) fn join_trace(
        &self,
        batch_parent: BatchParent,
        batch: &mut Option<Box<SendTrace>>,
        begins: bool,
        record: &mut Encodable,
        now: Monotonic,
    ) -> Option<TraceContext> {
        let given = record.take_given();
        if matches!(given, Given::Malformed) {
            self.tracer.malformed();
        }
        let own = given.sampled();
        if batch.is_none() {
            let chance = begins && matches!(given, Given::Nothing | Given::Malformed);
            let place = match (batch_parent, own) {
                (BatchParent::Transaction(parent), _) | (_, Some(parent)) => self.begin_send(Some(parent)),
                (BatchParent::Nothing, None) if chance => self.begin_send(None),
                (BatchParent::Nothing | BatchParent::Unsampled, None) => None,
            };
            let state = match &given {
                Given::Header(context, state) if place.is_some_and(|p| p.parent == Some(context.span)) => {
                    state.clone()
                }
                _ => None,
            };
            *batch = place.map(|place| Box::new(SendTrace::new(place, state)));
        }
        let Some(batch) = batch else {
            // The caller decided against sampling, and the record's readers should know.
            if let Given::Parent(context) = given {
                record.carry(context);
            }
            return None;
        };
        let correlation_id = record.correlation_id();
        if begins {
            batch.correlation_id.clone_from(&correlation_id);
        } else if batch.correlation_id != correlation_id {
            batch.correlation_id = None;
        }
        let parent = match given {
            Given::Header(context, _) => {
                batch.link(own);
                return Some(context).filter(|context| context.sampled);
            }
            Given::Malformed => return None,
            Given::Parent(context) if !context.sampled => {
                record.carry(context);
                return None;
            }
            Given::Parent(context) => Some(context),
            Given::Nothing => None,
        };
        let sent = batch.place.context;
        let created = if self.per_record && record.takes_header() {
            let place = self.tracer.child(parent.unwrap_or(sent))?;
            batch.created.push(Created { place, from: now, to: self.tracer.now(), correlation_id });
            batch.link(parent.map(|_| place.context));
            place.context
        } else {
            // Where it is in another trace than its batch, its own goes before.
            let elsewhere = parent.filter(|parent| parent.trace != sent.trace);
            batch.link(elsewhere);
            elsewhere.unwrap_or(sent)
        };
        record.carry(created).then_some(created)
    }

    /// A batch is over, well or badly.
    pub(crate) fn sent(&self, trace: SendTrace, sending: &Sending<'_>) {
        let SendTrace { place, state, links, created, events, correlation_id, node } = trace;
        let of_topic = |span: Span, operation: &'static str| {
            span.with("messaging.operation.name", operation)
                .with("messaging.operation.type", operation)
                .with("messaging.destination.name", sending.topic.to_owned())
                .with("messaging.destination.partition.id", sending.partition.to_string())
        };
        for Created { place, from, to, correlation_id } in created {
            let span = self.span(format!("create {}", sending.topic), SpanKind::Producer, place, from, to);
            self.tracer.record(of_topic(span, "create").with_some(CONVERSATION_ID, correlation_id));
        }
        let name = format!("send {}", sending.topic);
        let span = self.span(name, SpanKind::Producer, place, sending.since, self.tracer.now());
        let stored = sending.outcome.ok();
        let mut span = of_topic(span, "send")
            .with_some(CONVERSATION_ID, correlation_id)
            .with("messaging.batch.message_count", sending.records)
            .with_some("messaging.flotilla.offset", stored.map(|stored| stored.base_offset.get()))
            .with_some("messaging.flotilla.duplicate", stored.filter(|s| s.duplicate).map(|_| true))
            .with_some("messaging.flotilla.producer_id", sending.stamp.map(|stamp| stamp.id.get()))
            .with_some("messaging.flotilla.sequence", sending.stamp.map(|stamp| stamp.base_sequence.get()));
        if let Some((_, endpoint)) = &node {
            span.attributes.extend(server(endpoint));
        }
        (span.state, span.events) = (state, events);
        self.tracer.record(with_outcome(span.linked(links), sending.outcome.err()));
    }
}

impl SendTrace {
    fn new(place: SpanIds, state: Option<TraceState>) -> Self {
        Self {
            place,
            state,
            links: Vec::new(),
            created: Vec::new(),
            events: Vec::new(),
            correlation_id: None,
            node: None,
        }
    }

    /// As the request has it.
    pub(crate) fn traceparent(&self) -> String {
        self.place.context.to_string()
    }

    /// As the request has it; empty: nothing.
    pub(crate) fn tracestate(&self) -> String {
        self.state.as_ref().map_or_else(String::new, |state| state.as_str().to_owned())
    }

    fn link(&mut self, to: Option<TraceContext>) {
        let news = to.filter(|to| self.place.parent != Some(to.span) && !self.links.contains(to));
        if self.links.len() < LINKS_MAX {
            self.links.extend(news);
        }
    }

    /// It is on its way to this node.
    pub(crate) fn goes_to(&mut self, node: NodeId, endpoint: &str) {
        self.node = Some((node, endpoint.to_owned()));
    }

    /// A try failed, and another follows.
    pub(crate) fn retried(&mut self, tracing: &Tracing, error: &Error) {
        if self.events.len() < EVENTS_MAX {
            let node = self.node.as_ref();
            let event = tracing.retry(error, node.map(|(id, _)| id.get()), node.map(|(_, at)| at.as_str()));
            self.events.push(event);
        }
    }
}
