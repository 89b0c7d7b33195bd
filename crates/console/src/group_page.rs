//! The paths, the header and the tabs that the pages of a group share.

use crate::error::{Error, read_within};
use crate::params::Params;
use crate::request::Request;
use crate::topic_page;
use crate::ui::{self, Page, Tone};
use crate::url::Url;
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::{self, Group};
use flotilla_broker::monitor::{Activity, GroupStatus};
use flotilla_broker::queue::QueueGroup;
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::format::{elapsed, rfc3339};
use flotilla_types::{GroupId, Offset, PartitionId, Permission, Resource, TimestampMs, TopicName};
use maud::{Markup, html};
use std::collections::BTreeSet;
use std::time::Duration;

/// The parameter with the group's name.
pub(crate) const GROUP: &str = "group";

pub(crate) const LIST: &str = "/console/groups";
pub(crate) const QUEUES: &str = "/console/queues";
pub(crate) const EDIT: &str = "/console/queues/edit";
pub(crate) const DELETE_QUEUE: &str = "/console/queues/delete";
pub(crate) const JOB: &str = "/console/queues/job";
pub(crate) const RETRY: &str = "/console/queues/retry";
/// The parameter with a job's address.
pub(crate) const ADDRESS: &str = "job";
/// The first tab of either group type.
pub(crate) const DETAIL: &str = "/console/groups/group";
pub(crate) const LAG: &str = "/console/groups/lag";
pub(crate) const JOBS: &str = "/console/groups/jobs";
pub(crate) const DEAD_LETTERS: &str = "/console/groups/dead-letters";
pub(crate) const EXPLAIN: &str = "/console/groups/explain";
pub(crate) const SEEK: &str = "/console/groups/seek";
pub(crate) const PAUSE: &str = "/console/groups/pause";
pub(crate) const RESUME: &str = "/console/groups/resume";
pub(crate) const CANCEL: &str = "/console/groups/cancel";
pub(crate) const RESCHEDULE: &str = "/console/groups/reschedule";
pub(crate) const DELETE: &str = "/console/groups/delete";

/// Long enough for a leader election, and shorter than the script's timeout for an update.
pub(crate) const LOAD_TIMEOUT: Duration = Duration::from_secs(6);
/// The start of the year 9999. A pause that ends later has no end.
const UNTIL_RESUMED: TimestampMs = 253_370_764_800_000;
const GROUPS_SHOWN: usize = 5;
const TOPICS_SHOWN: usize = 3;
const ACTIONS: [(&str, &str, Permission); 3] = [
    ("Seek", SEEK, Permission::Alter),
    ("Pause delivery", PAUSE, Permission::Alter),
    ("Delete group", DELETE, Permission::Delete),
];

pub(crate) fn url(path: &'static str, group: &GroupId) -> Url {
    Url::new(path).with(GROUP, group)
}

/// A page of one job.
pub(crate) fn job_url(
    path: &'static str,
    group: &GroupId,
    topic: &TopicName,
    (partition, offset): (PartitionId, Offset),
) -> Url {
    url(path, group).with(ADDRESS, RecordPosition { topic: topic.clone(), partition, offset })
}

pub(crate) fn id(params: &Params) -> Result<GroupId, Error> {
    params.required_with(GROUP, GroupId::new)
}

/// A tab of a form's group.
pub(crate) fn back(params: &Params, tab: &'static str) -> Url {
    id(params).map_or(Url::new(LIST), |group| url(tab, &group))
}

/// Whether to offer a link. The broker authorizes the request itself.
pub(crate) fn may(request: &Request, permission: Permission, group: &GroupId) -> bool {
    (permission == Permission::Read || !request.is_read_only)
        && request.broker.may(&request.context, permission, &Resource::group(group.as_str()))
}

/// The requested group.
pub(crate) async fn load(request: &Request) -> Result<AnyGroup, Error> {
    let group = id(&request.params)?;
    with_timeout(request.broker.view_group(&request.context, group)).await
}

/// Fails if the requested group is a consumer group.
pub(crate) async fn load_queue(request: &Request) -> Result<QueueGroup, Error> {
    match load(request).await? {
        AnyGroup::Queue(group) => Ok(group),
        AnyGroup::Consumer(group) => Err(Error::invalid(format!(
            "group {} is a consumer group, and only queue groups have jobs",
            group.id
        ))),
    }
}

pub(crate) async fn with_timeout<T>(
    query: impl Future<Output = Result<T, groups::Error>>,
) -> Result<T, Error> {
    read_within(LOAD_TIMEOUT, "the group's coordinator or a partition leader", query).await
}

pub(crate) fn state(status: GroupStatus, is_queue: bool, now: TimestampMs) -> (Tone, &'static str) {
    match (status.activity, is_queue) {
        _ if status.is_failing(now) => (Tone::Danger, "Failing"),
        (Activity::Idle, false) => (Tone::Neutral, "Empty"),
        (Activity::Idle, true) => (Tone::Neutral, "Idle"),
        (Activity::Active, false) => (Tone::Good, "Stable"),
        (Activity::Active, true) => (Tone::Good, "Active"),
        (Activity::Rebalancing, _) => (Tone::Info, "Rebalancing"),
        (Activity::Paused, _) => (Tone::Warning, "Paused"),
    }
}

