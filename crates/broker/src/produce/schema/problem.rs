//! Why a record fails the schema check of its topic, and how its producer can correct that.

use flotilla_schema::ValueError;
use flotilla_schema::value::Place;
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::SubjectPatterns;
use flotilla_types::{Failure, MessageName, Reason, SchemaFraming, SchemaReason, SubjectName};

#[derive(Clone)]
pub(super) enum Problem {
    NoId,
    /// Has the id of the latest version.
    AvroWithoutId(i32),
    /// The topic requires the prefix, and the record has no id.
    NoPrefix,
    /// The topic requires the prefix, and the record has an id in a place that readers would prefer.
    NotOnlyPrefix(Place),
    NoBatchId,
    UnknownId(i32),
    Uncompilable(String),
    /// The version with this id lacks the topic's message.
    NoMessage(i32, MessageName),
    WrongMessage(Box<WrongMessage>),
    Mismatch {
        id: i32,
        /// `None` if the value was checked against the latest version.
        place: Option<Place>,
        /// The extra subject that has the schema.
        extra: Option<SubjectName>,
        error: ValueError,
    },
}

/// A record selects another Protobuf message than the one that it should have.
#[derive(Clone)]
pub(super) struct WrongMessage {
    pub id: i32,
    pub place: Place,
    pub framing: Option<SchemaFraming>,
    pub selected: String,
    pub intended: String,
    /// Whether the topic requires the intended message. Otherwise it was inferred from the value.
    pub is_required: bool,
    /// The extra subject that has the schema.
    pub extra: Option<SubjectName>,
    /// The prefix that selects the intended message.
    pub prefix: Vec<u8>,
}

impl Problem {
    pub fn failure(self, own: &SubjectName, extra_subjects: Option<&SubjectPatterns>) -> Failure {
        let accepted = extra_subjects.map_or_else(|| own.to_string(), |list| format!("{own} or {list}"));
        let extra = match &self {
            Self::Mismatch { extra, .. } => extra.clone(),
            Self::WrongMessage(wrong) => wrong.extra.clone(),
            _ => None,
        };
        let subject = extra.as_ref().unwrap_or(own);
        let unknown = |message: String| SchemaReason::Unknown.failure(message);
        let failure = match self {
            Self::NoId => unknown(format!(
                "value has no schema id, but the topic requires one of subject {accepted}; send an id, or set the \
                 topic's schema_check to body"
            )),
            Self::AvroWithoutId(latest) => unknown(format!(
                "value has no schema id, which Avro needs to read it; send the id of its version of subject {own} \
                 (the latest has id {latest}), or use one of Confluent's serializers"
            )),
            Self::NoPrefix => unknown(
                "value does not start with Confluent's prefix, but the topic's schema_framing is prefix; encode it \
                 with one of Confluent's serializers or with `flotilla produce`"
                    .to_owned(),
            ),
            Self::NotOnlyPrefix(place) => unknown(format!(
                "record has a schema id in {}, but the topic's schema_framing is prefix; remove that id, and encode \
                 the value with one of Confluent's serializers or with `flotilla produce`",
                describe(place)
            )),
            Self::NoBatchId => unknown(format!(
                "record has no schema id outside its value, but the topic's schema_framing is batch; send the value \
                 without a prefix, and set the producer's schema id or put the prefix in the header {VALUE_SCHEMA_ID}"
            )),
            Self::UnknownId(id) => {
                unknown(format!("schema {id} is not a version of subject {accepted}, or was deleted"))
                    .with("schema_id", id)
            }
            Self::Uncompilable(why) => unknown(why),
            Self::NoMessage(id, name) => unknown(format!(
                "schema {id} of subject {subject} has no message {name}; use a version that has it, or change the \
                 topic's schema_message"
            ))
            .with("schema_id", id),
            Self::WrongMessage(wrong) => {
                Failure::new(Reason::InvalidRecord, wrong.message()).with("schema_id", wrong.id).with("path", "$")
            }
            Self::Mismatch { id, place, error, .. } => {
                let source = match place {
                    Some(Place::Header) => format!(", which its header {VALUE_SCHEMA_ID} selects"),
                    _ => String::new(),
                };
                let message = format!("value does not match schema {id} of subject {subject}{source}: {error}");
                Failure::new(Reason::InvalidRecord, message).with("schema_id", id).with("path", error.path())
            }
        };
        failure.with("subject", subject)
    }
}

impl WrongMessage {
    fn message(&self) -> String {
        let Self { id, selected, intended, .. } = self;
        let (conflict, alternative) = if self.is_required {
            (format!("the topic's schema_message is {intended}"), String::new())
        } else if self.extra.is_some() {
            (format!("the value has the fields of {intended}"), String::new())
        } else {
            (
                format!("the value has the fields of {intended}"),
                format!(", or set the topic's schema_message to {selected}"),
            )
        };
        let bytes: Vec<_> = self.prefix.iter().map(|byte| format!("{byte:02x}")).collect();
        let bytes = bytes.join(" ");
        let remedy = match (self.place, self.framing) {
            (Place::Batch, Some(SchemaFraming::Batch)) => {
                format!("remove that id and put the bytes {bytes} in the header {VALUE_SCHEMA_ID}")
            }
            (Place::Batch, _) => {
                format!(
                    "remove that id and start the value with the bytes {bytes}, as Confluent's serializers do"
                )
            }
            (Place::Header | Place::Prefix, _) => format!("encode that message, whose prefix is {bytes}"),
        };
        let place = describe(self.place);
        format!(
            "schema id {id} in {place} selects the message {selected}, but {conflict}; {remedy}{alternative}"
        )
    }
}

fn describe(place: Place) -> String {
    match place {
        Place::Batch => "the batch".to_owned(),
        Place::Header => format!("the header {VALUE_SCHEMA_ID}"),
        Place::Prefix => "the prefix".to_owned(),
    }
}
