//! `flotilla queue receive` without a settlement flag, for topics that the group does not exist in. A worker would create
//! the group there, so the records are read as a consumer reads them.

use super::worker::{Membership, POLL_INTERVAL, write_record};
use crate::exit::Failed;
use crate::record_writer::Writer;
use crate::session::Session;
use crate::stdout::print_records;
use crate::stop::{IdleTimer, check_readable};
use flotilla_client::{Admin, ConsumerOptions, Filter, Position};
use flotilla_types::Reason;
use std::time::Duration;

/// The default idle timeout of a preview.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Prints at most `most` records of the topics that the group does not exist in. Returns their number, and the other
/// topics.
pub(super) async fn run(
    session: &Session,
    membership: &Membership,
    topics: &[String],
    writer: &Writer,
    (most, idle): (u64, Option<Duration>),
) -> Result<(u64, Vec<String>), Failed> {
    let (group, mut filter) = (&membership.group, membership.filter.without_warnings()?);
    let client = session.client().await?;
    let existing = match client.admin().queue_group_with_settings(group).await {
        Ok((found, settings)) => {
            let current = settings.filter.as_deref();
            if filter.is_some_and(|requested| Some(requested.as_str()) != current) {
                // The leaders refuse the worker, without adding the group to a topic.
                return Ok((0, topics.to_vec()));
            }
            let unsupported = |error| Failed::Usage(format!("cannot apply the group's filter: {error}"));
            filter = current.map(Filter::parse).transpose().map_err(unsupported)?;
            found.topics
        }
        Err(error) if error.reason() == Some(Reason::NotFound) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let (known, unknown) = split_topics(&client.admin(), group, topics, &existing).await?;
    if unknown.is_empty() {
        return Ok((0, known));
    }
    if membership.canary {
        let topics = unknown.join(", ");
        return Err(Failed::Usage(format!(
            "--canary: queue group {group} does not exist in {topics}; create it with `flotilla queue create`"
        )));
    }
    if session.shows_progress() {
        eprintln!(
            "queue group {group} does not exist in {}: showing the oldest records without creating it",
            unknown.join(", ")
        );
    }
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.set_filter(filter);
    for topic in &unknown {
        consumer.assign_topic(topic, Position::Start).await?;
    }
    let mut shown = 0;
    let timeout = idle.unwrap_or(IDLE_TIMEOUT);
    let mut timer = IdleTimer::start(session, Some(timeout))?;
    while shown < most {
        let records = consumer.poll_up_to((most - shown) as usize, timeout.min(POLL_INTERVAL)).await?;
        let now = session.clock.monotonic();
        if records.is_empty() {
            let Some(errors) = timer.poll(now, || consumer.is_idle(), || consumer.trouble()) else {
                continue;
            };
            check_readable(&errors)?;
            break;
        }
        timer.restart(now);
        for record in &records {
            writer.prepare(&client.admin(), record).await?;
        }
        let mut out = Vec::new();
        records.iter().for_each(|record| write_record(writer, record, (1, 1), &mut out));
        print_records(&out)?;
        shown += records.len() as u64;
    }
    Ok((shown, known))
}

/// The topics that the group exists in, and the others.
async fn split_topics(
    admin: &Admin,
    group: &str,
    topics: &[String],
    existing: &[String],
) -> Result<(Vec<String>, Vec<String>), Failed> {
    let (known, mut unknown): (Vec<String>, Vec<String>) =
        topics.iter().cloned().partition(|topic| existing.contains(topic));
    unknown.sort();
    unknown.dedup();
    for topic in &unknown {
        // A partition without a leader may have the group.
        for partition in admin.queue_stats(group, Some(topic)).await? {
            partition.depth?;
        }
    }
    Ok((known, unknown))
}