/// The first few topics, with links to those that exist and that the user may describe.
pub(crate) fn topic_links<'a>(
    request: &Request,
    topics: impl ExactSizeIterator<Item = &'a TopicName>,
) -> Markup {
    let omitted = topics.len().saturating_sub(TOPICS_SHOWN);
    html! {
        @for (index, topic) in topics.take(TOPICS_SHOWN).enumerate() {
            @if index > 0 { ", " }
            (topic_page::link(request, topic.as_str()))
        }
        @if omitted > 0 { " and " (omitted) " more" }
    }
}

/// The first few groups, with links to those that the user may describe.
pub(crate) fn links<'a>(request: &Request, groups: impl ExactSizeIterator<Item = &'a GroupId>) -> Markup {
    let omitted = groups.len().saturating_sub(GROUPS_SHOWN);
    html! {
        @for (index, group) in groups.take(GROUPS_SHOWN).enumerate() {
            @if index > 0 { ", " }
            @if request.broker.may(&request.context, Permission::Describe, &Resource::group(group.as_str())) {
                a href=(url(DETAIL, group)) { (group.as_str()) }
            } @else { (group.as_str()) }
        }
        @if omitted > 0 { " and " (omitted) " more" }
    }
}

/// The interval between a time and now, with the time as its tooltip.
pub(crate) fn interval(time: TimestampMs, now: TimestampMs) -> Markup {
    ui::time(&rfc3339(time), &elapsed(i128::from(time.abs_diff(now)) * 1_000_000))
}

/// `tab` is the path of the current tab.
pub(crate) fn consumer_page(request: &Request, group: &Group, tab: &str, body: Markup) -> Page {
    let now = request.clock.wall();
    let paused_until = group.paused_until.filter(|until| *until > now);
    let header = Header {
        group: &group.id,
        is_queue: false,
        status: GroupStatus {
            activity: Activity::of(group.state, paused_until.is_some()),
            ..GroupStatus::default()
        },
        paused_until,
        topics: group.positions.iter().map(|position| &position.topic).chain(&group.topics).collect(),
        filter: group.filter.as_deref(),
    };
    header.page(request, &[("Members", DETAIL), ("Partitions", LAG), ("Explain", EXPLAIN)], tab, body)
}

pub(crate) fn queue_page(request: &Request, group: &QueueGroup, tab: &str, body: Markup) -> Page {
    let header = Header {
        group: &group.group,
        is_queue: true,
        status: group.status(),
        paused_until: group.paused_until(),
        topics: group.partitions.iter().map(|stats| &stats.topic).collect(),
        filter: None,
    };
    header.page(
        request,
        &[("Queue", DETAIL), ("Jobs", JOBS), ("Dead letters", DEAD_LETTERS), ("Explain", EXPLAIN)],
        tab,
        body,
    )
}

struct Header<'a> {
    group: &'a GroupId,
    is_queue: bool,
    status: GroupStatus,
    paused_until: Option<TimestampMs>,
    topics: BTreeSet<&'a TopicName>,
    filter: Option<&'a str>,
}

impl Header<'_> {
    fn page(&self, request: &Request, tabs: &[(&str, &'static str)], current: &str, body: Markup) -> Page {
        let group = self.group;
        let tabs: Vec<_> = tabs
            .iter()
            .filter(|&&(_, path)| path != DEAD_LETTERS || may(request, Permission::Read, group))
            .filter(|&&(_, path)| {
                path != JOBS
                    || self.topics.iter().any(|topic| topic_page::may(request, Permission::Read, topic))
            })
            .map(|&(label, path)| (label, url(path, group), path == current))
            .collect();
        let (tone, label) = state(self.status, self.is_queue, request.clock.wall());
        // Live updates patch the status but not the actions, so the link that depends on the state is here.
        let status = html! {
            (ui::badge(tone, label))
            @if let Some(until) = self.paused_until {
                span.detail {
                    @if until >= UNTIL_RESUMED { "until it is resumed" } @else { "for another " (interval(until, request.clock.wall())) }
                }
                @if may(request, Permission::Alter, group) { a.button href=(url(RESUME, group)) { "Resume" } }
            }
        };
        let summary = html! {
            @if self.is_queue { "Queue group" } @else { "Consumer group" }
            @if !self.topics.is_empty() { " · reads " (topic_links(request, self.topics.iter().copied())) }
            @if let Some(filter) = self.filter { " · filter " code { (ui::text(filter)) } }
        };
        let actions = html! {
            @if self.is_queue && may(request, Permission::Alter, group) {
                a.button href=(url(EDIT, group)) { "Edit" }
                a.button href=(url(CANCEL, group)) { "Cancel jobs" }
            }
            @for (label, path, permission) in ACTIONS {
                @let (label, path) = if self.is_queue && path == DELETE { ("Delete queue", DELETE_QUEUE) } else { (label, path) };
                @if may(request, permission, group) { a.button href=(url(path, group)) { (label) } }
            }
        };
        let (section, list) = if self.is_queue { ("Queues", QUEUES) } else { ("Groups", LIST) };
        Page::new(group.as_str(), html! { (ui::tabs("Group", &tabs)) (body) })
            .section(list)
            .crumb(section, list)
            .status(status)
            .summary(summary)
            .actions(actions)
    }
}
