//! Configures queue groups, and creates, pauses, purges and deletes queues.

use super::{changes, connect, existing, exists, extend, given, is_given, is_missing, topics};
use crate::args::{Arg, Args, DAY, MILLISECOND, SECOND};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::admin::{Change, Changed, Count};
use flotilla_client::queue::admin::{QueueChanges, QueueGroup, QueuePolicy, QueueSettings, QueueStart};
use flotilla_types::queue_settings::Setting;
use std::collections::BTreeMap;
use std::time::Duration;

/// The options of a queue group.
struct Options {
    policy: QueuePolicy,
    changes: QueueChanges,
    start: QueueStart,
    /// By the name of each given setting: the name of its option, and its canonical text.
    settings: BTreeMap<String, (String, Option<String>)>,
}

impl Options {
    fn read(args: &Args) -> Result<Self> {
        let backoff = |name| given(args, name, |arg| arg.duration(Duration::ZERO..=7 * DAY));
        let policy = QueuePolicy {
            lease_duration: given(args, "lease", |arg| arg.duration(100 * MILLISECOND..=DAY / 2))?,
            max_deliveries: given(args, "max_deliveries", |arg| arg.integer(1..=1000))?,
            max_in_flight: given(args, "max_in_flight", |arg| arg.integer(1..=10_000))?,
            order_by_key: given(args, "order", |arg| arg.choice(&[("none", false), ("key", true)]))?,
            backoff_initial: backoff("backoff")?,
            backoff_max: backoff("backoff_max")?,
            backoff_multiplier: given(args, "backoff_multiplier", |arg| arg.number(1.0..=100.0))?,
            backoff_jitter: given(args, "backoff_jitter", |arg| arg.number(0.0..=1.0))?,
            dead_letter_topic: args.optional("dead_letter_topic", |arg| arg.topic())?,
            dead_letter_copy_value: given(args, "dead_letter_copy_value", |arg| arg.flag())?,
        };
        let start = args.optional("start", |arg| match arg.value {
            Value::Text(text) if text == "end" => Ok(QueueStart::End),
            Value::Text(text) if text == "oldest" => Ok(QueueStart::Oldest),
            Value::Time(time) => Ok(QueueStart::At((*time).max(0))),
            _ => Err(arg.invalid("'end', 'oldest' or a date with a time")),
        })?;
        let mut options = Self {
            policy,
            changes: QueueChanges::default(),
            start: start.unwrap_or_default(),
            settings: BTreeMap::new(),
        };
        let entry =
            |name: Arg, text: Arg| Ok((name.text()?, (!text.is_null()).then(|| text.text()).transpose()?));
        for (name, text) in given(args, "settings", |arg| arg.pairs(entry))?.unwrap_or_default() {
            options = options.set(&name, format!("settings.{name}"), text)?;
        }
        // These come last, because they take precedence.
        for option in
            ["filter", "max_rate", "canary_percent", "priority_by", "fair_by", "max_in_flight_per_tenant"]
        {
            let text = args.nullable(option, |arg| match (option, arg.value) {
                ("filter", _) => Ok(arg.filter()?.as_str().to_owned()),
                ("max_rate", Value::List(rate)) if rate.len() == 2 => {
                    let part = |name: &str| format!("the {name} of {}", args.dialect.spell(option));
                    let records =
                        Arg::new(args.dialect, &part("records"), &rate[0]).integer(1..=1_000_000_000)?;
                    let period =
                        Arg::new(args.dialect, &part("period"), &rate[1]).duration(MILLISECOND..=DAY)?;
                    Ok(format!("{records}/{}ms", period.as_millis()))
                }
                ("max_rate", _) => {
                    Err(arg.wrong_type("(records, period), such as (100, 60) for 100 in 60 seconds"))
                }
                ("canary_percent", _) => Ok(format!("{}%", arg.number(0.0..=100.0)?)),
                ("max_in_flight_per_tenant", _) => Ok(arg.integer(1..=10_000)?.to_string()),
                _ => arg.text(),
            })?;
            if let Some(text) = text {
                options = options.set(option.trim_end_matches("_percent"), option.to_owned(), text)?;
            }
        }
        Ok(options)
    }

