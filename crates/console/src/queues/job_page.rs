//! The page of one job: its value, attempts, error, trace and actions.

use super::discarded::{self, Letters};
use super::job::{self, UNSETTLED, appearance, relative};
use crate::error::{Error, read_within};
use crate::group_page::{self, CANCEL, DETAIL, JOBS, LOAD_TIMEOUT, QUEUES, RESCHEDULE, RETRY};
use crate::record_view::{self, ValueView};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, RECORD, TOPIC};
use crate::trace_link;
use crate::ui::{self, Page};
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::{DeadLetter, Job, JobState, ListLetters};
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::{GroupId, Permission, Reason, TimestampMs, shell};
use maud::{Markup, Render, html};

/// The search for a job's dead letter ends after this many pages.
const LETTER_PAGES_MAX: usize = 8;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let (view, group, address) =
        (ValueView::parse(request)?, group_page::id(&request.params)?, job::address(&request.params)?);
    let (broker, RecordPosition { topic, partition, offset }) = (&request.broker, &address);
    let call = broker.get_job(&request.context, &group, topic, (*partition, *offset));
    let job = read_within(LOAD_TIMEOUT, "the partition's leader", call).await?;
    if job.state == JobState::Unknown {
        return Err(Error::new(Reason::NotFound, format!("there is no job at {address}")));
    }
    let letter = tokio::time::timeout(LOAD_TIMEOUT, find_letter(request, &group, &address, job.state)).await;
    let letter = letter.ok().flatten();
    let is_discarded = job.state == JobState::Dead
        && letter.is_none()
        && Letters::load(request, &group, topic, format!("job={partition}@{offset}"))
            .await
            .is_some_and(|letters| letters.is_discarded(&job));
    let stored = broker.read_record(&request.context, topic, *partition, *offset).await;
    let record = match (stored, letter.as_ref().filter(|letter| letter.is_copy)) {
        (Ok((record, _)), _) => Ok(record),
        (Err(_), Some(letter)) => {
            Ok(Record { schema_id: letter.schema_id, ..Record::parse(&letter.record, letter.timestamp) })
        }
        (Err(error), None) => Err(Error::of_read(&error)),
    };
    let details = details(&address, &job, letter.as_ref(), request.clock.wall());
    let (error, command) = (error(&job, letter.as_ref()), ui::command(&command(&group, &address)));
    let render = move |converter: &Converter| {
        let value = match &record {
            Ok(record) => view.panel(record.value.as_deref(), converter.decode(record), command),
            Err(error) => ui::panel("Value", error).footer(command).render(),
        };
        html! {
            div.record-layout {
                div.stack { (ui::live("error", error)) (value) }
                div.stack {
                    (ui::live("details", details))
                    @if let Ok(record) = &record { (ui::panel("Headers", record_view::headers(&record.headers))) }
                }
            }
        }
    };
    let body = broker.with_converter(&request.context, topic, render).await?;
    let (tone, label) = if is_discarded { discarded::APPEARANCE } else { appearance(job.state) };
    let trace =
        trace_link::is_allowed(request).then(|| trace_link::url(&address).with(trace_link::GROUP, &group));
    let page = Page::new(format!("Job {address}"), body)
        .crumb("Queues", QUEUES)
        .crumb(group.as_str(), &group_page::url(DETAIL, &group).to_string())
        .crumb("Jobs", &group_page::url(JOBS, &group).with(TOPIC, topic).to_string())
        // Live updates patch the status but not the actions.
        .status(
            html! { (ui::badge(tone, label)) @if !is_discarded { (actions(request, &group, &address, &job, letter.is_some())) } },
        )
        .actions(trace_link::button(trace));
    Ok(page.into())
}

