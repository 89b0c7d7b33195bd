//! The recurring schedules of a topic, or of all.

mod change;
mod create;

pub(super) use change::{Change, Delete, Pause, Resume, Run};
pub(super) use create::Create;

use crate::action::Action;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, SCHEDULES};
use crate::ui::{self, Column, Tone};
use flotilla_broker::schedules::{ScheduleInfo, SchedulePage};
use flotilla_types::format::rfc3339;
use flotilla_types::{Permission, TopicName, duration, shell};
use maud::{Markup, html};

pub(super) const ALL: &str = "/console/schedules";
/// The parameter with the schedule's name.
const SCHEDULE: &str = "schedule";
const KEYS: [SortKey<ScheduleInfo>; 1] = [("name", |a, b| a.spec.name.cmp(&b.spec.name))];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let all = of_topic(request, &topic.name).await?;
    let (schedules, pagination) = Listing::new(request, &KEYS)?.page(all.iter().collect());
    let content = if schedules.is_empty() {
        ui::empty("No schedules", "A schedule produces a record to this topic at recurring times.")
    } else {
        table(request, &schedules, false)
    };
    let create = html! {
        @if topic_page::may(request, Permission::Write, &topic.name) {
            a.button href=(topic_page::url(Create::PATH, &topic.name)) { "Create schedule" }
        }
    };
    let command = shell::command("schedule list", &[], &[("--topic", Some(topic.name.as_str()))]);
    let panel = ui::panel("Schedules", content)
        .actions(create)
        .footer(html! { (ui::command(&command)) (pagination) });
    Ok(topic_page::page(request, &topic, SCHEDULES, ui::live("schedules", html! { (panel) })).into())
}

/// The schedules of all topics.
pub(super) async fn show_all(request: &Request) -> Result<Response, Error> {
    let (listing, all) = (
        Listing::new(request, &KEYS)?,
        request.broker.list_schedules(&request.context, SchedulePage::default()).await?,
    );
    let matching = all.iter().filter(|of| listing.matches(|| format!("{} {}", of.spec.name, of.spec.topic)));
    let (schedules, pagination) = listing.page(matching.collect());
    let content = if all.is_empty() {
        ui::empty(
            "No schedules",
            "A schedule sends a job at recurring times. Create one on the tab Schedules of its topic.",
        )
    } else if schedules.is_empty() {
        ui::empty("No matching schedules", "Change or clear the search.")
    } else {
        table(request, &schedules, true)
    };
    let panel = ui::panel("Schedules", content)
        .footer(html! { (ui::command("flotilla schedule list")) (pagination) });
    let body = html! { (listing.search(ALL, "Search names and topics", &[])) (ui::live("schedules", html! { (panel) })) };
    Ok(ui::Page::new("Schedules", body).into())
}

fn may_change(request: &Request, topic: &TopicName) -> bool {
    [Permission::Write, Permission::Alter]
        .into_iter()
        .any(|permission| topic_page::may(request, permission, topic))
}

fn table(request: &Request, schedules: &[&ScheduleInfo], has_topics: bool) -> Markup {
    let has_actions = schedules.iter().any(|schedule| may_change(request, &schedule.spec.topic));
    let labels = std::iter::once("Schedule")
        .chain(has_topics.then_some("Topic"))
        .chain(["Rule", "State", "Next times", "Last run"])
        .chain(has_actions.then_some("Actions"));
    let columns: Vec<Column> = labels.map(Column::text).collect();
    ui::table(
        "Schedules",
        &columns,
        html! { @for schedule in schedules { (row(request, schedule, has_topics, has_actions)) } },
    )
}

async fn of_topic(request: &Request, topic: &TopicName) -> Result<Vec<ScheduleInfo>, Error> {
    let page = SchedulePage { topic: Some(topic), ..SchedulePage::default() };
    Ok(request.broker.list_schedules(&request.context, page).await?)
}

fn row(request: &Request, schedule: &ScheduleInfo, has_topic: bool, has_actions: bool) -> Markup {
    let (spec, is_paused) = (&schedule.spec, schedule.upcoming.is_empty());
    let toggle =
        if is_paused { ("Resume", Change::<Resume>::PATH) } else { ("Pause", Change::<Pause>::PATH) };
    let actions = [toggle, ("Run now", Change::<Run>::PATH), ("Delete", Change::<Delete>::PATH)];
    html! {
        tr data-key=(spec.name) {
            th scope="row" { (spec.name) div.detail { "created by " (ui::text(&schedule.creator)) } }
            @if has_topic { td { a href=(topic_page::url(SCHEDULES, &spec.topic)) { (spec.topic.as_str()) } } }
            td {
                code { (ui::text(&spec.recurrence.to_string())) }
                @if let Some(after) = spec.expire_after { div.detail { "records expire after " (duration::format(after)) } }
            }
            td {
                @if let Some(error) = &schedule.error { (ui::badge(Tone::Danger, "Failing")) div.detail { (ui::text(error)) } }
                @else if is_paused { (ui::badge(Tone::Warning, "Paused")) }
                @else { (ui::badge(Tone::Good, "Active")) }
            }
            td { @for time in &schedule.upcoming { div { (rfc3339(*time)) } } @if is_paused { (ui::missing()) } }
            td {
                @if let Some(time) = schedule.last_run { (crate::group_page::interval(time, request.clock.wall())) " ago" }
                @else { (ui::missing()) }
            }
            @if has_actions {
                td { div.inline {
                    @for (label, path) in actions.into_iter().filter(|_| may_change(request, &spec.topic)) {
                        a href=(topic_page::url(path, &spec.topic).with(SCHEDULE, &spec.name)) { (label) }
                    }
                } }
            }
        }
    }
}
