//! Reads a topic without a group, optionally only to its current end.

use crate::args::Args;
use crate::exclusive::Exclusive;
use crate::failure::{Failure, Result};
use crate::runtime::{Object, Task};
use crate::schemas::needs;
use crate::session::Session;
use crate::source::{self, LastPoll, Position, Source, Start};
use crate::value::Value;
use flotilla_client::{self as client, ConsumedRecord, Consumer, ConsumerOptions, Filter, OffsetQuery};
use flotilla_types::{Offset, PartitionId};
use futures::FutureExt;
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::task::unconstrained;

pub(crate) struct Reader {
    session: Arc<Session>,
    topic: String,
    options: ConsumerOptions,
    filter: Option<Filter>,
    partitions: Option<Vec<PartitionId>>,
    starts: BTreeMap<PartitionId, Position>,
    default_start: Position,
    until_end: bool,
    opened: OnceCell<()>,
    /// `None` unless it is open. A poll of a closed reader has no result.
    state: Exclusive<Option<State>, Option<client::Result<Vec<ConsumedRecord>>>>,
    turn: tokio::sync::Mutex<()>,
    last_poll: LastPoll,
}

struct State {
    consumer: Consumer,
    topic: String,
    /// The offsets at which the partitions stop, if they do. Compaction can raise them.
    ends: BTreeMap<PartitionId, Offset>,
    /// Those that have not reached their end.
    unfinished: BTreeSet<PartitionId>,
}

impl Reader {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let (mut starts, mut default_start) = (BTreeMap::new(), Position::Query(OffsetQuery::Earliest));
        args.optional("start", |arg| {
            match arg.value {
                Value::Map(_) => {
                    starts.extend(arg.pairs(|key, value| Ok((key.partition()?, Position::read(value)?)))?);
                }
                _ => default_start = Position::read(arg)?,
            }
            Ok(())
        })?;
        let partitions = args.optional("partitions", |arg| {
            Some(arg.list(|item| item.partition())?)
                .filter(|list| !list.is_empty())
                .ok_or_else(|| arg.invalid("at least one"))
        })?;
        Ok(Self {
            session,
            topic: args.required("topic", |arg| arg.topic())?,
            options: source::options(args)?,
            filter: args.optional("filter", |arg| arg.filter())?,
            partitions,
            starts,
            default_start,
            until_end: args.flag("until_end")?,
            opened: OnceCell::new(),
            state: Exclusive::new(None),
            turn: tokio::sync::Mutex::new(()),
            last_poll: LastPoll::default(),
        })
    }

    async fn start(&self) -> Result<()> {
        let (client, topic) = (self.session.client().await?, self.topic.as_str());
        let count = client.partition_count(topic).await?;
        if let Some(missing) =
            self.partitions.iter().flatten().chain(self.starts.keys()).find(|it| it.get() >= count)
        {
            let message = format!("topic {topic} has no partition {missing}, expected 0 to {}", count - 1);
            return Err(Failure::new("UNKNOWN_TOPIC_OR_PARTITION", message));
        }
        let partitions = self.partitions.clone().unwrap_or_else(|| (0..count).map(PartitionId).collect());
        let resolve = async |partition, at: Position| {
            Ok::<_, Failure>((partition, at.resolve(client, topic, partition, self.options.isolation).await?))
        };
        let start =
            |partition| resolve(partition, *self.starts.get(&partition).unwrap_or(&self.default_start));
        let starts = try_join_all(partitions.iter().copied().map(start)).await?;
        let bounded = partitions.iter().copied().filter(|_| self.until_end);
        let ends =
            try_join_all(bounded.map(|partition| resolve(partition, Position::Query(OffsetQuery::Latest))))
                .await?;

        let mut consumer = client.consumer(self.options.clone());
        consumer.repeat_errors();
        consumer.set_filter(self.filter.clone());
        if self.partitions.is_none() && !self.until_end {
            consumer.follow_topic(topic, count)?;
        }
        let ends = ends.into_iter().collect();
        let mut state = State { consumer, topic: self.topic.clone(), ends, unfinished: BTreeSet::new() };
        for (partition, offset) in starts {
            state.consumer.assign(topic, partition, client::Position::Offset(offset))?;
            state.seek(partition, offset)?;
        }
        self.state.with(|slot| *slot = Some(state));
        Ok(())
    }

    fn unread(&self, starts: Vec<Start>) {
        for (_, partition, offset) in starts {
            self.state.with(|state| state.as_mut().map(|state| state.seek(partition, offset)));
        }
    }
}

