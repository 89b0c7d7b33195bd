//! `flotilla consume -g`: as a member of a group. A line is written and flushed first, and committed
//! then, so what was seen may come again after a crash, and nothing is left out.
//!
//! Whatever stops the member, it leaves the group: what was written is committed, and other members take over at once.

use super::printed::Printed;
use super::{Arguments, idle};
use crate::existence::{require, require_topics};
use crate::exit::Failed;
use crate::hints::{Hints, partition_hints};
use crate::record_writer::Writer;
use crate::session::Session;
use crate::signals::Signals;
use crate::stdout::drain_records;
use crate::stop::{IdleTimer, check_count, check_readable, requested};
use crate::warnings::warn;
use flotilla_client::groups::{Event, OffsetReset, State};
use flotilla_client::{Admin, GroupConsumer, GroupOptions};
use futures::StreamExt;
use std::time::Duration;

/// What holds for members only.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Consumer group options")]
pub struct Membership {
    /// Consume as a member of this group. Members share the partitions and commit the offsets of printed records
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::consumer_groups())]
    pub group: Option<String>,
    /// Instance id for static membership. A member that restarts within its session timeout keeps its partitions
    #[arg(long, value_name = "NAME", requires = "group")]
    instance_id: Option<String>,
    /// Partition assignment strategy: uniform or range
    #[arg(long, value_name = "NAME", requires = "group")]
    assignor: Option<String>,
    /// Treat the topic as a regular expression that must match the whole name. Topics that are created later also match
    #[arg(long, requires = "group")]
    regex: bool,
    /// Interval between offset commits, at least 10ms [default: 1s]
    #[arg(long, value_parser = crate::args::duration, value_name = "TIME", requires = "group")]
    commit_interval: Option<Duration>,
}

/// Where a partition begins that the group has no offset of.
fn reset(text: &str) -> Result<OffsetReset, Failed> {
    match text {
        "start" => Ok(OffsetReset::Earliest),
        "end" => Ok(OffsetReset::Latest),
        "fail" => Ok(OffsetReset::Fail),
        _ => Err(Failed::Usage(format!(
            "-o {text}: expected start, end or fail with --group. A group resumes from its committed offsets; \
             use `flotilla group seek` to reset them"
        ))),
    }
}

