//! The page of one record, and the download of its value.

use crate::error::Error;
use crate::group_page;
use crate::record_view::{self, ValueView};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, LIST, PRODUCE, RECORDS, TOPIC};
use crate::trace_link;
use crate::ui::{self, Page, Tone};
use flotilla_broker::browse::{Converter, Record, RecordState};
use flotilla_types::{Offset, PartitionId, Permission, Reason, TopicName, shell};
use maud::{Markup, html};

pub(crate) const VALUE_PATH: &str = "/console/topics/record/value";

const QUEUES_SHOWN: usize = 10;

pub(crate) async fn show(request: &Request) -> Result<Response, Error> {
    let view = ValueView::parse(request)?;
    let (topic, record, state) = load(request).await?;
    let title = format!("Partition {}, offset {}", record.partition, record.offset);
    let (actions, footer) =
        (actions(request, &topic, &record), ui::command(&command(&topic, &record, state)));
    let position = (record.partition, record.offset);
    let render = move |converter: &Converter| {
        content(&record, view.panel(record.value.as_deref(), converter.decode(&record), footer))
    };
    let body = request.broker.with_converter(&request.context, &topic, render).await?;
    let body = html! { (job_links(request, &topic, position)) (body) };
    let page = Page::new(title, body)
        .crumb("Topics", LIST)
        .crumb(topic.as_str(), &topic_page::url(RECORDS, &topic).to_string())
        .actions(actions);
    let page = match state {
        RecordState::Committed => page,
        RecordState::Pending => page.status(ui::badge(Tone::Warning, "Pending")).summary(html! {
            "An " a href=(crate::transactions::of_topic(&topic)) { "open transaction" }
            " hides this record from consumers of committed records."
        }),
        RecordState::Aborted => page
            .status(ui::badge(Tone::Danger, "Aborted"))
            .summary("Its transaction was aborted, so consumers of committed records skip it."),
    };
    Ok(page.into())
}

pub(crate) async fn download(request: &Request) -> Result<Response, Error> {
    let (topic, Record { partition, offset, value, .. }, _) = load(request).await?;
    let value = value.ok_or_else(|| Error::new(Reason::NotFound, "the record's value is null"))?;
    Ok(Response::Download { name: format!("{topic}-{partition}-{offset}.bin"), bytes: value.into() })
}

async fn load(request: &Request) -> Result<(TopicName, Record, RecordState), Error> {
    let topic = request.params.required_with(TOPIC, TopicName::new)?;
    let partition = PartitionId(request.params.required("partition")?);
    let offset = Offset(request.params.required("offset")?);
    let (record, state) = request.broker.read_record(&request.context, &topic, partition, offset).await?;
    Ok((topic, record, state))
}

fn job_links(request: &Request, topic: &TopicName, position: (PartitionId, Offset)) -> Markup {
    let groups = request.broker.queues_of_topic(&request.context, topic).unwrap_or_default();
    html! {
        @if !groups.is_empty() {
            p {
                "This record is a job of "
                @for (index, group) in groups.iter().take(QUEUES_SHOWN).enumerate() {
                    @if index > 0 { ", " }
                    a href=(group_page::job_url(group_page::JOB, group, topic, position)) { (ui::text(group.as_str())) }
                }
                @if groups.len() > QUEUES_SHOWN { " and " (groups.len() - QUEUES_SHOWN) " more" }
                ". Its state, error and retry are there."
            }
        }
    }
}

fn actions(request: &Request, topic: &TopicName, record: &Record) -> Markup {
    let url = |path: &'static str| topic_page::record_url(path, topic, record.partition, record.offset);
    html! {
        (trace_link::button(trace_link::is_allowed(request).then(|| trace_link::of_record(topic, record))))
        a.button href=(url(RECORDS)) { "Browse from here" }
        @if record.value.is_some() { a.button href=(url(VALUE_PATH)) download { "Download value" } }
        @if !record.is_malformed && topic_page::may(request, Permission::Write, topic) {
            a.button href=(url(PRODUCE)) { "Resend" }
        }
    }
}

fn content(record: &Record, value: Markup) -> Markup {
    html! {
        @if record.is_malformed {
            (ui::notice(Tone::Danger, "The record is malformed", "Consumers cannot decode it. Only its key and value are shown."))
        }
        div.record-layout {
            (value)
            div.stack {
                (ui::panel("Metadata", metadata(record)))
                (ui::panel("Headers", record_view::headers(&record.headers)))
            }
        }
    }
}

fn metadata(record: &Record) -> Markup {
    let times = [
        ("Appended", Some(record.append_time)),
        ("Timestamp", Some(record.timestamp)),
        ("Deliver at", record.deliver_at),
        ("Expires at", record.expire_at),
    ];
    ui::properties(html! {
        (ui::property("Key", record_view::field(record.key.as_deref())))
        @if let Some(id) = &record.message_id { (ui::property("Message ID", record_view::field(Some(id.as_bytes())))) }
        @for (name, time) in times {
            @if let Some(time) = time { (ui::property(name, html! { (record_view::time(time)) " UTC" })) }
        }
        @if let Some(context) = trace_link::context(record) {
            (ui::property("Trace ID", html! {
                span.record-field { (context.trace.to_string()) }
                @if !context.sampled { " " (ui::tag("not sampled")) }
            }))
        }
        @if let Some((id, epoch)) = record.producer {
            (ui::property("Producer", html! {
                (id.get()) ", epoch " (epoch.get())
                @if record.is_transactional { " " (ui::tag("transactional")) }
            }))
        }
        @if let Some(id) = record.schema_id { (ui::property("Schema ID", id)) }
        (ui::property("Leader epoch", record.leader_epoch.get()))
    })
}

fn command(topic: &TopicName, record: &Record, state: RecordState) -> String {
    let (partition, range) =
        (record.partition.to_string(), format!("{}:{}", record.offset, record.offset.next()));
    let mut options = vec![
        ("--partition", Some(partition.as_str())),
        ("--offset", Some(range.as_str())),
        ("--decode", None),
    ];
    if state != RecordState::Committed {
        options.push(("--read-uncommitted", None));
    }
    shell::command("consume", &[topic.as_str()], &options)
}
