//! Sends records without blocking, and reports their outcomes by batch. JavaScript identifies each by a number.

use crate::handle::{NativeCall, NativeHandle};
use bytes::Bytes;
use flotilla_bindings::{Arg, Args, Call, Dialect, Failure, Sender, Task, Value};
use flotilla_client::types::PartitionId;
use flotilla_client::{Delivery, Record};
use napi::bindgen_prelude::{BufferSlice, Object, ToNapiValue, Unknown};
use napi::{Env, Result};
use napi_derive::napi;
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The number of a record that has failed, with its error or a call that throws it.
type Failed<'env> = (f64, Unknown<'env>);
type Deferred = Box<dyn FnOnce() -> Task<Delivery>>;

#[napi]
pub struct Outbox {
    sender: Arc<dyn Sender>,
    waker: Waker,
    topics: HashMap<String, Topic>,
    /// The sends that have failed before they joined a batch.
    refused: Vec<(f64, Failure)>,
    /// Must be dropped last, because only a handle drops its object inside the runtime.
    owner: NativeHandle,
}

#[derive(Default)]
struct Topic {
    /// The send that waits for a lookup or for buffer space, and those that must stay behind it.
    first: Option<(Label, Call<Delivery>)>,
    behind: VecDeque<(Label, Deferred)>,
    /// The incomplete batches of each partition, oldest first.
    batches: HashMap<PartitionId, VecDeque<Batch>>,
}

#[derive(Clone, Copy)]
struct Label {
    number: f64,
    has_partition: bool,
}

struct Batch {
    completion: Call<()>,
    records: Vec<(f64, Delivery)>,
}

#[napi]
impl Outbox {
    pub(crate) fn new(owner: NativeHandle, sender: Arc<dyn Sender>, waker: Waker) -> Self {
        Self { owner, sender, waker, topics: HashMap::new(), refused: Vec::new() }
    }

    /// Returns whether the record has joined a batch. Throws if an argument is invalid.
    #[napi]
    pub fn send(
        &mut self,
        env: &Env,
        number: f64,
        topic: Unknown,
        value: Unknown,
        key: Unknown,
        options: Option<Object>,
    ) -> Result<bool> {
        let context = &self.owner.context;
        let options = options.map(|options| context.arguments(env, options)).transpose()?;
        let (topic, value, key) =
            (context.to_rust(env, topic)?, context.to_rust(env, value)?, context.to_rust(env, key)?);
        let read = || {
            let topic = Arg::new(Dialect::JavaScript, "topic", &topic).topic()?;
            let partition = options.iter().flatten().find(|(name, _)| name == "partition");
            let partition = partition.map(|(name, it)| Arg::new(Dialect::JavaScript, name, it).partition());
            let mut record = match options {
                Some(options) => flotilla_bindings::new_record(&Args::new(Dialect::JavaScript, options))?,
                None => Record::default().into(),
            };
            (record.timed.record.value, record.timed.record.key) = (data("value", value)?, data("key", key)?);
            Ok((topic, partition.transpose()?, record))
        };
        let (topic, partition, record) = context.unwrap(env, read())?;
        let (sender, name) = (Arc::clone(&self.sender), topic.clone());
        let label = Label { number, has_partition: partition.is_some() };
        self.add(env, topic, label, move || sender.send(name, partition, record))
    }

    /// Like `send`, with the arguments of `send_batch`.
    #[napi]
    pub fn send_batch(&mut self, env: &Env, number: f64, topic: Unknown, args: Object) -> Result<bool> {
        let context = &self.owner.context;
        let topic = context
            .unwrap(env, Arg::new(Dialect::JavaScript, "topic", &context.to_rust(env, topic)?).topic())?;
        let args = Args::new(Dialect::JavaScript, context.arguments(env, args)?);
        let call = Arc::clone(self.owner.handle.object()).call("send_batch".to_owned(), args);
        let task = Box::pin(async move {
            let Value::Delivery(delivery) = call.await? else {
                unreachable!("send_batch returns a delivery")
            };
            Ok(delivery)
        });
        self.add(env, topic, Label { number, has_partition: true }, move || task)
    }

