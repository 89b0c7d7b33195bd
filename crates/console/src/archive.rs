//! The archive: its status and problems, the unfinished restores, and the recent restore points.

use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::route::{Route, Section};
use crate::ui::{self, Column, Page, Tone};
use flotilla_broker::archive::{ArchiveStatus, PointSummary, RestoreStatus};
use flotilla_types::format::rfc3339;
use flotilla_types::{TimestampMs, duration, shell};
use maud::{Markup, html};
use std::time::Duration;

const POINTS_SHOWN: u32 = 10;
/// The status is needed most while the bucket does not respond, so the page waits only this long for the points.
const POINTS_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const SECTION: Section = Section {
    label: "Archive",
    icon: ui::Icon::Archive,
    key: 'b',
    describes_cluster: true,
    routes: &[Route::get("/console/archive", |request| Box::pin(show(request)))],
};

/// The page is not live, because each load sends requests to the bucket.
async fn show(request: &Request) -> Result<Response, Error> {
    let status = request.broker.archive_status(&request.context).await?;
    let points = if status.url.is_some() { Some(points(request).await) } else { None };
    let body = html! {
        @if !status.problems.is_empty() {
            (ui::notice(Tone::Warning, "Problems", html! { @for problem in &status.problems { p { (ui::text(problem)) } } }))
        }
        @if !status.warnings.is_empty() {
            (ui::notice(Tone::Warning, "Warnings", html! { @for warning in &status.warnings { p { (ui::text(warning)) } } }))
        }
        (ui::panel("Status", summary(&status, request.clock.wall())).footer(ui::command("flotilla archive status")))
        @if !status.restores.is_empty() {
            (ui::panel("Unfinished restores", restores(&status.restores)).note("Restored data is read-only"))
        }
        @if let Some(points) = points {
            (ui::panel("Recent restore points", points).footer(ui::command("flotilla archive list")))
        }
    };
    Ok(Page::new("Archive", body).summary("Continuous backup and tiered storage").into())
}

fn summary(status: &ArchiveStatus, now: TimestampMs) -> Markup {
    let Some(url) = &status.url else {
        let remedy = html! { "Set " code { "archive.url" } " on every node to back up the cluster." };
        return ui::empty("No archive is configured", remedy);
    };
    let with_age = |point: &PointSummary| {
        let age = Duration::from_millis(now.saturating_sub(point.time).max(0) as u64);
        let label = format!("{} ago", duration::format_age(age));
        html! { (point.number) ", " (ui::time(&rfc3339(point.time), &label)) }
    };
    ui::properties(html! {
        (ui::property("Location", ui::text(url)))
        (ui::property("Last complete restore point", status.last_complete.as_ref().map_or_else(ui::missing, with_age)))
        (ui::property("Last verified restore point", status.last_verified.as_ref().map_or_else(ui::missing, with_age)))
        (ui::property("Interval", duration::format(status.interval)))
        (ui::property("Retention", duration::format(status.retention)))
    })
}

fn restores(restores: &[RestoreStatus]) -> Markup {
    let columns = [
        Column::text("Topic"),
        Column::text("Restore point"),
        Column::number("Partitions"),
        Column::number("Readable"),
        Column::number("Replicated"),
        Column::text("Finish with"),
    ];
    let rows = html! {
        @for restore in restores {
            @let topic = restore.topic.as_ref().map(|name| name.as_str());
            @let option = topic.map(|name| ("--topic", Some(name)));
            tr {
                th scope="row" { (ui::text(topic.unwrap_or("The whole cluster"))) }
                td { (restore.point) div.detail { (rfc3339(restore.time)) } }
                td.number { (ui::number(restore.partitions.into())) }
                td.number { (ui::number(restore.readable.into())) }
                td.number { (ui::number(restore.replicated.into())) }
                td { code { (shell::command("archive finish", &[], option.as_slice()).trim_end()) } }
            }
        }
    };
    ui::table("Unfinished restores", &columns, rows)
}

async fn points(request: &Request) -> Markup {
    const UNAVAILABLE: &str = "The restore points are unavailable";
    if !request.broker.may_use_archive(&request.context) {
        return ui::empty("Hidden by ACLs", "Listing restore points requires admin on the cluster.");
    }
    let list = request.broker.list_restore_points(&request.context, None, (None, None), POINTS_SHOWN);
    let points = match tokio::time::timeout(POINTS_TIMEOUT, list).await {
        Ok(Ok(page)) => page.points,
        Ok(Err(error)) => return ui::error(UNAVAILABLE, ui::text(&Error::from(error).failure.message)),
        Err(_) => return ui::error(UNAVAILABLE, "The bucket did not respond in time."),
    };
    if points.is_empty() {
        return ui::empty("No restore points", "The cluster writes one in each interval.");
    }
    let columns = [
        Column::text("Number"),
        Column::text("Time"),
        Column::number("Topics"),
        Column::number("Partitions"),
        Column::text("State"),
    ];
    ui::table("Recent restore points", &columns, html! { @for point in &points { (point_row(point)) } })
}

fn point_row(point: &PointSummary) -> Markup {
    let (tone, state) = match (point.time, point.partial_shards) {
        (0, _) => (Tone::Danger, "Unreadable"),
        (_, 0) => (Tone::Good, "Complete"),
        _ => (Tone::Warning, "Partial"),
    };
    html! {
        tr {
            th scope="row" { (point.number) }
            td { @if point.time == 0 { (ui::missing()) } @else { (rfc3339(point.time)) } }
            td.number { (ui::number(point.topics.into())) }
            td.number { (ui::number(point.partitions.into())) }
            td { (ui::badge(tone, state)) @for problem in &point.problems { div.detail { (ui::text(problem)) } } }
        }
    }
}
