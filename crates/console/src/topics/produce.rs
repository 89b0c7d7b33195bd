//! The action that produces a record, or resends a stored one after editing.

mod content;
mod form;
mod resend;

use super::escapes;
use super::fields;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, RECORD, TOPIC};
use crate::url::Url;
use content::{KEY, VALUE};
use flotilla_broker::produce::{NewRecord, Sent};
use flotilla_export::json;
use flotilla_filter::ROUTING_KEY;
use flotilla_types::{PartitionId, Permission, TopicName, duration, escape, shell};
use maud::Markup;
use resend::Source;
use std::sync::OnceLock;
use std::time::Duration;

/// The equivalent command reads a larger record from a file.
const INLINE_MAX_BYTES: usize = 4096;

pub(super) struct Produce {
    topic: TopicName,
    source: Option<Source>,
    /// As submitted, without its delivery times.
    record: NewRecord,
    /// Whether a schema has to encode the value.
    is_json: bool,
    /// A resent record after encoding. The CLI would select another schema for its JSON.
    encoded: OnceLock<NewRecord>,
    deliver_after: Option<Duration>,
    expire_after: Option<Duration>,
}

impl Action for Produce {
    const PATH: &'static str = topic_page::PRODUCE;
    const TITLE: &'static str = "Produce record";
    const TARGET: &'static [&'static str] = &[TOPIC, "partition", "offset"];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let (topic, source) = (topic_page::load(request)?, Source::parse(&request.params)?);
        let copied = match source {
            Some(source) if VALUE.format(&request.params).is_none() => {
                Some(source.copy(request, &topic).await?)
            }
            _ => None,
        };
        Ok(Some(form::render(&topic, source, copied.as_ref().unwrap_or(&request.params))))
    }

    fn back(params: &Params) -> Url {
        match (params.required_with(TOPIC, TopicName::new), Source::parse(params)) {
            (Ok(topic), Ok(Some(source))) => source.url(&topic),
            _ => fields::back(params, topic_page::PARTITIONS),
        }
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let time = |name| params.optional_with(name, |text| duration::parse(text.trim()));
        let (deliver_after, expire_after) = (time("deliver_after")?, time("expire_after")?);
        if expire_after.is_some_and(|expiry| expiry <= deliver_after.unwrap_or_default()) {
            return Err(Error::invalid(
                "the record would expire before it can be delivered; increase expire_after",
            ));
        }
        let is_json = VALUE.format(params) == Some(content::JSON);
        let record = NewRecord {
            partition: params.optional("to_partition")?.map(PartitionId),
            key: KEY.parse(params)?,
            value: VALUE.parse(params)?,
            headers: parse_headers(params)?,
            message_id: params.text("message_id").map(str::to_owned),
            schema_id: params.optional("schema_id")?,
            ..NewRecord::default()
        };
        if is_json && record.schema_id.is_some() {
            return Err(Error::invalid(
                "schema_id applies only to an encoded value; clear it to produce JSON",
            ));
        }
        let (topic, source) = (params.required_with(TOPIC, TopicName::new)?, Source::parse(params)?);
        Ok(Self { topic, source, record, is_json, encoded: OnceLock::new(), deliver_after, expire_after })
    }

    fn name(&self) -> String {
        self.topic.to_string()
    }

    fn command(&self) -> String {
        let line = json_line(self.encoded.get().unwrap_or(&self.record));
        let is_inline = line.len() <= INLINE_MAX_BYTES;
        let values = [
            ("--format", Some("json".to_owned())),
            ("--input", (!is_inline).then(|| "record.jsonl".to_owned())),
            ("--partition", self.record.partition.map(|partition| partition.to_string())),
            ("--deliver-after", self.deliver_after.map(duration::format)),
            ("--expire-after", self.expire_after.map(duration::format)),
        ];
        let mut options: Vec<_> =
            values.iter().filter_map(|(flag, value)| Some((*flag, Some(value.as_deref()?)))).collect();
        if !self.is_json || self.encoded.get().is_some() {
            options.push(("--raw", None));
        }
        let command = shell::command("produce", &[self.topic.as_str()], &options);
        if is_inline { format!(r"printf '%s\n' {} | {command}", shell::quote(&line)) } else { command }
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let mut record = if self.is_json { self.encode(request).await? } else { self.record.clone() };
        let now = request.clock.wall();
        let at = |after: Duration| now.saturating_add_unsigned(after.as_millis() as u64);
        (record.deliver_at, record.expire_at) = (self.deliver_after.map(at), self.expire_after.map(at));
        let sent = request.broker.send_record(&request.context, &self.topic, &record).await?;
        Ok(self.outcome(request, sent))
    }
}

