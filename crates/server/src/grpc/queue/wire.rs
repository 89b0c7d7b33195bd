//! Queue groups between the wire and the broker. Only form is checked here.

mod policy;

pub(in crate::grpc) use crate::grpc::groups::wire::group_id;
pub(in crate::grpc) use policy::{policy_from_wire, policy_to_wire};

use crate::grpc::count;
use crate::grpc::groups::wire::named;
use flotilla_broker::queue::{
    DeadLetter, Delivery, LetterRun, LetterSelection, ListLetters, Open, Outcome, PartitionStats, Probe,
    Progress, ReplayTo, Settlement, Side, SideStats, StreamOptions, TenantBreaker,
};
use flotilla_broker::{QueuePull, ResolvedQueue};
use flotilla_filter::Filter;
use flotilla_proto::convert::log::offset_from_wire;
use flotilla_proto::convert::queue::rate_from_wire;
use flotilla_proto::convert::{
    self, Invalid, duration_from_wire, duration_to_wire, errors, timestamp_to_wire,
};
use flotilla_proto::v1;
use flotilla_proto::v1::replay_dead_letters_request::Mode;
use flotilla_proto::v1::settle_request;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, MemberId, Offset, Rate, TopicName};
use prost::Message;
use std::time::Duration;

/// An empty name stands for none.
pub fn optional_topic(name: &str) -> Result<Option<TopicName>, Invalid> {
    (!name.is_empty()).then(|| convert::topic_name(name)).transpose()
}

pub fn resolved_to_wire(resolved: ResolvedQueue) -> v1::ResolveQueueResponse {
    v1::ResolveQueueResponse {
        exists: resolved.exists,
        topics: resolved.topics.into_iter().map(String::from).collect(),
        default_topic_error: resolved
            .default_topic
            .as_ref()
            .err()
            .map(|error| errors::to_wire(&error.describe())),
        default_topic: resolved.default_topic.map(String::from).unwrap_or_default(),
    }
}

pub fn pull(wire: v1::PullRequest) -> Result<QueuePull, Invalid> {
    let lease = wire.lease_duration.map(|lease| duration_from_wire("lease_duration", lease));
    Ok(QueuePull {
        group: group_id(&wire.group_id)?,
        topic: optional_topic(&wire.topic)?,
        max_records: count("max_records", wire.max_records)?,
        max_wait: Duration::from_millis(count("max_wait_ms", wire.max_wait_ms)?),
        lease: lease.transpose()?,
        side: side(wire.canary),
    })
}

const fn side(canary: bool) -> Side {
    if canary { Side::Canary } else { Side::Stable }
}

pub fn open(wire: v1::receive_request::Open) -> Result<Open, Invalid> {
    if wire.canary && !wire.report_group {
        return Err(Invalid::new("open.canary", "requires report_group"));
    }
    let partition =
        |p: v1::TopicPartition| Ok((convert::topic_name(&p.topic)?, convert::partition_id(p.partition)?));
    let probe = v1::receive_request::Probe::try_from(wire.probe);
    let probe = match probe.map_err(|_| Invalid::unknown("open.probe", wire.probe))? {
        v1::receive_request::Probe::Unspecified => None,
        v1::receive_request::Probe::FreshOnly => Some(Probe::FreshOnly),
        v1::receive_request::Probe::FreshFirst => Some(Probe::FreshFirst),
    };
    let member = Some(wire.member_id).filter(|member| !member.is_empty());
    let member = member.map(|member| named("open.member_id", MemberId::new(&member)));
    Ok(Open {
        group: group_id(&wire.group_id)?,
        member: member.transpose()?,
        partitions: wire.partitions.into_iter().map(partition).collect::<Result<_, Invalid>>()?,
        held: wire.held,
        filter: filter_from_wire("open.filter", wire.filter)?,
        options: StreamOptions {
            confirms_start: wire.confirms_start,
            report_group: wire.report_group,
            report_idle: wire.report_idle,
            require_group: wire.require_group,
            tenant_breaker: wire
                .tenant_breaker
                .filter(|breaker| breaker.failures != 0)
                .map(tenant_breaker)
                .transpose()?,
            probe,
            side: side(wire.canary),
            sequence: wire.sequence,
            credit_limits: wire.credit_limits,
            report_cancelled: wire.report_cancelled,
            report_breaker: wire.report_breaker,
        },
    })
}

