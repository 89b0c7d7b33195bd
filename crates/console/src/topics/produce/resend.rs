//! Copies a stored record into the form.

use super::content::{JSON, KEY, VALUE};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::topic_page::{self, RECORD};
use crate::topics::escapes;
use crate::url::Url;
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::routes::TopicRoute;
use flotilla_filter::ROUTING_KEY;
use flotilla_types::limits::RECORD_MAX_BYTES;
use flotilla_types::trace::{TRACEPARENT, TRACESTATE};
use flotilla_types::{Offset, PartitionId, TopicName};

/// The record to resend.
#[derive(Clone, Copy)]
pub(super) struct Source {
    pub partition: PartitionId,
    pub offset: Offset,
}

impl Source {
    pub fn parse(params: &Params) -> Result<Option<Self>, Error> {
        if params.text("partition").is_none() && params.text("offset").is_none() {
            return Ok(None);
        }
        Ok(Some(Self {
            partition: PartitionId(params.required("partition")?),
            offset: Offset(params.required("offset")?),
        }))
    }

    pub fn url(self, topic: &TopicName) -> Url {
        topic_page::record_url(RECORD, topic, self.partition, self.offset)
    }

    pub async fn load(self, request: &Request, topic: &TopicName) -> Result<Record, Error> {
        let (record, _) =
            request.broker.read_record(&request.context, topic, self.partition, self.offset).await?;
        if record.is_malformed {
            return Err(Error::invalid("the record is malformed and cannot be resent")
                .with_remedy("Produce a new record."));
        }
        Ok(record)
    }

    /// The initial values of the fields. With the original's message ID, the topic could drop the copy as a duplicate.
    pub async fn copy(self, request: &Request, topic: &TopicRoute) -> Result<Params, Error> {
        let record = self.load(request, &topic.name).await?;
        let decoding = request.broker.with_converter(&request.context, &topic.name, move |converter| {
            (json(converter, &record), record)
        });
        let (decoded, record) = decoding.await?;
        let mut params = Params::default();
        KEY.fill(&mut params, record.key.as_deref());
        if let Some(text) = decoded {
            VALUE.set(&mut params, JSON, &text);
        } else {
            VALUE.fill(&mut params, record.value.as_deref());
            if let Some(id) = record.schema_id {
                params.set("schema_id", id);
            }
        }
        copy_headers(&record, &mut params);
        // If the key selected the partition, an edited key selects it too.
        let by_key = record.key.as_deref().map(|key| topic.partition_of(key));
        if by_key != Some(self.partition) {
            params.set("to_partition", self.partition);
        }
        Ok(params)
    }
}

/// The value as editable JSON, if it has a schema and fits in the form.
pub(super) fn json(converter: &Converter, record: &Record) -> Option<String> {
    let decoded = converter.decode(record)?.ok()?;
    Some(escapes::normalize(&decoded.json)).filter(|text| text.len() <= RECORD_MAX_BYTES)
}

/// The routing key gets its own field only if submitting that restores the same headers in the same order.
fn copy_headers(record: &Record, params: &mut Params) {
    let mut headers: Vec<(&str, &[u8])> =
        record.headers.iter().map(|header| (header.key.as_str(), &*header.value)).collect();
    headers.retain(|(name, _)| ![TRACEPARENT, TRACESTATE].contains(name));
    if let Some(index) = headers.iter().position(|(name, _)| *name == ROUTING_KEY)
        && let [(_, key)] = headers[index..]
        && !key.is_empty()
        && key.iter().all(|byte| byte.is_ascii_graphic() && !b"*#".contains(byte))
    {
        params.set("routing_key", String::from_utf8_lossy(key));
        headers.pop();
    }
    params.set("headers", escapes::format_pairs(headers));
}
