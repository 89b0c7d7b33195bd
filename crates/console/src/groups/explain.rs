//! Why a group is not making progress: its findings by cause, with a remedy for each cause.

use crate::error::Error;
use crate::group_page::{self, EXPLAIN};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Tone};
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::{Finding, cause};
use flotilla_types::{GroupId, TimestampMs, shell};
use maud::{Markup, html};

/// For each cause.
const FINDINGS_SHOWN: usize = 10;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let id = group_page::id(&request.params)?;
    let command = shell::command("group explain", &[id.as_str()], &[]);
    let group = group_page::load(request).await?;
    let findings = match &group {
        AnyGroup::Consumer(_) => {
            group_page::with_timeout(request.broker.explain_group(&request.context, id.clone())).await
        }
        AnyGroup::Queue(queue) => Ok(request.broker.explain_queue(queue)),
    };
    let content = match findings {
        Ok(findings) => causes(&id, findings, request.clock.wall()),
        Err(error) => html! { (error) },
    };
    let body = ui::live("findings", html! { (ui::panel("Findings", content).footer(ui::command(&command))) });
    let page = match &group {
        AnyGroup::Consumer(group) => group_page::consumer_page(request, group, EXPLAIN, body),
        AnyGroup::Queue(group) => group_page::queue_page(request, group, EXPLAIN, body),
    };
    Ok(page.into())
}

fn causes(group: &GroupId, mut findings: Vec<Finding>, now: TimestampMs) -> Markup {
    if findings.is_empty() {
        return ui::empty(
            "Nothing blocks this group",
            "If its lag grows, add consumers or reduce their processing time.",
        );
    }
    findings.sort_by(|a, b| a.cause.cmp(&b.cause));
    html! {
        @for run in findings.chunk_by(|a, b| a.cause == b.cause) {
            @let (tone, remedy) = advice(&run[0].cause);
            div.finding data-key=(run[0].cause) {
                h3 { (ui::badge(tone, &run[0].cause)) }
                div {
                    @for finding in run.iter().take(FINDINGS_SHOWN) { (line(finding, now)) }
                    @if run.len() > FINDINGS_SHOWN { p { "and " (run.len() - FINDINGS_SHOWN) " more" } }
                    p.muted { (remedy) }
                    @if run[0].cause == cause::OPEN_TRANSACTION {
                        p { a href=(crate::transactions::of_group(group)) { "Show the transactions" } }
                    }
                }
            }
        }
    }
}

fn line(finding: &Finding, now: TimestampMs) -> Markup {
    html! {
        p {
            @if let Some((topic, partition)) = finding.partition.as_ref().filter(|_| finding.cause != cause::NO_TOPIC) {
                code { (topic.as_str()) "/" (partition.get()) } " "
            }
            (ui::text(&finding.detail))
            @if let Some(since) = finding.since { span.muted { " · for " (group_page::interval(since, now)) } }
        }
    }
}

fn advice(name: &str) -> (Tone, &'static str) {
    use Tone::{Danger, Info, Warning};
    match name {
        cause::NO_LEADER => (Danger, "Check the cluster's health, and start the nodes that are offline."),
        cause::MAX_BACKLOG => (Danger, "Add consumers, seek forward, or raise the topic's max_backlog."),
        cause::FAILING => (
            Danger,
            "Read the errors on the tab Queue. Pause the queue to save attempts while you fix their cause.",
        ),
        cause::NO_MEMBERS => (Warning, "Start a consumer or worker, or delete the group if it is unused."),
        cause::NOT_SUBSCRIBED => {
            (Warning, "Start a consumer or worker for this topic, if the group still needs it.")
        }
        cause::NO_TOPIC => (Warning, "Create the topic, or correct the subscription."),
        cause::UNREVOKED => {
            (Warning, "Check the owner's process. Stopping it is faster than the rebalance timeout.")
        }
        cause::AWAY => (Warning, "Restart the static member, or wait for its session to expire."),
        cause::NOT_POLLING | cause::UNACKNOWLEDGED => {
            (Warning, "Check the owner's process and the partition's next record.")
        }
        cause::OPEN_TRANSACTION => (Warning, "Commit or abort the transaction, or wait for its timeout."),
        cause::PAUSED => (Warning, "Resume the group, or wait for the pause to end."),
        cause::CANARY => (Warning, "Start the missing workers, or change the canary share."),
        cause::MAX_IN_FLIGHT => {
            (Warning, "Check that the workers settle their records, or raise max_in_flight.")
        }
        cause::NO_CREDIT => (Warning, "Check the workers' logs and the services that they depend on."),
        cause::KEY_BLOCKED => (Warning, "Fix or skip the earlier record."),
        cause::TENANT_LIMIT => {
            (Info, "Raise max_in_flight_per_tenant if tenants should use the idle workers.")
        }
        cause::TENANT_FAILING => (
            Warning,
            "Check the last errors of the retrying jobs. Fix their cause, or cancel the tenant's jobs.",
        ),
        cause::BREAKER_OPEN => (Warning, "Fix the handler's error. Deliveries resume when a probe succeeds."),
        cause::ISOLATED => (
            Warning,
            "Check why the job's workers crashed. Use a longer lease, add a worker, or cancel the job.",
        ),
        cause::SCHEDULE_FAILING => (Warning, "Fix the cause, or pause the schedule."),
        cause::RESTORING => (Warning, "Check the restored records, and finish the restore."),
        cause::UNASSIGNED => {
            (Info, "Wait for the rebalance. If this persists, check the next owner's process.")
        }
        cause::THROTTLED => (Info, "Raise or remove the group's max_rate."),
        cause::DELAYED => (Info, "Unless the records are scheduled, check the workers' logs for failures."),
        cause::ARCHIVING => (Info, "If this persists, check the health and limits of the dead-letter topic."),
        _ => (Warning, "A newer node reported this cause. Open the console of that node."),
    }
}