impl Produce {
    async fn encode(&self, request: &Request) -> Result<NewRecord, Error> {
        let original = match self.source {
            Some(source) => Some(source.load(request, &self.topic).await?),
            None => None,
        };
        let text = self.record.value.clone().unwrap_or_default();
        let mut record = self.record.clone();
        let encoding = request.broker.with_converter(&request.context, &self.topic, move |converter| {
            match original {
                // Encoding could change the bytes, for example by dropping unknown Protobuf fields.
                Some(stored)
                    if resend::json(converter, &stored).is_some_and(|shown| shown.as_bytes() == text) =>
                {
                    (record.value, record.schema_id) = (stored.value.map(Vec::from), stored.schema_id);
                }
                _ => converter
                    .encode(&text, original.as_ref())
                    .ok_or("the topic has no schema; select another value format")??
                    .apply_to(&mut record),
            }
            Ok::<_, String>(record)
        });
        let record = encoding.await?.map_err(Error::invalid)?;
        if self.source.is_some() {
            self.encoded.get_or_init(|| record.clone());
        }
        Ok(record)
    }

    fn outcome(&self, request: &Request, sent: Sent) -> Outcome {
        let (topic, Sent { partition, offset, .. }) = (&self.topic, sent);
        let next = if topic_page::may(request, Permission::Read, topic) {
            topic_page::record_url(RECORD, topic, partition, offset)
        } else {
            topic_page::first_tab(request, topic)
        };
        let place = format!("offset {offset} of {topic}/{partition}");
        if sent.is_duplicate {
            let warning = format!("The record at {place} has the same message ID. Change or clear the ID.");
            return Outcome { message: "Nothing was produced".to_owned(), warnings: vec![warning], next };
        }
        let trace = sent.trace.map(|id| format!(", with trace ID {id}")).unwrap_or_default();
        Outcome { message: format!("Produced the record at {place}{trace}"), warnings: Vec::new(), next }
    }
}

fn parse_headers(params: &Params) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let mut headers = escapes::parse_pairs(params.text("headers").unwrap_or_default())
        .map_err(|why| Error::invalid(format!("invalid headers: {why}")))?;
    if let Some(key) = params.text("routing_key") {
        if key.split('.').any(|word| matches!(word, "*" | "#")) {
            return Err(Error::invalid(
                "the routing key has a wildcard, expected words such as eu.order.paid",
            ));
        }
        if headers.iter().any(|(name, _)| name == ROUTING_KEY) {
            return Err(Error::invalid("the routing key is also specified as a header; remove one of them"));
        }
        headers.push((ROUTING_KEY.to_owned(), key.into()));
    }
    Ok(headers)
}

/// The input of `flotilla produce --format json`.
fn json_line(record: &NewRecord) -> String {
    let headers: Vec<_> =
        record.headers.iter().map(|(name, value)| (name.as_str(), value.as_slice())).collect();
    let fields = [
        ("key", record.key.as_deref().map(|key| json::inline(Some(key)))),
        ("value", Some(json::inline(record.value.as_deref()))),
        ("headers", (!headers.is_empty()).then(|| json::headers(&headers))),
        ("message_id", record.message_id.as_deref().map(Into::into)),
        ("schema_id", record.schema_id.map(Into::into)),
    ];
    let present: Vec<String> =
        fields.into_iter().filter_map(|(name, value)| Some(format!("\"{name}\":{}", value?))).collect();
    escape::json(&format!("{{{}}}", present.join(",")))
}