/// How often what was printed is committed, unless told otherwise.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The client library raises shorter intervals to this one.
const COMMIT_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How long a poll waits, so that hints and timeouts are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Runs `consume -g`.
pub async fn run(session: &Session, group: &str, arguments: &Arguments) -> Result<(), Failed> {
    let writer = arguments.reading.printing.writer()?;
    if arguments.until_end || !arguments.reading.partitions.is_empty() {
        let message = "--until-end and --partition cannot be used with --group, because the group assigns the partitions";
        return Err(Failed::Usage(message.to_owned()));
    }
    let filter = arguments.reading.filter.filter()?;
    let membership = &arguments.membership;
    let options = GroupOptions {
        consumer: arguments.reading.options(),
        offset_reset: reset(&arguments.offset)?,
        instance_id: membership.instance_id.clone(),
        client_id: format!("flotilla-{}", std::process::id()),
        auto_commit: Some(membership.commit_interval.unwrap_or(COMMIT_INTERVAL)),
        ..GroupOptions::default()
    };
    if membership.commit_interval.is_some_and(|interval| interval < COMMIT_INTERVAL_MIN) {
        warn(&format!("--commit-interval is below the minimum; using {COMMIT_INTERVAL_MIN:?}"));
    }
    let client = session.client().await?;
    let admin = client.admin();
    // A service may start before its topic is created.
    for topic in named_topics(arguments) {
        if require(|| admin.topic(topic)).await.is_err() {
            warn(&format!("topic {topic} does not exist; it will be consumed once it is created"));
        }
    }
    let mut builder = client.group(group).options(options);
    builder = match (membership.regex, arguments.topics.as_slice()) {
        (false, topics) => builder.topics(topics),
        (true, [pattern]) => builder.pattern(pattern),
        (true, _) => return Err(Failed::Usage("--regex requires exactly one pattern".to_owned())),
    };
    if let Some(filter) = filter {
        builder = builder.filter(filter);
    }
    if let Some(assignor) = &membership.assignor {
        builder = builder.assignor(assignor);
    }
    let mut signals = Signals::new()?;
    let mut consumer = builder.start()?;
    let mut printed = Printed::default();
    let telling = session.shows_progress().then(|| tell(group.to_owned(), consumer.events()));
    let telling = async move {
        match telling {
            Some(telling) => telling.await,
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        ended = follow(session, &mut consumer, &admin, &writer, arguments, &mut printed) => ended,
        stopped = requested(&mut signals) => Err(stopped),
        () = telling => Ok(()),
    };
    printed.prune(&consumer);
    let has_failed = printed.is_incomplete || matches!(ended, Err(Failed::Cluster(_)));
    let closed = if has_failed {
        consumer.abandon().await
    } else {
        consumer.mark_processed();
        consumer.close().await
    };
    if let (Err(Failed::Interrupted | Failed::Io(_)), Err(error)) = (&ended, &closed) {
        warn(&format!("printed records may be delivered again: {error}"));
    }
    ended?;
    closed?;
    let received = printed.records;
    printed.verify(&admin, group).await?;
    check_count(received, arguments.num, arguments.idle_timeout)
}

fn named_topics(arguments: &Arguments) -> &[String] {
    if arguments.membership.regex { &[] } else { &arguments.topics }
}

async fn follow(
    session: &Session,
    consumer: &mut GroupConsumer,
    admin: &Admin,
    writer: &Writer,
    arguments: &Arguments,
    printed: &mut Printed,
) -> Result<(), Failed> {
    let mut left = arguments.num;
    let mut timer = IdleTimer::start(session, arguments.idle_timeout)?;
    let mut hints = Hints::new(session);
    let mut out = Vec::with_capacity(1 << 16);
    while left != Some(0) {
        let most = left.map_or(MOST_AT_ONCE, |left| left.min(MOST_AT_ONCE as u64) as usize);
        let wait = arguments.idle_timeout.unwrap_or(LOOK_EVERY).min(LOOK_EVERY);
        // Asking says that what was printed may be committed.
        let records = consumer.poll_up_to(most, wait).await?;
        for truncation in consumer.take_truncations() {
            warn(&truncation.to_string());
        }
        let now = session.clock.monotonic();
        if records.is_empty() {
            printed.prune(consumer);
            // The time that it takes to join is not idle time.
            if consumer.state() == State::Joining && consumer.heartbeat_error().is_none() {
                timer.restart(now);
            }
            // A failed heartbeat is retried for as long as a failed fetch.
            let expired = timer.poll_with(
                now,
                || consumer.is_idle(),
                || (consumer.trouble(), consumer.heartbeat_error()),
                |(errors, failure)| !errors.is_empty() || failure.is_some(),
            );
            if let Some((errors, failure)) = expired {
                require_topics(admin, named_topics(arguments)).await?;
                check_readable(&errors)?;
                return failure.map_or(Ok(()), |error| Err(error.into()));
            }
            if hints.is_due(session) {
                hints.print_if_changed(idle_hints(session, consumer, admin, named_topics(arguments)).await);
            }
            continue;
        }
        timer.restart(now);
        // These records must not be committed after an error, or after a signal during a schema request.
        printed.is_incomplete = true;
        for record in &records {
            writer.prepare(admin, record).await?;
        }
        let processing: Vec<_> = records.iter().map(|record| record.process()).collect();
        records.iter().for_each(|record| writer.write(record, &mut out));
        drain_records(&mut out)?;
        printed.is_incomplete = false;
        printed.add(&records);
        drop(processing); // what is shown is processed
        if let Some(left) = &mut left {
            *left -= records.len() as u64;
        }
        // A backlog and a slow reader must not delay a stop signal.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Records written between two asks.
const MOST_AT_ONCE: usize = 1_000;

/// Why no records arrive, as far as it can be found out; the same for as long as nothing changes. `topics` are those
/// that were asked for by name.
async fn idle_hints(
    session: &Session,
    consumer: &GroupConsumer,
    admin: &Admin,
    topics: &[String],
) -> Vec<String> {
    if let Some(error) = consumer.heartbeat_error() {
        return vec![format!("waiting for group {}: {error}", consumer.group_id())];
    }
    let mut hints = partition_hints(consumer.trouble());
    let owned = consumer.assignment();
    let is_read = |topic: &String| owned.iter().any(|partition| partition.topic.as_str() == topic);
    if !owned.is_empty() && topics.iter().all(is_read) {
        return hints;
    }
    let described = tokio::time::timeout(LOOK_EVERY, admin.group(consumer.group_id())).await;
    if let Ok(Ok(group)) = described {
        hints.extend(idle::reasons(&group, consumer.member_id(), session.clock.wall()));
    }
    if hints.is_empty() && owned.is_empty() {
        let state = state_name(consumer.state());
        hints
            .push(format!("no partitions assigned: this member of group {} is {state}", consumer.group_id()));
    }
    hints
}

/// Says on stderr what rebalances do.
async fn tell(group: String, events: impl futures::Stream<Item = Event>) {
    let list = |partitions: &[flotilla_client::groups::TopicPartition]| {
        partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    };
    let mut events = std::pin::pin!(events);
    while let Some(event) = events.next().await {
        match event {
            Event::Assigned(partitions) => eprintln!("group {group}: assigned {}", list(&partitions)),
            Event::Revoked(partitions) => eprintln!("group {group}: revoked {}", list(&partitions)),
            Event::Lost { partitions, why } => eprintln!("group {group}: lost {}: {why}", list(&partitions)),
        }
    }
    std::future::pending::<()>().await;
}

/// The state of this member, as shown in hints.
const fn state_name(state: State) -> &'static str {
    match state {
        State::Unsubscribed => "not a member",
        State::Joining => "joining",
        State::Reconciling | State::Acknowledging => "reconciling",
        State::Stable => "stable",
        State::Fenced => "fenced",
        State::PreparingToLeave | State::Leaving => "leaving",
        State::Stale => "stale",
        State::Fatal => "rejected",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_begins_at_the_start_or_the_end_or_not_at_all() {
        assert_eq!(reset("start").unwrap(), OffsetReset::Earliest);
        assert_eq!(reset("end").unwrap(), OffsetReset::Latest);
        assert_eq!(reset("fail").unwrap(), OffsetReset::Fail);
        for text in ["5", "+1", "@-1h", "start:end", "latest"] {
            assert_eq!(reset(text).unwrap_err().code(), 2, "{text}");
        }
    }
}
