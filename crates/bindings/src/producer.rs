//! The producer, and the records that it and a transaction accept.

use crate::args::{Arg, Args, DAY, Dialect, MILLISECOND};
use crate::failure::{Failure, Result};
use crate::runtime::{Object, Task, spawn};
use crate::session::Session;
use crate::value::Value;
use flotilla_client::partitioner::Partitioner;
use flotilla_client::{Delivery, ProducerOptions, ProducerRecord, Record};
use flotilla_types::{Compression, Offset, PartitionId, name};
use futures::FutureExt;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::OnceCell;

/// The end of the year 9999.
const TIMESTAMP_MAX: i64 = 253_402_300_799_999;

/// A producer or a transaction.
pub trait Sender: Send + Sync {
    /// Buffers a record. It waits only for the first lookup of a topic, and while the buffer is full. For a producer of
    /// jobs, `topic` is the name of a queue, and the value is JSON.
    fn send(
        self: Arc<Self>,
        topic: String,
        partition: Option<PartitionId>,
        record: ProducerRecord,
    ) -> Task<Delivery>;
}

pub(crate) fn check_topic(topic: &str) -> Result<()> {
    let explain = |_| Arg::new(Dialect::Python, "topic", &topic.into()).topic().map(drop);
    name::check(topic).or_else(explain)
}

/// Reads the fields of a record. `trace_headers` has its optional headers, as a list of groups.
pub fn new_record(args: &Args) -> Result<ProducerRecord> {
    let mut record = Record {
        value: args.optional("value", |arg| arg.bytes())?,
        key: args.optional("key", |arg| arg.bytes())?,
        headers: args.optional("headers", |arg| arg.headers())?.unwrap_or_default(),
        message_id: args.optional("message_id", |arg| arg.text())?,
        timestamp: args.optional("timestamp_ms", |arg| arg.integer(1..=TIMESTAMP_MAX))?,
        parent: None,
    };
    if let Some(routing_key) = args.optional("routing_key", |arg| arg.text())? {
        record = record.routing_key(routing_key);
    }
    let delay = args.duration("delay", Duration::ZERO..=3650 * DAY)?;
    let expiry = |arg: Arg| match arg.duration(MILLISECOND..=3650 * DAY)? {
        expiry if Some(expiry) > delay => Ok(expiry),
        _ => Err(arg.invalid("more than the delay, because both start now")),
    };
    let expire_after = args.optional("expire_after", expiry)?;
    let ttl = args.optional("ttl", |arg| match expire_after {
        Some(_) => Err(arg
            .invalid(format!("none, because it is another name for {}", args.dialect.spell("expire_after")))),
        None => expiry(arg),
    })?;
    let mut record = ProducerRecord::from(record).delay(delay).expire_after(expire_after.or(ttl));
    record.optional_headers =
        args.optional("trace_headers", |arg| arg.list(|group| group.headers()))?.unwrap_or_default();
    Ok(record)
}

/// Waits for the batch of a delivery. Unlike the delivery itself, it leaves a failure unseen.
pub fn completion(mut delivery: Delivery) -> Task<()> {
    // The client's only thread completes the batches, so there none can fail between the check and the poll.
    let wait = poll_fn(move |context| match delivery.is_stored() {
        Some(_) => Poll::Ready(()),
        None => delivery.poll_unpin(context).map(drop),
    });
    Box::pin(async { spawn(wait).await.or(Ok(())) })
}

/// Returns the partition of `key` in a topic with this number of `partitions`.
pub fn partition_for(args: &Args) -> Result<PartitionId> {
    let key = args.required("key", |arg| arg.bytes())?;
    Ok(partitioner(args)?.partition_for(&key, args.required("partitions", |arg| arg.integer(1..=u32::MAX))?))
}

fn partitioner(args: &Args) -> Result<Partitioner> {
    let choices = [("murmur2", Partitioner::Murmur2), ("crc32", Partitioner::Crc32)];
    Ok(args.optional("partitioner", |arg| arg.choice(&choices))?.unwrap_or_default())
}

/// The options of a producer, and its schema ID.
pub(crate) fn options(args: &Args) -> Result<(ProducerOptions, Option<i32>)> {
    let codecs = [("none", Compression::None), ("lz4", Compression::Lz4), ("zstd", Compression::Zstd)];
    let default = ProducerOptions::default();
    let options = ProducerOptions {
        compression: args.optional("compression", |arg| arg.choice(&codecs))?.unwrap_or(default.compression),
        partitioner: partitioner(args)?,
        batch_bytes: args.optional("batch_bytes", |arg| arg.integer(1024..=8 << 20))?.unwrap_or(1 << 20),
        buffer_bytes: args
            .optional("buffer_bytes", |arg| arg.integer(1024..=1 << 31))?
            .unwrap_or(default.buffer_bytes),
        delivery_timeout: args.timeout("delivery_timeout")?.unwrap_or(default.delivery_timeout),
        // Callers often await each record, and would wait for the linger time while another caller's is in flight.
        linger: Duration::ZERO,
        ..default
    };
    Ok((options, args.optional("schema_id", |arg| arg.integer(1..=i32::MAX))?))
}

