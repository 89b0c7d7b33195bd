//! The jobs of a queue group in one topic, with their states.

use super::selector::{self, OFFSET};
use crate::error::{Error, read_within};
use crate::group_page::{self, CANCEL, GROUP, JOB, JOBS, LOAD_TIMEOUT, RESCHEDULE, RETRY};
use crate::params::Params;
use crate::queues::job::{UNSETTLED, appearance, error_preview, relative};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, TOPIC};
use crate::ui::{self, Column};
use crate::url::Url;
use crate::{record_view, trace_link};
use flotilla_broker::queue::{Job, JobPage, JobState, ListJobs};
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, Permission, TopicName, shell};
use maud::{Markup, html};
use std::collections::BTreeSet;

const STATE: &str = "state";
/// The broker's page token.
const FROM: &str = "from";
/// The default without a selector. Finished jobs are the oldest, and would fill the first pages.
const OPEN: [JobState; 5] =
    [JobState::Waiting, JobState::Delayed, JobState::Running, JobState::Retrying, JobState::Dead];
/// The start of a worker's name that a row shows. Most names are UUIDs.
const WORKER_BYTES: usize = 8;
/// The number of empty pages after which the user must continue the search.
const EMPTY_PAGES_MAX: usize = 8;
const COLUMNS: [Column; 10] = [
    Column::text("Job"),
    Column::text("State"),
    Column::text("Key"),
    Column::number("Attempts"),
    Column::text("Last error"),
    Column::text("Sent"),
    Column::text("Due"),
    Column::text("Worker"),
    Column::number("Trace"),
    Column::text("Actions"),
];

struct Listing<'a> {
    request: &'a Request,
    group: &'a GroupId,
    topic: &'a TopicName,
    may_change: bool,
}

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let group = group_page::load_queue(request).await?;
    let mut topics: BTreeSet<TopicName> = group.partitions.iter().map(|stats| stats.topic.clone()).collect();
    let readable = topics.iter().find(|topic| topic_page::may(request, Permission::Read, topic));
    let topic = request.params.optional_with(TOPIC, TopicName::new)?.or(readable.or(topics.first()).cloned());
    let topic = topic.ok_or_else(|| Error::invalid("topic is required"))?;
    topics.insert(topic.clone());
    let may_change = group_page::may(request, Permission::Alter, &group.group);
    let listing = Listing { request, group: &group.group, topic: &topic, may_change };
    let content = match listing.load().await {
        Ok((list, page)) => listing.panel(&list, &page),
        Err(error) => html! { div role="alert" { (error) } },
    };
    Ok(group_page::queue_page(request, &group, JOBS, html! { (listing.toolbar(&topics)) (content) }).into())
}