    fn set(mut self, name: &str, option: String, text: Option<String>) -> Result<Self> {
        let invalid = |error| Failure::invalid(format!("{error}"));
        let text = Setting::parse(name, text.as_deref()).map_err(invalid)?.text();
        self.changes = self.changes.set(name, text.as_deref()).map_err(invalid)?;
        self.settings.insert(name.to_owned(), (option, text));
        Ok(self)
    }

    /// Reports the given settings and topics that an existing group does not have.
    fn compare(
        self,
        args: &Args,
        wanted_topics: &[String],
        (group, actual): (QueueGroup, QueueSettings),
    ) -> Result<()> {
        let QueueGroup { group_id: name, topics, policy } = group;
        let mut values = existing::given_fields(args, policy_to_value(policy), policy_to_value(self.policy));
        let settings = self.settings.into_iter();
        values.extend(settings.map(|(name, (option, text))| (option, actual.get(&name).into(), text.into())));
        if !wanted_topics.iter().all(|topic| topics.contains(topic)) {
            values.push((
                "topics".to_owned(),
                Value::list(topics),
                Value::list(wanted_topics.iter().cloned()),
            ));
        }
        existing::report(args.dialect, &format!("queue {name}"), values, "configure_queue_group")
    }
}

pub(super) async fn configure(session: &Session, args: &Args) -> Result<Value> {
    let topics = args.topics()?;
    let name = args.queue_group(&topics)?;
    let Options { policy, changes: settings, start, .. } = Options::read(args)?;
    let reset = Vec::from_iter(is_given(args, "dead_letter_topic").then(|| "dead_letter_topic".to_owned()));
    let create = {
        let (name, topics, policy, settings) =
            (name.clone(), topics.clone(), policy.clone(), settings.clone());
        Change::CreateQueue { name, topics, policy, settings, topic: None, start }
    };
    // An existing queue that is given only by its name keeps its topics.
    let topics = if args.is_queue_name()? { Vec::new() } else { topics };
    let update = Change::UpdateQueue { name, topics, policy, reset, settings, start };
    let mut result = changes::send(session, args, &update).await;
    if result.as_ref().is_err_and(is_missing) {
        result = changes::send(session, args, &create).await;
        // Another client has created the group in the meantime.
        if result.as_ref().is_err_and(exists) {
            result = changes::send(session, args, &update).await;
        }
    }
    let changed = result?;
    Ok(changes::with_effects(to_value(changes::expect(changed.queue)?), changed.effects))
}

pub(super) async fn describe(session: &Session, args: &Args) -> Result<Value> {
    let group = args.required("group", |arg| arg.id())?;
    Ok(to_value(connect(session).await?.queue_group_with_settings(&group).await?))
}

pub(super) async fn create(session: &Session, args: &Args) -> Result<Value> {
    let name = args.required("name", |arg| arg.topic())?;
    let (options, (new, config)) = (Options::read(args)?, topics::options(args, name.clone())?);
    let read_topics = args.optional("topics", |_| args.topics())?.unwrap_or_default();
    if !read_topics.is_empty() && topics::has_options(args) {
        let message = "topics is given together with options of the queue's own topic, such as partitions; pass only one";
        return Err(Failure::invalid(message));
    }
    let change = Change::CreateQueue {
        name: name.clone(),
        topics: read_topics.clone(),
        policy: options.policy.clone(),
        settings: options.changes.clone(),
        topic: read_topics.is_empty().then(|| (new.clone(), config.clone())),
        start: options.start,
    };
    let Changed { effects, existing_records, .. } = match changes::send(session, args, &change).await {
        Err(failure) if exists(&failure) => {
            let found = connect(session).await?.queue_group_with_settings(&name).await?;
            options.compare(args, &read_topics, found)?;
            Changed::default()
        }
        created => created?,
    };
    let admin = connect(session).await?;
    match admin.describe_topic(&name).await.map_err(Failure::from) {
        Ok(found) => {
            topics::compare(args, &found, &new, &config)?;
            admin.await_metadata(&name, Some(&found.topic)).await;
        }
        // There may be no such topic after a dry run, or if the queue reads others.
        Err(failure) if is_missing(&failure) || !topics::has_options(args) => {}
        Err(failure) => return Err(failure),
    }
    let (count, is_exact) =
        (existing_records.and_then(Count::number), matches!(existing_records, Some(Count::Exact(_))));
    Ok(changes::with_effects(structure!(QueueCreation { existing_records: count, exact: is_exact }), effects))
}