impl State {
    fn seek(&mut self, partition: PartitionId, offset: Offset) -> client::Result<()> {
        self.consumer.seek(&self.topic, partition, client::Position::Offset(offset))?;
        if self.ends.contains_key(&partition) && self.unfinished.insert(partition) {
            self.consumer.resume(&self.topic, partition)?;
        }
        self.check_end(partition)
    }

    fn is_at_end(&self) -> bool {
        !self.ends.is_empty() && self.unfinished.is_empty()
    }

    /// Returns no records only at the end.
    async fn poll(&mut self, most: usize) -> client::Result<Vec<ConsumedRecord>> {
        let first = self.poll_partition(most).await?;
        Ok(source::fill(first, most, |left| unconstrained(self.poll_partition(left)).now_or_never()?.ok()))
    }

    async fn poll_partition(&mut self, most: usize) -> client::Result<Vec<ConsumedRecord>> {
        while !self.is_at_end() {
            let mut records = self.consumer.step(most).await?;
            let advanced =
                records.first().map_or_else(|| self.unfinished.clone(), |first| [first.partition].into());
            for partition in advanced {
                self.check_end(partition)?;
                let is_beyond = |record: &ConsumedRecord| {
                    self.ends.get(&partition).is_some_and(|end| record.offset >= *end)
                };
                if let Some(index) = records.iter().position(is_beyond) {
                    self.seek(partition, records[index].offset)?;
                    records.truncate(index);
                }
            }
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    fn check_end(&mut self, partition: PartitionId) -> client::Result<()> {
        let Some(end) = self.ends.get_mut(&partition) else { return Ok(()) };
        *end =
            self.consumer.compacted_end(&self.topic, partition).map_or(*end, |required| required.max(*end));
        if self.consumer.position(&self.topic, partition) >= Some(*end) && self.unfinished.remove(&partition)
        {
            self.consumer.pause(&self.topic, partition)?;
        }
        Ok(())
    }
}

impl Source for Reader {
    fn try_next(&self) -> Option<ConsumedRecord> {
        self.state.with(|state| {
            let State { consumer, ends, .. } = state.as_mut()?;
            let first = consumer.buffered().first().filter(|first| self.session.schemas.is_ready(first))?;
            ends.get(&first.partition)
                .is_none_or(|end| first.offset.next() < *end)
                .then(|| consumer.try_next())?
        })
    }

    fn buffered(&self, read: &mut dyn FnMut(&[ConsumedRecord])) {
        self.state.with(|state| read(state.as_ref().map_or(&[], |state| state.consumer.buffered())));
    }
}

impl Object for Reader {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            let open = || Box::pin(self.opened.get_or_try_init(|| self.start()));
            let closed = || Failure::closed("reader");
            Ok(match method.as_str() {
                "open" => (*open().await?).into(),
                "poll" => {
                    let most = source::max_records(&args)?;
                    open().await?;
                    let _turn = self.turn.lock().await;
                    let polled = self
                        .state
                        .lend(|mut state| Box::pin(async move { Some(state.as_mut()?.poll(most).await) }));
                    let records =
                        polled.await.ok_or_else(closed)?.map_err(|error| source::explain(error, &args))?;
                    let unread = || self.unread(source::starts(&records));
                    self.session.prepare_or_undo(needs(&records), unread).await?;
                    self.last_poll.set(&args, records)?
                }
                "unread" => self.unread(self.last_poll.take(&args)?).into(),
                "seek" => {
                    let (partition, to) = (
                        args.required("partition", |arg| arg.partition())?,
                        args.required("to", Position::read)?,
                    );
                    open().await?;
                    let client = self.session.client().await?;
                    let offset = to.resolve(client, &self.topic, partition, self.options.isolation).await?;
                    self.state
                        .with(|state| Some(state.as_mut()?.seek(partition, offset)))
                        .ok_or_else(closed)??
                        .into()
                }
                "positions" => self.state.with(|state| {
                    let positions = state.iter().flat_map(|state| state.consumer.positions());
                    Value::map(
                        positions
                            .map(|(_, partition, offset)| (partition, offset))
                            .collect::<BTreeMap<_, _>>(),
                    )
                }),
                "at_end" => self.state.with(|state| state.as_ref().is_some_and(State::is_at_end)).into(),
                "close" => self.state.with(|state| *state = None).into(),
                _ => return Err(Failure::unknown_method(&method)),
            })
        })
    }

    fn as_source(&self) -> Option<&dyn Source> {
        Some(self)
    }
}
