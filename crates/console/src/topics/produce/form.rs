//! The fields of a record.

use super::content::{JSON, KEY, TEXT, VALUE};
use super::resend::Source;
use crate::params::Params;
use crate::ui::{self, Tone};
use flotilla_broker::routes::TopicRoute;
use maud::{Markup, html};

/// The name, the label and the hint of each rarely used field.
const OPTIONS: [(&str, &str, &str); 4] = [
    ("deliver_after", "Deliver after", "Delay for queue workers, such as 5m"),
    ("expire_after", "Expire after", "Queues dead-letter the record if it is not delivered in this time"),
    ("message_id", "Message ID", "Deduplicates records within the topic's dedup_window"),
    ("schema_id", "Schema ID", "For a value that is already encoded"),
];

pub(super) fn render(topic: &TopicRoute, source: Option<Source>, params: &Params) -> Markup {
    let field = |name: &str, label: &str| ui::field(name, label).value(params.text(name).unwrap_or_default());
    let has_options = OPTIONS.iter().any(|(name, ..)| params.text(name).is_some());
    let options =
        html! { div.fields { @for (name, label, hint) in OPTIONS { (field(name, label).hint(hint)) } } };
    html! {
        @if let Some(source) = source { (origin(topic, source)) }
        div.fields {
            (field("key", "Key").placeholder("No key"))
            (KEY.select("Key format", params, TEXT))
        }
        (field("value", "Value").rows(8))
        (VALUE.select("Value format", params, if topic.resolved.schema_subject { JSON } else { TEXT }))
        (field("headers", "Headers").rows(3).hint(r"One name=value per line, with the escapes \\, \n, \r and \xNN"))
        div.fields {
            (field("routing_key", "Routing key").hint("For consumers with a route, such as eu.order.paid"))
            (field("to_partition", "Partition").placeholder("Selected by the key").hint(format!("0 to {}", topic.partitions.len() - 1)))
        }
        (ui::disclosure("Delivery times and IDs", has_options, options))
    }
}

fn origin(topic: &TopicRoute, source: Source) -> Markup {
    let body = html! {
        p {
            "The fields are copied from "
            a href=(source.url(&topic.name)) { "offset " (source.offset.get()) " of partition " (source.partition.get()) }
            ". Its message ID, timestamp, delivery times and trace context are not copied."
        }
        p { strong { "Every group receives the copy." } " To run a dead job again, retry it on its page in the queue." }
    };
    ui::notice(Tone::Info, "Resending a record", body)
}