/// The arguments of `send_batch`.
pub(crate) struct Batch {
    pub(crate) topic: String,
    pub(crate) partition: PartitionId,
    pub(crate) records: Vec<ProducerRecord>,
    pub(crate) expected_offset: Option<Offset>,
}

impl Batch {
    pub(crate) fn read(args: &Args, schema_id: Option<i32>) -> Result<Self> {
        let mut records =
            args.required("records", |arg| match arg.list(|record| new_record(&record.fields()?))? {
                records if (1..=10_000).contains(&records.len()) => Ok(records),
                records => Err(Failure::invalid(format!(
                    "the number of records is {}, expected 1 to 10000",
                    records.len()
                ))),
            })?;
        records.iter_mut().for_each(|record| record.schema_id = schema_id);
        Ok(Self {
            topic: args.required("topic", |arg| arg.topic())?,
            partition: args.required("partition", |arg| arg.partition())?,
            records,
            expected_offset: args.optional("expected_offset", |arg| arg.offset())?,
        })
    }
}

pub(crate) struct Producer {
    session: Arc<Session>,
    options: ProducerOptions,
    schema_id: Option<i32>,
    sends_jobs: bool,
    producer: OnceCell<flotilla_client::Producer>,
    is_closed: AtomicBool,
}

impl Producer {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let ((options, schema_id), sends_jobs) = (options(args)?, args.flag("sends_jobs")?);
        Ok(Self {
            session,
            options,
            schema_id,
            sends_jobs,
            producer: OnceCell::new(),
            is_closed: false.into(),
        })
    }

    pub(crate) fn try_send(&self, topic: &str, record: Record) -> Option<Delivery> {
        let producer = self.producer.get().filter(|_| !self.is_closed.load(Ordering::Relaxed))?;
        let record = record.schema_id(self.schema_id);
        match self.sends_jobs {
            true => self.send_job(producer, topic, record).now_or_never()?.ok(),
            false => producer.send(topic, record).now_or_never()?.ok(),
        }
    }

    async fn send_job(
        &self,
        producer: &flotilla_client::Producer,
        queue: &str,
        record: ProducerRecord,
    ) -> Result<Delivery> {
        let (target, mut record) = (producer.queue_target(queue).await?, record.queue(queue));
        if target.settings.schema_subject.is_some() {
            let client = self.session.client().await?;
            Box::pin(self.session.schemas.encode(client, &target.settings, &mut record)).await?;
        }
        Ok(producer.send(target.topic.as_str(), record).await?)
    }

    async fn open(&self) -> Result<&flotilla_client::Producer> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(Failure::closed("producer"));
        }
        let create = async || {
            let producer = self.session.client().await?.producer(self.options.clone());
            Ok(if self.sends_jobs { producer.for_jobs() } else { producer })
        };
        match self.producer.get() {
            Some(producer) => Ok(producer),
            None => Box::pin(self.producer.get_or_try_init(create)).await,
        }
    }
}

impl Sender for Producer {
    fn send(
        self: Arc<Self>,
        topic: String,
        partition: Option<PartitionId>,
        mut record: ProducerRecord,
    ) -> Task<Delivery> {
        record.schema_id = self.schema_id;
        Box::pin(async move {
            check_topic(&topic)?;
            let producer = self.open().await?;
            Ok(match partition {
                Some(partition) => producer.send_to(&topic, partition, record).await?,
                None if self.sends_jobs => self.send_job(producer, &topic, record).await?,
                None => producer.send(&topic, record).await?,
            })
        })
    }
}

impl Object for Producer {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            if method == "send_batch" {
                let Batch { topic, partition, records, expected_offset } =
                    Batch::read(&args, self.schema_id)?;
                let mut sent =
                    self.open().await?.send_batch_with(&topic, partition, records, expected_offset).await?;
                return Ok(Value::Delivery(sent.swap_remove(0)));
            }
            if method == "queue_topic" {
                let name = args.required("name", |arg| arg.topic())?;
                // It also serves the sends that complete while the producer closes.
                let producer = match self.producer.get() {
                    Some(producer) => producer,
                    None => self.open().await?,
                };
                return Ok(producer.queue_target(&name).await?.topic.as_str().into());
            }
            self.is_closed.fetch_or(method == "close", Ordering::Relaxed);
            let Some(producer) = self.producer.get() else { return Ok(Value::Null) };
            Ok(match method.as_str() {
                "flush" => producer.flush().await?.into(),
                // Waits for the records, and leaves their failures to `flush` or `unseen_failure`.
                "close" => producer.drain().await.into(),
                "abort" => producer.abort().await.into(),
                "unseen_failure" => producer.unseen_failure().map(Failure::from).into(),
                _ => return Err(Failure::unknown_method(&method)),
            })
        })
    }

    fn as_sender(self: Arc<Self>) -> Option<Arc<dyn Sender>> {
        Some(self)
    }
}

/// A producer that was garbage collected still sends its records.
impl Drop for Producer {
    fn drop(&mut self) {
        if let Some(producer) = self.producer.take() {
            spawn(async move { producer.drain().await });
        }
    }
}
