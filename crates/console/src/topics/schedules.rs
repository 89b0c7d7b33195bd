//! The recurring schedules of a topic.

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

/// The parameter with the schedule's name.
const SCHEDULE: &str = "schedule";
const KEYS: [SortKey<ScheduleInfo>; 1] = [("name", |a, b| a.spec.name.cmp(&b.spec.name))];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let all = of_topic(request, &topic.name).await?;
    let (schedules, pagination) = Listing::new(request, &KEYS)?.page(all.iter().collect());
    let may_change = [Permission::Write, Permission::Alter]
        .into_iter()
        .any(|permission| topic_page::may(request, permission, &topic.name));
    let content = if schedules.is_empty() {
        ui::empty("No schedules", "A schedule produces a record to this topic at recurring times.")
    } else {
        let labels = ["Schedule", "Rule", "State", "Next times", "Last run"]
            .into_iter()
            .chain(may_change.then_some("Actions"));
        let columns: Vec<Column> = labels.map(Column::text).collect();
        ui::table(
            "Schedules",
            &columns,
            html! { @for schedule in &schedules { (row(request, schedule, may_change)) } },
        )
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

async fn of_topic(request: &Request, topic: &TopicName) -> Result<Vec<ScheduleInfo>, Error> {
    let page = SchedulePage { topic: Some(topic), ..SchedulePage::default() };
    Ok(request.broker.list_schedules(&request.context, page).await?)
}

fn row(request: &Request, schedule: &ScheduleInfo, may_change: bool) -> Markup {
    let (spec, is_paused) = (&schedule.spec, schedule.upcoming.is_empty());
    let toggle =
        if is_paused { ("Resume", Change::<Resume>::PATH) } else { ("Pause", Change::<Pause>::PATH) };
    let actions = [toggle, ("Run now", Change::<Run>::PATH), ("Delete", Change::<Delete>::PATH)];
    html! {
        tr data-key=(spec.name) {
            th scope="row" { (spec.name) div.detail { "created by " (ui::text(&schedule.creator)) } }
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
            @if may_change {
                td { div.inline {
                    @for (label, path) in actions {
                        a href=(topic_page::url(path, &spec.topic).with(SCHEDULE, &spec.name)) { (label) }
                    }
                } }
            }
        }
    }
}