pub(super) async fn set_paused(session: &Session, args: &Args, paused: bool) -> Result<Value> {
    let (name, duration) =
        (args.required("name", |arg| arg.topic())?, args.duration("duration", SECOND..=365 * DAY)?);
    let admin = connect(session).await?;
    let done = if paused {
        admin.pause_queue(&name, duration).await.map(drop)
    } else {
        admin.resume_queue(&name).await
    };
    Ok(done?.into())
}

pub(super) async fn purge(session: &Session, args: &Args) -> Result<Value> {
    let name = args.required("name", |arg| arg.topic())?;
    let changed = changes::send(session, args, &Change::PurgeQueue { name: name.clone() }).await?;
    let errors = changed.seeked.map(|plan| plan.errors).unwrap_or_default();
    let Some((.., error)) = errors.first() else { return Ok(changes::changed(changed.effects)) };
    Err(error
        .clone()
        .context(format!("{} partition(s) of queue {name} were not purged", errors.len()))
        .into())
}

pub(super) async fn delete(session: &Session, args: &Args) -> Result<Value> {
    let change =
        Change::DeleteQueue { name: args.required("name", |arg| arg.topic())?, force: args.flag("force")? };
    let changed = changes::send(session, args, &change).await?;
    let it = changed.deleted_queue.unwrap_or_default();
    if !args.flag("dry_run")? {
        for topic in &it.deleted_topics {
            connect(session).await?.await_metadata(topic, None).await;
        }
    }
    let (deleted_topics, kept_topics) = (Value::list(it.deleted_topics), Value::map(it.kept_topics));
    let deletion = structure!(QueueDeletion { deleted_topics: deleted_topics, kept_topics: kept_topics });
    Ok(changes::with_effects(deletion, changed.effects))
}

fn policy_to_value(it: QueuePolicy) -> Value {
    structure! { QueueGroup {
        lease: Value::Duration(it.lease_duration), max_deliveries: it.max_deliveries, max_in_flight: it.max_in_flight,
        order: if it.order_by_key == Some(true) { "key" } else { "none" },
        backoff: Value::Duration(it.backoff_initial), backoff_max: Value::Duration(it.backoff_max),
        backoff_multiplier: it.backoff_multiplier, backoff_jitter: it.backoff_jitter,
        dead_letter_topic: it.dead_letter_topic, dead_letter_copy_value: it.dead_letter_copy_value != Some(false),
    }}
}

fn to_value((group, it): (QueueGroup, QueueSettings)) -> Value {
    let rate = it.max_rate.map(|rate| structure!(Rate { records: rate.records(), period: rate.period() }));
    let fields = [
        ("name", group.group_id.into()),
        ("topics", Value::list(group.topics)),
        ("max_in_flight_per_tenant", it.max_in_flight_per_tenant.map(u32::from).into()),
        ("max_rate", rate.into()),
        ("canary_percent", it.canary.map(|share| share.percent()).into()),
        ("settings", Value::map(it.texts())),
    ];
    let texts = ["filter", "priority_by", "fair_by"].map(|name| (name, it.get(name).into()));
    extend(policy_to_value(group.policy), fields.into_iter().chain(texts))
}