fn tenant_breaker(wire: v1::receive_request::TenantBreaker) -> Result<TenantBreaker, Invalid> {
    let time = |field, value: Option<_>, default| match value
        .map(|value| duration_from_wire(field, value))
        .transpose()?
    {
        Some(time) if time > Duration::from_secs(3600) => Err(Invalid::new(
            field,
            format!("is {}, expected at most 1h", flotilla_types::duration::format(time)),
        )),
        time => Ok(time.unwrap_or(default)),
    };
    let pause = time("open.tenant_breaker.pause", wire.pause, Duration::from_secs(1))?;
    let pause_max =
        time("open.tenant_breaker.pause_max", wire.pause_max, pause.max(Duration::from_secs(60)))?;
    Ok(TenantBreaker { failures: count("open.tenant_breaker.failures", wire.failures)?, pause, pause_max })
}

pub fn filter_from_wire(field: &'static str, wire: Option<v1::Filter>) -> Result<Option<Filter>, Invalid> {
    crate::grpc::filter::from_wire(wire).map_err(|error| Invalid::new(field, format!("is invalid: {error}")))
}

pub fn settlement(wire: settle_request::Settlement) -> Result<Settlement, Invalid> {
    let outcome = match settle_request::Outcome::try_from(wire.outcome) {
        Ok(settle_request::Outcome::Unspecified) => return Err(Invalid::missing("settlement.outcome")),
        Ok(settle_request::Outcome::Ack) => Outcome::Acknowledge,
        Ok(settle_request::Outcome::Release) => Outcome::Release,
        Ok(settle_request::Outcome::Retry) => Outcome::Retry,
        Ok(settle_request::Outcome::Reject) => Outcome::Reject,
        Ok(settle_request::Outcome::Extend) => Outcome::Extend,
        Err(_) => return Err(Invalid::unknown("settlement.outcome", wire.outcome)),
    };
    let delay = wire.delay.map(|delay| duration_from_wire("settlement.delay", delay)).transpose()?;
    Ok(Settlement {
        id: wire.delivery_id,
        outcome,
        delay,
        reason: flotilla_broker::queue::with_stack(wire.reason, &wire.stack),
        unprocessed: wire.unprocessed,
    })
}

pub fn delivery_to_wire(delivery: Delivery) -> v1::Delivery {
    v1::Delivery {
        topic: delivery.topic.as_str().to_owned(),
        partition: delivery.partition.get() as i32,
        offset: delivery.offset.get() as i64,
        delivery_id: delivery.id,
        delivery_count: delivery.delivery_count as i32,
        acquire_count: delivery.acquire_count as i32,
        lease_expires: Some(timestamp_to_wire(delivery.lease_expires)),
        timestamp_ms: delivery.timestamp,
        // What cannot be read became a dead letter.
        record: v1::Record::decode(delivery.record).ok(),
        schema_id: delivery.schema_id,
        confirm_start: delivery.confirm_start,
        priority: delivery.priority.map(i32::from),
        tenant: delivery.tenant,
    }
}

pub fn list(wire: v1::ListDeadLettersRequest) -> Result<(GroupId, TopicName, ListLetters), Invalid> {
    // A token is the place of a dead letter: clients that look for one begin there.
    let from = match wire.page_token.as_str() {
        "" => Offset(0),
        token => {
            let read = token.parse().map(Offset);
            read.map_err(|_| Invalid::new("page_token", "is not a token from a previous response"))?
        }
    };
    let page_size = count("page_size", wire.page_size)?;
    let list = ListLetters { filter: wire.filter, page_size, from, ..ListLetters::default() };
    Ok((group_id(&wire.group_id)?, convert::topic_name(&wire.topic)?, list))
}

pub fn letter_to_wire(letter: DeadLetter) -> v1::DeadLetter {
    let correlation_id = letter.correlation_id().unwrap_or_default();
    let cause = letter.known_cause().map_or(0, |cause| cause as i32);
    let (stored_in, partition) = letter.stored_in;
    v1::DeadLetter {
        schema_id: letter.schema_id,
        topic: letter.topic.as_str().to_owned(),
        partition: letter.partition.get() as i32,
        offset: letter.offset.get() as i64,
        group_id: letter.group.into(),
        cause,
        reason: letter.reason,
        stack: letter.stack,
        delivery_count: letter.attempts as i32,
        first_delivery: letter.first_delivery.map(timestamp_to_wire),
        dead_lettered: Some(timestamp_to_wire(letter.at)),
        trace_id: letter.trace_id,
        correlation_id,
        timestamp_ms: Some(letter.timestamp),
        deliver_at_ms: letter.deliver_at,
        expire_at_ms: letter.expire_at,
        record: v1::Record::decode(letter.record).ok().filter(|_| letter.is_copy),
        stored_in: Some(v1::TopicPartition {
            topic: stored_in.as_str().to_owned(),
            partition: partition.get() as i32,
        }),
        stored_offset: letter.stored_offset.get() as i64,
    }
}

/// Group, topic, filter and offsets, as both calls have them.
type Which = (String, String, String, Vec<i64>);