    /// Returns what has happened since the last call:
    ///
    /// 1. The stored records, each as four `f64`: its number, its partition, its offset and 1 for a duplicate.
    /// 2. The failed records. The failure of one that was in a batch counts as seen only once its call is polled.
    /// 3. The number of the oldest record that has not joined a batch, or infinity.
    #[napi]
    pub fn poll<'env>(&mut self, env: &'env Env) -> Result<(BufferSlice<'env>, Vec<Failed<'env>>, f64)> {
        let Self { owner, waker, topics, refused, .. } = self;
        let (mut stored, mut failed, mut oldest) = (Vec::new(), Vec::new(), f64::INFINITY);
        for topic in topics.values_mut() {
            topic.advance(owner, waker, refused);
            oldest = topic.first.iter().fold(oldest, |oldest, (label, _)| oldest.min(label.number));
            for (number, mut delivery) in topic.take_completed(waker) {
                let outcome = (delivery.is_stored() == Some(true))
                    .then(|| Pin::new(&mut delivery).poll(&mut Context::from_waker(Waker::noop())));
                if let Some(Poll::Ready(Ok(it))) = outcome {
                    let fields =
                        [number, it.partition.get().into(), it.offset.get() as f64, it.duplicate.into()];
                    stored.extend_from_slice(fields.map(f64::to_ne_bytes).as_flattened());
                } else {
                    let call = owner.handle.observe(Box::pin(async { Ok(delivery.await.map(drop)?.into()) }));
                    let call = NativeCall::new(owner.duplicate(), call, Waker::noop().clone());
                    failed.push((number, call.into_unknown(env)?));
                }
            }
        }
        topics.retain(|_, topic| topic.first.is_some() || !topic.batches.is_empty());
        for (number, failure) in refused.drain(..) {
            failed.push((number, owner.context.to_js(env, None, failure.into())?));
        }
        Ok((BufferSlice::copy_from(env, stored)?, failed, oldest))
    }

    fn add(
        &mut self,
        env: &Env,
        topic: String,
        label: Label,
        send: impl FnOnce() -> Task<Delivery> + 'static,
    ) -> Result<bool> {
        let topic = self.topics.entry(topic).or_default();
        if topic.first.is_some() {
            topic.behind.push_back((label, Box::new(send)));
            return Ok(false);
        }
        let mut call = self.owner.handle.run(send());
        match call.start() {
            Poll::Ready(Ok(delivery)) => {
                topic.join(&self.owner, &self.waker, label.number, delivery);
                return Ok(true);
            }
            Poll::Ready(Err(failure)) if is_about_arguments(&failure) => {
                return self.owner.context.unwrap(env, Err(failure));
            }
            Poll::Ready(Err(failure)) => self.refused.push((label.number, failure)),
            Poll::Pending => topic.first = Some((label, call)),
        }
        self.waker.wake_by_ref();
        Ok(false)
    }
}

impl Topic {
    fn advance(&mut self, owner: &NativeHandle, waker: &Waker, refused: &mut Vec<(f64, Failure)>) {
        while let Some((label, call)) = &mut self.first {
            let label = *label;
            let started = call.start();
            match if started.is_ready() { started } else { call.poll(waker) } {
                Poll::Pending => return,
                Poll::Ready(Ok(delivery)) => self.join(owner, waker, label.number, delivery),
                Poll::Ready(Err(failure)) => {
                    refused.push((label.number, failure.clone()));
                    let is_own = is_about_arguments(&failure)
                        || matches!(&*failure.reason, "BATCH_TOO_LARGE" | "INVALID_RECORD")
                        || (label.has_partition && &*failure.reason == "UNKNOWN_TOPIC_OR_PARTITION");
                    // The others would each repeat the lookup, and wait for its timeout.
                    if !is_own {
                        refused
                            .extend(self.behind.drain(..).map(|(label, _)| (label.number, failure.clone())));
                    }
                }
            }
            self.first = self.behind.pop_front().map(|(label, send)| (label, owner.handle.run(send())));
        }
    }

    fn join(&mut self, owner: &NativeHandle, waker: &Waker, number: f64, delivery: Delivery) {
        let batches = self.batches.entry(delivery.partition()).or_default();
        match batches.back_mut().filter(|_| delivery.index() > 0) {
            Some(batch) => batch.records.push((number, delivery)),
            None => {
                let mut completion = owner.handle.observe(flotilla_bindings::completion(delivery.clone()));
                if batches.is_empty() && completion.poll(waker).is_ready() {
                    waker.wake_by_ref();
                }
                batches.push_back(Batch { completion, records: vec![(number, delivery)] });
            }
        }
    }

    /// Only the oldest batch of each partition is awaited.
    fn take_completed(&mut self, waker: &Waker) -> impl Iterator<Item = (f64, Delivery)> + use<> {
        let is_complete = |batch: &mut Batch| {
            batch.records[0].1.is_stored().is_some() || batch.completion.poll(waker).is_ready()
        };
        let mut completed = Vec::new();
        self.batches.retain(|_, batches| {
            while batches.front_mut().is_some_and(is_complete) {
                completed.extend(batches.pop_front());
            }
            !batches.is_empty()
        });
        completed.into_iter().flat_map(|batch| batch.records)
    }
}

/// Unlike [`Arg::bytes`], it does not copy a string.
fn data(name: &str, value: Value) -> flotilla_bindings::Result<Option<Bytes>> {
    match value {
        Value::Null => Ok(None),
        Value::Text(text) => Ok(Some(text.into())),
        value => Arg::new(Dialect::JavaScript, name, &value).bytes().map(Some),
    }
}

fn is_about_arguments(failure: &Failure) -> bool {
    matches!(&*failure.reason, "INVALID_ARGUMENT" | Failure::WRONG_TYPE)
}
