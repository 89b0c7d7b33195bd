//! Lists, replays and purges dead letters.

use super::scope::{Queue, Scope};
use super::{extend_for_javascript, non_empty};
use crate::args::Args;
use crate::failure::{Failure, Result};
use crate::schemas::needs;
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::ConsumedRecord;
use flotilla_client::queue::admin::{Cause, Chosen, DeadLetterDetails, Progress, ReplayTo};
use flotilla_client::traces::Received;
use flotilla_types::{Term, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// The API's limit.
const OFFSETS_PER_REQUEST: usize = 10_000;

pub(super) async fn list(session: &Session, args: &Args) -> Result<Value> {
    let scope = Scope::read(args)?;
    let filter = args.optional("filter", |arg| arg.text())?.unwrap_or_default();
    let limit = args.optional("limit", |arg| arg.integer(1..=isize::MAX as usize))?.unwrap_or(usize::MAX);
    let Queue { admin, group, topics, .. } = scope.resolve(session).await?;
    let mut letters: Vec<DeadLetterDetails> = Vec::new();
    for topic in &topics {
        letters.extend(admin.describe_dead_letters(&group, topic, &filter, limit).await?.0);
    }
    if topics.len() > 1 {
        letters.sort_by_key(|details| details.letter.dead_lettered);
        letters.truncate(limit);
    }
    let records = letters.iter_mut().map(take_record).collect::<Result<Vec<_>>>()?;
    session.schemas.prepare(session.client().await?, needs(&records)).await;
    Ok(Value::list(letters.into_iter().zip(records).map(|(details, record)| to_value(args, details, record))))
}

/// Replays or purges.
pub(super) async fn remove(session: &Session, args: &Args, replays: bool) -> Result<Value> {
    let scope = Scope::read(args)?;
    let offsets = args.optional("stored_offsets", |arg| arg.list(|item| item.offset()))?;
    let has_offsets = offsets.is_some();
    let requests = match (offsets, args.optional("filter", |arg| arg.text())?) {
        (Some(_), Some(_)) => {
            return Err(Failure::invalid("both a filter and dead letters are given; pass only one"));
        }
        (None, filter) => vec![Chosen::Filter(filter.unwrap_or_default())],
        (Some(offsets), None) => {
            let distinct = Vec::from_iter(BTreeSet::from_iter(offsets));
            distinct.chunks(OFFSETS_PER_REQUEST).map(|part| Chosen::Offsets(part.to_vec())).collect()
        }
    };
    let to = if args.flag("republish")? { ReplayTo::Topic } else { ReplayTo::Group };
    let rate = args.optional("rate", |arg| arg.integer(1..=1_000_000_000))?.unwrap_or(0);
    let dry_run = args.flag("dry_run")?;
    let Queue { admin, group, topics, .. } = scope.resolve(session).await?;
    if has_offsets && topics.len() > 1 {
        return Err(Failure::invalid(format!(
            "queue {group} reads the topics {}, whose dead letters can have equal stored offsets; pass one topic and the group",
            topics.join(", ")
        )));
    }
    let requests: Vec<(&String, &Chosen)> =
        topics.iter().flat_map(|topic| requests.iter().map(move |chosen| (topic, chosen))).collect();
    let (mut total, mut failures, mut has_started) =
        (Progress::default(), BTreeMap::<String, u64>::new(), false);
    let work = async {
        for (topic, chosen) in requests {
            let mut run = match replays {
                true => admin.replay_dead_letters(&group, topic, chosen, to, rate, dry_run).await?,
                false => admin.purge_dead_letters(&group, topic, chosen, dry_run).await?,
            };
            let before = total;
            while let Some(Progress { matched, done, failed }) = run.next().await? {
                has_started = true;
                total.matched = before.matched + matched;
                (total.done, total.failed) = (before.done + done, before.failed + failed);
            }
            run.failures()
                .iter()
                .for_each(|(cause, count)| *failures.entry(cause.clone()).or_default() += count);
        }
        Ok(())
    };
    let result: Result<()> = work.await;
    result
        .map_err(|failure| Failure { outcome_unknown: failure.outcome_unknown || has_started, ..failure })?;
    let failures = failures
        .into_iter()
        .map(|(cause, count)| structure!(DeadLetterFailure { cause: cause, count: count }));
    Ok(structure! { DeadLetterProgress {
        matched: total.matched, done: total.done, failed: total.failed, failures: Value::list(failures),
    }})
}

/// Moves the content of a letter into a record with its original position.
fn take_record(details: &mut DeadLetterDetails) -> Result<ConsumedRecord> {
    let it = &mut details.letter;
    let content = it.record.as_mut().map(std::mem::take).unwrap_or_default();
    Ok(ConsumedRecord {
        topic: TopicName::new(&it.topic)
            .map_err(|error| Failure::unavailable(format!("invalid response: {error}")))?,
        partition: it.partition,
        offset: it.offset,
        leader_epoch: Term(0),
        timestamp: content.timestamp.unwrap_or_default(),
        key: content.key,
        value: content.value,
        headers: content.headers,
        message_id: content.message_id,
        producer: None,
        received: Received::new(details.times, details.schema_id),
    })
}

fn to_value(args: &Args, details: DeadLetterDetails, record: ConsumedRecord) -> Value {
    let it = details.letter;
    let letter = structure! { DeadLetter {
        record: record, group: it.group_id, cause: if it.cause == Cause::Unknown { "UNSPECIFIED" } else { it.cause.name() },
        reason: it.reason, attempts: it.delivery_count, dead_lettered_at: Value::Time(it.dead_lettered.unwrap_or(0)),
        stored_offset: it.stored_offset, stack: details.stack,
    }};
    let more = [
        ("first_delivery", Value::time(it.first_delivery)),
        ("trace_id", non_empty(it.trace_id).into()),
        ("has_content", it.record.is_some().into()),
    ];
    extend_for_javascript(args, letter, more)
}