fn selection((group, topic, filter, offsets): Which) -> Result<LetterSelection, Invalid> {
    let offsets = offsets.into_iter().map(|offset| offset_from_wire("stored_offsets", offset));
    Ok(LetterSelection {
        group: group_id(&group)?,
        topic: convert::topic_name(&topic)?,
        filter,
        offsets: offsets.collect::<Result<_, _>>()?,
    })
}

pub struct Replay {
    pub selection: LetterSelection,
    pub to: ReplayTo,
    pub rate: Option<Rate>,
    pub validate_only: bool,
}

pub fn replay(wire: v1::ReplayDeadLettersRequest) -> Result<Replay, Invalid> {
    let to = match Mode::try_from(wire.mode) {
        Ok(Mode::Unspecified | Mode::Redeliver) => ReplayTo::Group,
        Ok(Mode::Republish) => ReplayTo::Topic,
        Err(_) => return Err(Invalid::unknown("mode", wire.mode)),
    };
    let rate = match wire.rate {
        Some(rate) => Some(rate_from_wire(rate).map_err(|invalid| {
            let field = if invalid.field.ends_with("period") { "rate.period" } else { "rate" };
            Invalid { field, ..invalid }
        })?),
        None => Rate::per_second(count("records_per_second", wire.records_per_second)?),
    };
    Ok(Replay {
        selection: selection((wire.group_id, wire.topic, wire.filter, wire.stored_offsets))?,
        to,
        rate,
        validate_only: wire.validate_only,
    })
}

pub fn purge(wire: v1::PurgeDeadLettersRequest) -> Result<(LetterSelection, bool), Invalid> {
    let selection = selection((wire.group_id, wire.topic, wire.filter, wire.stored_offsets))?;
    Ok((selection, wire.validate_only))
}

pub fn progress_to_wire(progress: Progress, run: &LetterRun) -> v1::DeadLetterProgress {
    let failure = |(cause, count): (&str, u64)| v1::dead_letter_progress::Failure {
        cause: cause.to_owned(),
        count: count as i64,
    };
    v1::DeadLetterProgress {
        failures: run.failures().map(failure).collect(),
        matched: progress.matched as i64,
        done: progress.done as i64,
        failed: progress.failed as i64,
        finished: progress.is_finished,
    }
}

pub fn stats(wire: &v1::StatsRequest) -> Result<(GroupId, Option<TopicName>), Invalid> {
    Ok((group_id(&wire.group_id)?, optional_topic(&wire.topic)?))
}

fn side_to_wire(side: SideStats) -> v1::stats_response::SideStats {
    v1::stats_response::SideStats {
        workers: side.workers as i64,
        acknowledged: side.acknowledged as i64,
        retried: side.retried as i64,
        rejected: side.rejected as i64,
        released: side.released as i64,
        lease_expired: side.lease_expired as i64,
        processing_time: Some(duration_to_wire(Duration::from_millis(side.processing_ms))),
    }
}

pub fn stats_to_wire(stats: PartitionStats) -> v1::stats_response::PartitionStats {
    let error = stats.summary.as_ref().err().map(errors::to_wire);
    let (past_retention, dropped) =
        stats.summary.as_ref().map_or((0, 0), |of| (of.past_retention, of.dropped));
    let summary = stats.summary.as_ref().ok();
    let depth = summary.map(|summary| summary.depth).unwrap_or_default();
    let sides = summary.and_then(|summary| summary.sides);
    let transaction = summary.and_then(|summary| summary.transaction.as_ref());
    let pending = summary.and_then(|summary| summary.pending_commit.as_ref());
    v1::stats_response::PartitionStats {
        topic: stats.topic.as_str().to_owned(),
        partition: stats.partition.get() as i32,
        error,
        available: depth.available as i64,
        acquired: depth.acquired as i64,
        delayed: depth.delayed as i64,
        blocked: depth.blocked as i64,
        archiving: depth.archiving as i64,
        oldest_age: depth.oldest_age.map(duration_to_wire),
        past_retention: past_retention as i64,
        dropped: dropped as i64,
        in_transaction: depth.in_transaction as i64,
        transactional_id: transaction.map(|open| open.id.to_string()).unwrap_or_default(),
        stable: sides.map(|[stable, _]| side_to_wire(stable)),
        canary: sides.map(|[_, canary]| side_to_wire(canary)),
        pending_commit: pending.map_or(0, |(records, _)| *records as i64),
        pending_transactional_id: pending.map(|(_, open)| open.id.to_string()).unwrap_or_default(),
        unscanned: depth.unscanned as i64,
        paused_until: summary.and_then(|summary| summary.paused_until).map(timestamp_to_wire),
    }
}
