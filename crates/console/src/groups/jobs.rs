//! The jobs of a queue group in one or all of its topics, with their states.

use super::selector::{self, OFFSET};
use crate::error::{Error, read_within};
use crate::group_page::{self, CANCEL, GROUP, JOB, JOBS, LOAD_TIMEOUT, RESCHEDULE, RETRY};
use crate::params::Params;
use crate::queues::discarded::{self, Letters};
use crate::queues::job::{UNSETTLED, appearance, error_preview, relative};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, TOPIC};
use crate::ui::{self, Column};
use crate::url::Url;
use crate::{record_view, trace_link};
use flotilla_broker::queue::{Job, JobSelector, JobState, ListJobs};
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, Permission, TopicName, shell};
use maud::{Markup, html};
use std::collections::BTreeSet;

const STATE: &str = "state";
/// The broker's page token.
const FROM: &str = "from";
/// The topic in which the page starts.
const FROM_TOPIC: &str = "from_topic";
const DISCARDED: &str = "discarded";
const PAGE_SIZE: usize = 100;
/// The number of topics that one page reads.
const PAGE_TOPICS: usize = 16;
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
    /// `None` selects all topics that the user may read.
    topic: Option<TopicName>,
    /// The selected topics, ordered by name.
    topics: Vec<TopicName>,
    may_change: bool,
}

struct Query {
    list: ListJobs,
    /// If set, whether the listed dead jobs are the discarded ones or the others.
    discarded: Option<bool>,
}

struct Row<'a> {
    topic: &'a TopicName,
    job: Job,
    is_discarded: bool,
}

#[derive(Default)]
struct Rows<'a> {
    rows: Vec<Row<'a>>,
    /// The topic and the page token at which the next page starts.
    next: Option<(&'a TopicName, String)>,
    empty_pages: usize,
}

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let group = group_page::load_queue(request).await?;
    let mut all: BTreeSet<TopicName> = group.partitions.iter().map(|stats| stats.topic.clone()).collect();
    let topic = request.params.optional_with(TOPIC, TopicName::new)?;
    let mut topics: Vec<TopicName> = match topic
        .clone()
        .or_else(|| selector::addressed_topic(&request.params))
    {
        Some(topic) => vec![topic],
        None => {
            all.iter().filter(|topic| topic_page::may(request, Permission::Read, topic)).cloned().collect()
        }
    };
    if topics.is_empty() {
        // The broker explains the refusal.
        topics.push(all.first().cloned().ok_or_else(|| Error::invalid("topic is required"))?);
    }
    all.extend(topic.clone());
    let may_change = group_page::may(request, Permission::Alter, &group.group);
    let listing = Listing { request, group: &group.group, topic, topics, may_change };
    let content = match listing.load().await {
        Ok((query, page)) => listing.panel(&query.list, &page),
        Err(error) => html! { div role="alert" { (error) } },
    };
    Ok(group_page::queue_page(request, &group, JOBS, html! { (listing.toolbar(&all)) (content) }).into())
}