impl Listing<'_> {
    async fn load(&self) -> Result<(ListJobs, JobPage), Error> {
        let (request, mut empty_pages) = (self.request, 0);
        let mut list = parse(&request.params)?;
        loop {
            let call = request.broker.list_jobs(&request.context, self.group, self.topic, &list);
            let page = read_within(LOAD_TIMEOUT, "a partition leader", call).await?;
            if !page.jobs.is_empty() || page.next_page_token.is_empty() || empty_pages == EMPTY_PAGES_MAX {
                return Ok((list, page));
            }
            empty_pages += 1;
            list.page_token = page.next_page_token;
        }
    }

    fn url(&self, path: &'static str) -> Url {
        group_page::url(path, self.group).with(TOPIC, self.topic)
    }

    fn toolbar(&self, topics: &BTreeSet<TopicName>) -> Markup {
        let params = &self.request.params;
        let topics: Vec<_> = topics.iter().map(|topic| (topic.as_str(), topic.as_str())).collect();
        let mut states =
            vec![("", "Unsettled or dead, unless searched"), ("all", "All"), ("unsettled", "Unsettled")];
        states.extend(JobState::NAMES.map(|(state, name)| (name, appearance(state).1)));
        ui::toolbar(
            JOBS,
            html! {
                (ui::hidden(GROUP, self.group.as_str()))
                (ui::select(TOPIC, "Topic", &topics, self.topic.as_str()))
                (ui::select(STATE, "State", &states, params.text(STATE).unwrap_or_default()))
                (selector::fields(params))
            },
        )
    }

    fn panel(&self, list: &ListJobs, page: &JobPage) -> Markup {
        let params = &self.request.params;
        let first = params.to_url(JOBS).with(TOPIC, self.topic).without(FROM);
        let next =
            (!page.next_page_token.is_empty()).then(|| first.clone().with(FROM, &page.next_page_token));
        let content = match (page.jobs.is_empty(), &next) {
            (true, None) => ui::empty("No matching jobs", "The search has reached the end of the topic."),
            (true, Some(_)) => ui::empty("No matching jobs so far", "The next page continues the search."),
            (false, _) => {
                let columns = &COLUMNS[..COLUMNS.len() - usize::from(!self.may_change)];
                ui::table("Jobs", columns, html! { @for job in &page.jobs { (self.row(job)) } })
            }
        };
        let selected = list.selector.as_ref().map(selector::to_text);
        let mut options = vec![("--group", Some(self.group.as_str()))];
        options.extend(selected.as_ref().map(|(_, flag, value)| (*flag, Some(value.as_str()))));
        options.extend(list.states.iter().map(|state| ("--state", Some(state.name()))));
        let footer = html! {
            (ui::command(&shell::command("queue jobs", &[self.topic.as_str()], &options)))
            div.pagination.inline {
                span.number { (counted(page.jobs.len(), "job")) }
                @if params.text(FROM).is_some() { a.button href=(first) { "First" } }
                @if let Some(next) = next { a.button href=(next) rel="next" { "Next" } }
            }
        };
        let actions =
            html! { @if self.may_change { a.button href=(self.url(RESCHEDULE)) { "Reschedule jobs" } } };
        html! { (ui::panel("Jobs", content).actions(actions).footer(footer)) }
    }

    fn row(&self, job: &Job) -> Markup {
        let (partition, offset, now) = (job.partition, job.offset, self.request.clock.wall());
        let (position, (tone, label)) = (format!("{partition}:{offset}"), appearance(job.state));
        let job_url = |path| group_page::job_url(path, self.group, self.topic, (partition, offset));
        let address = format!("{}/{partition}@{offset}", self.topic);
        let is_stored = job.enqueued.is_some();
        let trace = (is_stored && trace_link::is_allowed(self.request)).then(|| {
            trace_link::url(RecordPosition { topic: self.topic.clone(), partition, offset })
                .with(trace_link::GROUP, self.group)
        });
        let text = |text: &str| if text.is_empty() { ui::missing() } else { ui::text(text) };
        let action = |name: &str, path: &'static str| {
            html! { a href=(self.url(path).with(OFFSET, &position)) aria-label={ (name) " job " (address) } { (name) } }
        };
        html! {
            tr data-key=(position) {
                th scope="row" { a href=(job_url(JOB)) { (address) } }
                td {
                    (ui::badge(tone, label))
                    @if job.cancel_requested { div.detail { "cancellation requested" } }
                }
                td {
                    @if is_stored { (record_view::preview(job.key.as_deref())) } @else { (ui::missing()) }
                    @if !job.message_id.is_empty() { div.detail { "ID " (record_view::preview(Some(job.message_id.as_bytes()))) } }
                }
                td.number { @if job.attempts > 0 { (job.attempts) } @else { (ui::missing()) } }
                td.record-value { (error_preview(&job.last_error)) }
                td { @if let Some(sent) = job.enqueued { (relative(sent, now)) } @else { (ui::missing()) } }
                td {
                    @if let Some(end) = job.lease_expires { span.detail { "lease ends " (relative(end, now)) } }
                    @else if let Some(due) = job.due { (relative(due, now)) }
                    @else { (ui::missing()) }
                }
                td title=(ui::plain(&job.worker)) {
                    (text(&job.worker[..job.worker.floor_char_boundary(WORKER_BYTES)])) @if job.worker.len() > WORKER_BYTES { "…" }
                }
                (trace_link::cell(trace, !job.trace_id.is_empty()))
                @if self.may_change {
                    td.job-actions { div.inline {
                        @if job.state == JobState::Dead {
                            a href=(job_url(RETRY)) aria-label={ "Retry job " (address) } { "Retry" }
                        }
                        @if UNSETTLED.contains(&job.state) && !job.cancel_requested {
                            (action("Cancel", CANCEL))
                            @if job.state != JobState::Running { (action("Reschedule", RESCHEDULE)) }
                        }
                    } }
                }
            }
        }
    }
}

fn parse(params: &Params) -> Result<ListJobs, Error> {
    let names = JobState::NAMES;
    let mut choices: Vec<(&str, &[JobState])> = vec![("all", &[][..]), ("unsettled", &UNSETTLED[..])];
    choices.extend(names.iter().map(|(state, name)| (*name, std::slice::from_ref(state))));
    let (selector, states) = (selector::parse(params)?, params.choice(STATE, &choices)?);
    let is_default = selector.is_none() && params.text(STATE).is_none();
    Ok(ListJobs {
        selector,
        states: if is_default { &OPEN[..] } else { states }.to_vec(),
        page_size: 0,
        page_token: params.text(FROM).unwrap_or_default().to_owned(),
    })
}
