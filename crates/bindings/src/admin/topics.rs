//! Creates, describes, updates and deletes topics, and lists their offsets.

use super::{changes, connect, existing, exists, given, is_given, retry};
use crate::args::{Args, DAY, SECOND};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::admin::{Change, TopicDescription};
use flotilla_client::{Isolation, NewTopic, OffsetQuery, TopicUpdate};
use flotilla_types::topic::{Cleanup, Retention, TopicSettings};

/// The options that are fields of the topic's configuration.
const CONFIG: [&str; 5] = ["retention", "retention_bytes", "max_batch_bytes", "dedup_window", "cleanup"];

/// A count of 0 was not given.
pub(super) fn options(args: &Args, topic: String) -> Result<(NewTopic, TopicSettings)> {
    let count = |name, max| given(args, name, |arg| arg.integer(1..=max)).map(Option::unwrap_or_default);
    let mut new = NewTopic::new(topic, count("partitions", 10_000)?, count("replication_factor", 7)?);
    let labels = given(args, "labels", |arg| arg.pairs(|key, value| Ok((key.string()?, value.string()?))))?;
    new.labels.extend(labels.into_iter().flatten());
    let retention = args.nullable("retention", |arg| arg.duration(SECOND..=36_500 * DAY))?;
    let dedup_window = args.nullable("dedup_window", |arg| arg.duration(SECOND..=7 * DAY))?;
    let settings = TopicSettings {
        retention: retention.map(|limit| limit.map_or(Retention::Unlimited, Retention::For)),
        retention_bytes: args.optional("retention_bytes", |arg| arg.integer(1024..=i64::MAX as u64))?,
        max_batch_bytes: given(args, "max_batch_bytes", |arg| arg.integer(1024..=64 << 20))?,
        dedup_window: dedup_window.map(Option::unwrap_or_default),
        cleanup: given(args, "cleanup", |arg| arg.choice(&Cleanup::ALL.map(|it| (it.name(), it))))?,
        ..TopicSettings::default()
    };
    Ok((new, settings))
}

pub(super) fn has_options(args: &Args) -> bool {
    CONFIG.iter().chain(&["partitions", "replication_factor", "labels"]).any(|name| is_given(args, name))
}

pub(super) async fn create(session: &Session, args: &Args) -> Result<Value> {
    let (new, settings) = options(args, args.required("topic", |arg| arg.topic())?)?;
    let exist_ok = args.flag("exist_ok")?;
    let admin = connect(session).await?;
    let create = || async { Ok(admin.create_topic_with(&new, &settings, false).await?) };
    let found = match retry(session, |failure| exist_ok && failure.outcome_unknown, create).await {
        Err(failure) if exist_ok && exists(&failure) => {
            let found = admin.describe_topic(&new.topic).await?;
            compare(args, &found, &new, &settings)?;
            found
        }
        created => created?,
    };
    admin.await_metadata(&new.topic, Some(&found.topic)).await;
    Ok(to_value(&found))
}

/// Reports the given settings that an existing topic does not have.
pub(super) fn compare(
    args: &Args,
    found: &TopicDescription,
    new: &NewTopic,
    settings: &TopicSettings,
) -> Result<()> {
    let mut wanted = found.clone();
    wanted.settings.clone_from(settings);
    wanted.topic.labels.clone_from(&new.labels);
    wanted.topic.partition_count = new.partition_count;
    wanted.topic.replication_factor = new.replication_factor;
    let values = existing::given_fields(args, to_value(found), to_value(&wanted));
    existing::report(args.dialect, &format!("topic {}", new.topic), values, "update_topic")
}

pub(super) async fn describe(session: &Session, args: &Args) -> Result<Value> {
    let topic = args.required("topic", |arg| arg.topic())?;
    Ok(to_value(&connect(session).await?.describe_topic(&topic).await?))
}

pub(super) async fn list(session: &Session) -> Result<Value> {
    Ok(Value::list(connect(session).await?.describe_topics().await?.iter().map(to_value)))
}

pub(super) async fn update(session: &Session, args: &Args) -> Result<Value> {
    let (new, settings) = options(args, args.required("topic", |arg| arg.topic())?)?;
    let NewTopic { topic, partition_count, replication_factor, labels, config } = new;
    let mut mask: Vec<_> =
        CONFIG.iter().filter(|name| is_given(args, name)).map(|name| format!("config.{name}")).collect();
    mask.extend((partition_count > 0).then(|| "partition_count".to_owned()));
    mask.extend(is_given(args, "labels").then(|| "labels".to_owned()));
    let replication_factor = Some(replication_factor).filter(|factor| *factor > 0);
    if !has_options(args) {
        let message = format!(
            "{} requires at least one setting, such as partitions",
            args.dialect.spell("update_topic")
        );
        return Err(Failure::new(Failure::WRONG_TYPE, message));
    }
    let update = TopicUpdate { mask, config, partition_count, labels };
    let change = Change::UpdateTopic { topic, update, settings, replication_factor };
    let changed = changes::send(session, args, &change).await?;
    let updated = changes::expect(changed.topic)?;
    if !args.flag("dry_run")? {
        connect(session).await?.await_metadata(&updated.topic.topic, Some(&updated.topic)).await;
    }
    Ok(changes::with_effects(to_value(&updated), changed.effects))
}

pub(super) async fn delete(session: &Session, args: &Args) -> Result<Value> {
    let topic = args.required("topic", |arg| arg.topic())?;
    let changed = changes::send(session, args, &Change::DeleteTopic { topic: topic.clone() }).await?;
    if !args.flag("dry_run")? {
        connect(session).await?.await_metadata(&topic, None).await;
    }
    Ok(changes::changed(changed.effects))
}

pub(super) async fn list_offsets(session: &Session, args: &Args) -> Result<Value> {
    let topic = args.required("topic", |arg| arg.topic())?;
    let at = args.optional("at", |arg| match arg.value {
        Value::Time(time) => Ok(OffsetQuery::At((*time).max(0))),
        Value::Text(text) if text == "earliest" => Ok(OffsetQuery::Earliest),
        Value::Text(text) if text == "latest" => Ok(OffsetQuery::Latest),
        _ => Err(arg.invalid("'earliest', 'latest' or a date with a time")),
    })?;
    let admin = connect(session).await?;
    // Another client may have just added partitions.
    admin.await_metadata(&topic, Some(&admin.topic(&topic).await?)).await;
    let offsets = admin.offsets(&topic, at.unwrap_or(OffsetQuery::Latest), Isolation::ReadCommitted).await?;
    Ok(Value::map(offsets.into_iter().map(|listed| (listed.partition, listed.offset))))
}

fn to_value(TopicDescription { topic, settings, .. }: &TopicDescription) -> Value {
    let it = settings.resolved();
    structure! { Topic {
        name: topic.topic.as_str(), id: topic.topic_id.as_str(), partitions: topic.partition_count,
        replication_factor: topic.replication_factor, retention: Value::Duration(it.retention),
        retention_bytes: it.retention_bytes, max_batch_bytes: it.max_batch_bytes as u64,
        dedup_window: Value::Duration(it.dedup_window), labels: Value::map(topic.labels.clone()),
        cleanup: it.cleanup.name(),
    }}
}
