//! The group consumer. A poll returns records, or a `Rebalance` whose callback the package invokes before `rebalanced`.

mod rebalances;

use crate::args::{Arg, Args, DAY, MILLISECOND, SECOND};
use crate::exclusive::Exclusive;
use crate::failure::{Failure, Result};
use crate::runtime::{Object, Task, spawn};
use crate::schemas::needs;
use crate::session::Session;
use crate::source::{self, LastPoll, Position, Source, Start};
use crate::value::Value;
use flotilla_client::groups::{CommitOffset, OffsetReset, TopicPartition};
use flotilla_client::{
    self as client, Client, ConsumedRecord, Filter, GroupConsumer, GroupHandle, GroupOptions,
};
use flotilla_types::{Offset, Reason, TopicName};
use parking_lot::Mutex;
use rebalances::{ASSIGN, LOST, REVOKE, Rebalances};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;

pub(crate) struct Consumer {
    pub(crate) session: Arc<Session>,
    group: String,
    topics: Vec<String>,
    pub(crate) options: GroupOptions,
    filter: Option<Filter>,
    rebalances: Arc<Rebalances>,
    /// The member, and the task that reports deleted topics.
    started: OnceCell<(GroupHandle, JoinHandle<()>)>,
    joined: OnceCell<()>,
    /// `None` unless it is open. A poll of a closed consumer has no result.
    consumer: Exclusive<Option<GroupConsumer>, Option<client::Result<Vec<ConsumedRecord>>>>,
    turn: tokio::sync::Mutex<()>,
    last_poll: LastPoll,
    /// The polls that have returned records, up to 2. A commit counts as 2.
    polls: AtomicU8,
    /// The seeks since the last transaction, to which an abort returns.
    seeks: Mutex<BTreeMap<TopicPartition, Offset>>,
}