/// The dead letter has the whole error, and a copy of the value.
async fn find_letter(
    request: &Request,
    group: &GroupId,
    address: &RecordPosition,
    state: JobState,
) -> Option<DeadLetter> {
    if !matches!(state, JobState::Dead | JobState::Expired | JobState::Settled | JobState::Deleted) {
        return None;
    }
    let topic = request.broker.topic_route(&request.context, &address.topic).ok()?;
    let mut list = ListLetters {
        filter: format!("job={}@{}", address.partition, address.offset),
        ..ListLetters::default()
    };
    for _ in 0..LETTER_PAGES_MAX {
        let page = request
            .broker
            .list_dead_letters(&request.context, group, &topic.name, list.clone())
            .await
            .ok()?;
        if let Some(letter) = page.letters.into_iter().rfind(|letter| letter.topic_id == topic.id) {
            return Some(letter);
        }
        list.from = page.next?;
    }
    None
}

fn error(job: &Job, letter: Option<&DeadLetter>) -> Markup {
    let (error, stack) =
        letter.map_or((&job.last_error, &job.stack), |letter| (&letter.reason, &letter.stack));
    let body = html! {
        div.stack {
            @if !error.is_empty() { (ui::code("Error", error)) }
            @if !stack.is_empty() { (ui::code("Stack", stack)) }
        }
    };
    html! { @if !error.is_empty() || !stack.is_empty() { (ui::panel("Last error", body)) } }
}

fn details(address: &RecordPosition, job: &Job, letter: Option<&DeadLetter>, now: TimestampMs) -> Markup {
    let times = [
        ("Sent", job.enqueued),
        ("First attempt", letter.and_then(|letter| letter.first_delivery)),
        ("Due", job.due),
        ("Expires", job.expires),
        ("Lease ends", job.lease_expires),
        ("Dead since", letter.map(|letter| letter.at)),
    ];
    let attempts = letter.map_or(job.attempts, |letter| letter.attempts);
    let text = |value: &str| record_view::field(Some(value.as_bytes()));
    let record = topic_page::record_url(RECORD, &address.topic, address.partition, address.offset);
    let properties = ui::properties(html! {
        (ui::property("Attempts", html! { @if attempts > 0 { (attempts) } @else { (ui::missing()) } }))
        @for (name, time) in times { @if let Some(time) = time { (ui::property(name, relative(time, now))) } }
        @if !job.worker.is_empty() { (ui::property("Worker", text(&job.worker))) }
        @if job.cancel_requested { (ui::property("Cancellation", "Requested, so this attempt is the last")) }
        @if job.key.is_some() { (ui::property("Key", record_view::field(job.key.as_deref()))) }
        @if !job.message_id.is_empty() { (ui::property("Message ID", text(&job.message_id))) }
        @if !job.trace_id.is_empty() { (ui::property("Trace ID", text(&job.trace_id))) }
        @if job.enqueued.is_some() { (ui::property("Record", html! { a href=(record) { (address.to_string()) } })) }
    });
    ui::panel("Details", properties).render()
}

fn actions(
    request: &Request,
    group: &GroupId,
    address: &RecordPosition,
    job: &Job,
    has_letter: bool,
) -> Markup {
    let RecordPosition { topic, partition, offset } = address;
    let retry = match job.state {
        JobState::Delayed | JobState::Retrying => Some("Run now"),
        JobState::Dead => Some("Retry"),
        JobState::Expired | JobState::Settled if has_letter => Some("Retry"),
        _ => None,
    };
    let url = |path| {
        group_page::url(path, group).with(TOPIC, topic).with("offset", format!("{partition}:{offset}"))
    };
    html! {
        @if group_page::may(request, Permission::Alter, group) {
            @if let Some(label) = retry {
                form method="post" action=(group_page::job_url(RETRY, group, topic, (*partition, *offset))) { (ui::submit(label)) }
            }
            @if UNSETTLED.contains(&job.state) && !job.cancel_requested {
                @if job.state != JobState::Running { a.button href=(url(RESCHEDULE)) { "Reschedule" } }
                a.button href=(url(CANCEL)) { "Cancel" }
            }
        }
    }
}

fn command(group: &GroupId, address: &RecordPosition) -> String {
    shell::command("queue job", &[address.to_string().as_str()], &[("--group", Some(group.as_str()))])
}