impl Listing<'_> {
    async fn load(&self) -> Result<(Query, Rows<'_>), Error> {
        let (params, mut page) = (&self.request.params, Rows::default());
        let query = parse(params)?;
        if self.topics.len() > 1 && matches!(query.list.selector, Some(JobSelector::Offsets(_))) {
            return Err(Error::invalid("select a topic, or specify a position such as topic/0@3"));
        }
        let first = params.optional_with(FROM_TOPIC, TopicName::new)?;
        let skipped = first.as_ref().map_or(0, |first| self.topics.partition_point(|topic| topic < first));
        for (index, topic) in self.topics[skipped..].iter().enumerate() {
            if page.rows.len() >= PAGE_SIZE || index == PAGE_TOPICS {
                page.next = Some((topic, String::new()));
            } else {
                let continues = first.as_ref().map_or(index == 0, |first| first == topic);
                let token = params.text(FROM).filter(|_| continues).unwrap_or_default().to_owned();
                self.load_topic(topic, &query, token, &mut page).await?;
            }
            if page.next.is_some() {
                break;
            }
        }
        Ok((query, page))
    }

    /// Adds the next jobs of a topic, and sets the start of the next page unless they are its last.
    async fn load_topic<'t>(
        &self,
        topic: &'t TopicName,
        query: &Query,
        page_token: String,
        page: &mut Rows<'t>,
    ) -> Result<(), Error> {
        let (request, before) = (self.request, page.rows.len());
        let mut list = ListJobs { page_token, page_size: (PAGE_SIZE - before) as u32, ..query.list.clone() };
        let (mut letters, mut is_loaded) = (None::<Letters>, false);
        loop {
            let call = request.broker.list_jobs(&request.context, self.group, topic, &list);
            let found = read_within(LOAD_TIMEOUT, "a partition leader", call).await?;
            if !is_loaded && found.jobs.iter().any(|job| job.state == JobState::Dead) {
                letters = Letters::load(request, self.group, topic, String::new()).await;
                is_loaded = true;
            }
            for job in found.jobs {
                let is_discarded = letters.as_ref().is_some_and(|letters| letters.is_discarded(&job));
                if job.state != JobState::Dead || query.discarded.is_none_or(|wanted| wanted == is_discarded)
                {
                    page.rows.push(Row { topic, job, is_discarded });
                }
            }
            // After a purge of all dead letters, their jobs would fill many empty pages.
            if query.discarded == Some(false) && letters.as_ref().is_some_and(Letters::is_empty) {
                list.states.retain(|state| *state != JobState::Dead);
                if list.states.is_empty() {
                    return Ok(());
                }
            }
            if found.next_page_token.is_empty() {
                return Ok(());
            }
            if page.rows.len() > before || page.empty_pages == EMPTY_PAGES_MAX {
                page.next = Some((topic, found.next_page_token));
                return Ok(());
            }
            page.empty_pages += 1;
            list.page_token = found.next_page_token;
        }
    }

    fn url(&self, path: &'static str, topic: &TopicName) -> Url {
        group_page::url(path, self.group).with(TOPIC, topic)
    }

    fn toolbar(&self, all: &BTreeSet<TopicName>) -> Markup {
        let params = &self.request.params;
        let mut topics = if all.len() > 1 { vec![("", "All")] } else { Vec::new() };
        topics.extend(all.iter().map(|topic| (topic.as_str(), topic.as_str())));
        let mut states =
            vec![("", "Unsettled or dead, unless searched"), ("all", "All"), ("unsettled", "Unsettled")];
        states.extend(JobState::NAMES.map(|(state, name)| (name, appearance(state).1)));
        states.push((DISCARDED, discarded::APPEARANCE.1));
        ui::toolbar(
            JOBS,
            html! {
                (ui::hidden(GROUP, self.group.as_str()))
                (ui::select(TOPIC, "Topic", &topics, self.topic.as_ref().map_or("", TopicName::as_str)))
                (ui::select(STATE, "State", &states, params.text(STATE).unwrap_or_default()))
                (selector::fields(params))
            },
        )
    }

    fn panel(&self, list: &ListJobs, page: &Rows<'_>) -> Markup {
        let params = &self.request.params;
        let first = params.to_url(JOBS).without(FROM).without(FROM_TOPIC);
        let next =
            page.next.as_ref().map(|(topic, token)| first.clone().with(FROM_TOPIC, topic).with(FROM, token));
        let content = match (page.rows.is_empty(), &next) {
            (true, None) => ui::empty("No matching jobs", "The search has reached the last job."),
            (true, Some(_)) => ui::empty("No matching jobs so far", "The next page continues the search."),
            (false, _) => {
                let columns = &COLUMNS[..COLUMNS.len() - usize::from(!self.may_change)];
                ui::table("Jobs", columns, html! { @for row in &page.rows { (self.row(row)) } })
            }
        };
        let selected = list.selector.as_ref().map(selector::to_text);
        let mut options = vec![("--group", Some(self.group.as_str()))];
        options.extend(selected.as_ref().map(|(_, flag, value)| (*flag, Some(value.as_str()))));
        options.extend(list.states.iter().map(|state| ("--state", Some(state.name()))));
        // The command and the action cover one topic.
        let topic = page.rows.first().map_or(&self.topics[0], |row| row.topic);
        let footer = html! {
            (ui::command(&shell::command("queue jobs", &[topic.as_str()], &options)))
            div.pagination.inline {
                span.number { (counted(page.rows.len(), "job")) }
                @if params.text(FROM).or(params.text(FROM_TOPIC)).is_some() { a.button href=(first) { "First" } }
                @if let Some(next) = next { a.button href=(next) rel="next" { "Next" } }
            }
        };
        let actions = html! { @if self.may_change { a.button href=(self.url(RESCHEDULE, topic)) { "Reschedule jobs" } } };
        html! { (ui::panel("Jobs", content).actions(actions).footer(footer)) }
    }

    fn row(&self, row: &Row<'_>) -> Markup {
        let (topic, job) = (row.topic, &row.job);
        let (partition, offset, now) = (job.partition, job.offset, self.request.clock.wall());
        let position = format!("{partition}:{offset}");
        let (tone, label) = if row.is_discarded { discarded::APPEARANCE } else { appearance(job.state) };
        let job_url = |path| group_page::job_url(path, self.group, topic, (partition, offset));
        let address = format!("{topic}/{partition}@{offset}");
        let is_stored = job.enqueued.is_some();
        let trace = (is_stored && trace_link::is_allowed(self.request)).then(|| {
            trace_link::url(RecordPosition { topic: topic.clone(), partition, offset })
                .with(trace_link::GROUP, self.group)
        });
        let text = |text: &str| if text.is_empty() { ui::missing() } else { ui::text(text) };
        let action = |name: &str, path: &'static str| {
            html! { a href=(self.url(path, topic).with(OFFSET, &position)) aria-label={ (name) " job " (address) } { (name) } }
        };
        html! {
            tr data-key={ (position) " " (topic.as_str()) } {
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
                        @if job.state == JobState::Dead && !row.is_discarded {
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

fn parse(params: &Params) -> Result<Query, Error> {
    let names = JobState::NAMES;
    let mut choices: Vec<(&str, &[JobState])> = vec![("all", &[][..]), ("unsettled", &UNSETTLED[..])];
    choices.extend(names.iter().map(|(state, name)| (*name, std::slice::from_ref(state))));
    choices.push((DISCARDED, &[JobState::Dead][..]));
    let (selector, states) = (selector::parse(params)?, params.choice(STATE, &choices)?);
    let is_default = selector.is_none() && params.text(STATE).is_none();
    let discarded = match params.text(STATE) {
        Some(DISCARDED) => Some(true),
        state => (is_default || state == Some(JobState::Dead.name())).then_some(false),
    };
    let states = if is_default { &OPEN[..] } else { states }.to_vec();
    Ok(Query { list: ListJobs { selector, states, ..ListJobs::default() }, discarded })
}