impl Consumer {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let transactional = args.flag("transactional")?;
        let auto_commit = args.optional("auto_commit", |arg| match arg.flag()? {
            true if transactional => Err(arg.invalid("false, because transactions commit the offsets")),
            flag => Ok(flag),
        })?;
        let interval =
            args.duration("auto_commit_interval", 10 * MILLISECOND..=365 * DAY)?.unwrap_or(5 * SECOND);
        let resets = [("earliest", OffsetReset::Earliest), ("latest", OffsetReset::Latest)];
        let poll_within = args.duration("rebalance_timeout", SECOND..=DAY)?.unwrap_or(30 * SECOND);
        let options = GroupOptions {
            consumer: source::options(args)?,
            instance_id: args.optional("instance_id", |arg| arg.text())?,
            client_id: args.optional("client_id", |arg| arg.text())?.unwrap_or_default(),
            // The Rust client keeps the added part for the callback and the commit.
            rebalance_timeout: poll_within + (poll_within * 2 / 3).min(12 * SECOND),
            max_poll_interval: args.timeout("max_poll_interval")?.unwrap_or(300 * SECOND),
            offset_reset: args.optional("start", |arg| arg.choice(&resets))?.unwrap_or_default(),
            auto_commit: auto_commit.unwrap_or(!transactional).then_some(interval),
            transactional,
            commit_timeout: session.timeout,
            ..GroupOptions::default()
        };
        let names = [ASSIGN, REVOKE, LOST].map(|name| (name, name));
        let callbacks = args.required("callbacks", |arg| arg.list(|item| item.choice(&names)))?;
        Ok(Self {
            session,
            group: args.required("group", |arg| arg.id())?,
            topics: args.topics()?,
            options,
            filter: args.optional("filter", |arg| arg.filter())?,
            rebalances: Arc::new(Rebalances::new(callbacks)),
            started: OnceCell::new(),
            joined: OnceCell::new(),
            consumer: Exclusive::new(None),
            turn: tokio::sync::Mutex::new(()),
            last_poll: LastPoll::default(),
            polls: AtomicU8::new(0),
            seeks: Mutex::default(),
        })
    }

    /// Returns the member once it has joined the group.
    pub(crate) async fn open(&self) -> Result<&GroupHandle> {
        let (member, _) = Box::pin(self.started.get_or_try_init(|| self.start())).await?;
        let join = async || {
            let joined = self.session.within(&format!("joining group {}", self.group), member.joined()).await;
            let explain =
                |failure: Failure| member.heartbeat_error().into_iter().fold(failure, Failure::note);
            Ok::<_, Failure>(joined.map_err(explain)??)
        };
        self.joined.get_or_try_init(join).await?;
        Ok(member)
    }

    async fn start(&self) -> Result<(GroupHandle, JoinHandle<()>)> {
        let client = self.session.client().await?;
        for topic in &self.topics {
            client.partition_count(topic).await?;
        }
        let builder = client.group(&self.group).topics(&self.topics).options(self.options.clone());
        let builder = self.filter.iter().fold(builder, |builder, filter| builder.filter(filter.clone()));
        let mut consumer = builder.listener(self.rebalances.clone()).start()?;
        consumer.repeat_errors();
        let member = consumer.handle();
        self.consumer.with(|slot| *slot = Some(consumer));
        Ok((member, spawn(report_deleted_topics(client.clone(), self.group.clone(), self.topics.clone()))))
    }

    async fn poll(&self, args: &Args) -> Result<Value> {
        let most = source::max_records(args)?;
        let in_use = "the consumer is already in a poll; create one consumer for each thread or task";
        let _turn = self.turn.try_lock().map_err(|_| Failure::new(Failure::IN_USE, in_use))?;
        self.open().await?;
        loop {
            let poll =
                self.consumer.lend(|mut consumer| {
                    Box::pin(async move {
                        let consumer = consumer.as_mut()?;
                        let first = consumer.poll_up_to(most, Duration::MAX).await;
                        Some(first.map(|first| {
                            source::fill(first, most, |left| consumer.poll_prefetched(left).ok())
                        }))
                    })
                });
            let polled = tokio::select! {
                biased;
                rebalance = self.rebalances.next() => return Ok(rebalance),
                polled = poll => polled.ok_or_else(|| Failure::closed("consumer"))?,
            };
            match polled {
                // The coordinator revokes the partitions of a deleted topic.
                Err(error)
                    if error.reason() == Some(Reason::UnknownTopicOrPartition)
                        && error.metadata().contains_key("partition") => {}
                Err(error) => return Err(source::explain(error, args)),
                Ok(records) => {
                    let unread = || self.unread(source::starts(&records));
                    self.session.prepare_or_undo(needs(&records), unread).await?;
                    self.polls.store(2.min(self.polls.load(Ordering::Relaxed) + 1), Ordering::Relaxed);
                    return self.last_poll.set(args, records);
                }
            }
        }
    }

    fn unread(&self, starts: Vec<Start>) {
        let Some((member, _)) = self.started.get() else { return };
        for (topic, partition, offset) in starts {
            let _ = member.seek(topic.as_str(), partition, client::Position::Offset(offset));
        }
    }

    /// `offsets` has pairs of a partition and an offset. A callback of `close` passes `processed_only`.
    async fn commit(&self, args: &Args) -> Result<()> {
        let offsets = args.optional("offsets", |arg| self.offsets(arg))?;
        let member = self.open().await?;
        self.polls.store(2, Ordering::Relaxed);
        self.seeks.lock().clear();
        let Some(offsets) = offsets else {
            if args.flag("processed_only")? {
                member.commit_processed().await?;
            } else {
                member.commit().await?;
            }
            if !self.rebalances.has_lost() {
                return Ok(());
            }
            let message = format!(
                "the consumer has lost partitions in group {}; their uncommitted records are delivered again",
                self.group
            );
            return Err(Failure { action: "REJOIN", ..Failure::new("FENCED_MEMBER_EPOCH", message) });
        };
        if self.options.auto_commit.is_some() {
            let option = args.dialect.spell("auto_commit");
            return Err(Failure::invalid(format!(
                "{option} must be false, because it would overwrite explicit offsets"
            )));
        }
        let mut commits = Vec::new();
        for (TopicPartition { topic, partition }, offset) in offsets {
            // Only a seek lets a committed offset decrease.
            let is_lower = member.committed(topic.as_str(), partition) > Some(offset);
            if let Some(position) = member.position(topic.as_str(), partition).filter(|_| is_lower) {
                member.seek(topic.as_str(), partition, client::Position::Offset(position))?;
            }
            commits.push(CommitOffset::new(topic.as_str(), partition, offset));
        }
        Ok(member.commit_offsets(&commits).await?)
    }

    async fn seek(&self, args: &Args) -> Result<()> {
        let (source, to) =
            (args.required("partition", |arg| self.assigned(arg))?, args.required("to", Position::read)?);
        let (member, client, topic) =
            (self.open().await?, self.session.client().await?, source.topic.as_str());
        let offset = to.resolve(client, topic, source.partition, self.options.consumer.isolation).await?;
        member.seek(topic, source.partition, client::Position::Offset(offset))?;
        self.seeks.lock().insert(source, offset);
        Ok(())
    }

    pub(crate) fn offsets(&self, arg: Arg) -> Result<Vec<(TopicPartition, Offset)>> {
        arg.pairs(|key, offset| Ok((self.assigned(key)?, offset.offset()?)))
    }

    /// Reads a partition, which is a list of its topic and its number.
    fn assigned(&self, arg: Arg) -> Result<TopicPartition> {
        let Value::List(pair) = arg.value else { return Err(arg.wrong_type("a topic and a partition")) };
        let found = match &pair[..] {
            [Value::Text(topic), Value::Int(number)] => {
                TopicName::new(topic).ok().zip(u32::try_from(*number).ok())
            }
            _ => return Err(arg.wrong_type("a topic and a partition")),
        };
        let found = found
            .map(|(topic, number)| TopicPartition { topic, partition: flotilla_types::PartitionId(number) });
        found.filter(|found| self.rebalances.contains(found)).ok_or_else(|| {
            let names: Vec<_> =
                self.rebalances.assignment().iter().take(20).map(ToString::to_string).collect();
            arg.invalid(format!(
                "a partition of this consumer ({})",
                if names.is_empty() { "none".into() } else { names.join(", ") }
            ))
        })
    }

    /// Returns to the first record of the transaction unless it is committed. `None` means that the outcome is unknown.
    pub(crate) fn end_transaction(&self, is_committed: Option<bool>) {
        let Some((member, _)) = self.started.get() else { return };
        let (mut seeks, assignment) = (self.seeks.lock(), member.assignment());
        seeks.retain(|source, _| is_committed == Some(false) && assignment.contains(source));
        if is_committed != Some(true) {
            member.rewind();
        }
        for (source, offset) in seeks.iter() {
            let _ = member.seek(source.topic.as_str(), source.partition, client::Position::Offset(*offset));
        }
    }

    /// Prevents the commit of what was processed since the last one.
    fn discard(&self, partitions: &[TopicPartition]) {
        let Some((member, _)) = self.started.get() else { return };
        for TopicPartition { topic, partition } in partitions {
            let committed = member.committed(topic.as_str(), *partition);
            let _ = member.seek(
                topic.as_str(),
                *partition,
                committed.map_or(client::Position::Start, client::Position::Offset),
            );
        }
    }

    /// The callbacks that precede `close`.
    fn last_rebalances(&self) -> Value {
        let held = self.started.get().map(|(member, _)| member.assignment()).unwrap_or_default();
        let (revoked, lost) =
            self.rebalances.unrevoked().into_iter().partition(|source| held.contains(source));
        Value::list([rebalances::to_value(LOST, lost), rebalances::to_value(REVOKE, revoked)])
    }

    /// Waits for the client's producers, for at most `timeout`. After a `failed` callback, it commits nothing.
    async fn close(&self, args: &Args) -> Result<()> {
        let (Some((member, reports)), Some(consumer)) =
            (self.started.get(), self.consumer.with(Option::take))
        else {
            return Ok(());
        };
        reports.abort();
        let (mut result, mut is_discarded) = (Ok(()), args.flag("failed")?);
        if self.options.auto_commit.is_some() {
            if self.polls.load(Ordering::Relaxed) == 1 {
                tracing::warn!(
                    "group {} will deliver the records of the only poll again; call commit() after processing them",
                    self.group
                );
            }
            let timeout = args.timeout("timeout")?.unwrap_or(Duration::MAX);
            let stored = tokio::time::timeout(timeout, member.results_stored()).await;
            is_discarded |= !matches!(stored, Ok(Ok(())));
            match (stored, self.session.unseen_failure()) {
                (Ok(Ok(())), _) => {}
                (Ok(Err(_)), Some(unseen)) => result = Err(unseen),
                (Ok(Err(error)), None) => tracing::warn!("not committing to group {}: {error}", self.group),
                (Err(_), _) => {
                    result = Err(Failure::unavailable(
                        "offsets were not committed, because records are not stored yet",
                    ));
                }
            }
        }
        if is_discarded {
            self.discard(&member.assignment());
        }
        self.rebalances.close();
        let closed = consumer.close_quietly().await;
        result.and(closed.map_err(Failure::from))
    }
}

/// The group only revokes their partitions, which looks like any other rebalance.
async fn report_deleted_topics(client: Client, group: String, topics: Vec<String>) {
    let mut were_deleted = vec![false; topics.len()];
    loop {
        tokio::time::sleep(SECOND).await;
        for (topic, was_deleted) in topics.iter().zip(&mut were_deleted) {
            let found = client.partition_count(topic).await;
            let is_deleted =
                found.is_err_and(|error| error.reason() == Some(Reason::UnknownTopicOrPartition));
            if !std::mem::replace(was_deleted, is_deleted) && is_deleted {
                tracing::warn!("topic {topic} was deleted; group {group} resumes it if it is recreated");
            }
        }
    }
}

impl Source for Consumer {
    fn try_next(&self) -> Option<ConsumedRecord> {
        let next = |consumer: &mut Option<GroupConsumer>| {
            let consumer = consumer.as_mut()?;
            self.session.schemas.is_ready(consumer.buffered().first()?).then(|| consumer.try_next())?
        };
        let record = self.rebalances.is_empty().then(|| self.consumer.with(next))??;
        self.polls.store(2, Ordering::Relaxed);
        Some(record)
    }

    fn buffered(&self, read: &mut dyn FnMut(&[ConsumedRecord])) {
        self.consumer.with(|consumer| read(consumer.as_ref().map_or(&[], GroupConsumer::buffered)));
    }
}

impl Object for Consumer {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            Ok(match method.as_str() {
                "open" => self.open().await.map(drop)?.into(),
                "poll" => self.poll(&args).await?,
                "unread" => self.unread(self.last_poll.take(&args)?).into(),
                "rebalanced" => {
                    self.rebalances.complete(args.flag("failed")?, |revoked| self.discard(revoked)).into()
                }
                "commit" => Box::pin(self.commit(&args)).await?.into(),
                "seek" => Box::pin(self.seek(&args)).await?.into(),
                // For a request for records that ends without a poll.
                "mark_processed" => {
                    self.consumer.with(|it| it.as_ref().map(GroupConsumer::mark_processed)).into()
                }
                // For a transaction that could not begin.
                "rewind" => self.options.transactional.then(|| self.end_transaction(Some(false))).into(),
                "assignment" => Value::list(self.rebalances.assignment()),
                "last_rebalances" => self.last_rebalances(),
                "close" => Box::pin(self.close(&args)).await?.into(),
                _ => return Err(Failure::unknown_method(&method)),
            })
        })
    }

    fn as_source(&self) -> Option<&dyn Source> {
        Some(self)
    }
}
