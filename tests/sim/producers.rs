//! Idempotent producers: they repeat what they do not know the outcome of, with the same number.

use crate::batches::request;
use crate::calls::{Caller, Unanswered, context};
use crate::record::Record;
use flotilla_broker::produce::Request;
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::error::{Action, Describe};
use flotilla_types::{PartitionId, ProducerEpoch, ProducerId, ProducerStamp, Reason, Sequence, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// A batch is given up after this.
const DELIVERY: Duration = Duration::from_secs(25);
/// A batch that comes again does so within this time.
const LATE: Duration = Duration::from_secs(4);

/// Processes of one producer's identities are this far apart.
const LIVES: u32 = 10_000;

/// A batch on its way.
struct Sent {
    process: u32,
    batch: Request,
    values: Vec<u64>,
    /// The how-manieth its first record is.
    order: u64,
    /// It comes again whatever becomes of it, so nothing is sure of it before that.
    comes_again: bool,
}

/// One producer in one partition.
pub struct Producer {
    /// How it reaches nodes.
    pub caller: Arc<Caller>,
    /// What it was told.
    pub record: Arc<Record>,
    /// Where it writes.
    pub topic: TopicName,
    /// Where it writes.
    pub partition: PartitionId,
}

impl Producer {
    /// Writes until it is told to stop, then waits for what is on its way.
    #[expect(clippy::disallowed_methods, reason = "batches that come again do so whoever waits")]
    pub async fn run(self, mut stopped: watch::Receiver<bool>) {
        let this = Arc::new(self);
        let params = this.caller.cluster.params.clone();
        let mut order = 0u64;
        let mut life = 0;
        let mut identity = None;
        let mut sequence = 0u64;
        while !*stopped.borrow() {
            let Some((id, epoch)) = identity else {
                identity = init_producer(&this.caller).await;
                sequence = 0;
                continue;
            };
            // One identity's batches, until one of them cannot be numbered on.
            let places = Arc::new(Semaphore::new(params.in_flight as usize));
            let (broke, mut broken) = watch::channel(false);
            let mut under_way: JoinSet<()> = JoinSet::new();
            while !*stopped.borrow() && !*broken.borrow() {
                let Ok(place) = places.clone().acquire_owned().await else { break };
                if *broken.borrow() {
                    break;
                }
                let count = 1 + this.caller.below(3);
                let values: Vec<u64> =
                    (0..count).map(|n| (u64::from(this.caller.process) << 40) | (order + n)).collect();
                let stamp = ProducerStamp { id, epoch, base_sequence: Sequence(sequence) };
                let batch = request(&this.topic, this.partition, &values, Some(stamp), params.keys);
                // Each identity is a process of its own: what an earlier one left unknown may come after what it sends.
                let process = this.caller.process + life * LIVES;
                for (n, value) in values.iter().enumerate() {
                    this.note(process, Stage::Invoke, *value, order + n as u64, None);
                }
                let comes_again = this.caller.below(100) < params.repeats_percent;
                if comes_again {
                    let (again, batch) = (this.clone(), batch.clone());
                    tokio::spawn(async move {
                        again.caller.pause(LATE).await;
                        let _ = again.caller.produce(batch).await;
                    });
                }
                let (sender, broke, first) = (this.clone(), broke.clone(), order);
                under_way.spawn(async move {
                    let sent = Sent { process, batch, values, order: first, comes_again };
                    let settled = sender.deliver(sent, &broke).await;
                    if !settled {
                        broke.send_replace(true);
                    }
                    drop(place);
                });
                (order, sequence) = (order + count, sequence + count);
                tokio::select! {
                    biased;
                    _ = stopped.wait_for(|stopped| *stopped) => {}
                    _ = broken.wait_for(|broken| *broken) => {}
                    () = this.caller.pause(params.pause) => {}
                }
            }
            while under_way.join_next().await.is_some() {}
            if *broken.borrow() {
                this.caller.cluster.trace.sometimes("a producer had to begin anew", 1);
                identity = None;
                life += 1;
            }
        }
    }

    fn note(&self, process: u32, stage: Stage, value: u64, order: u64, offset: Option<u64>) {
        let operation = Operation::Send { partition: self.partition.get(), value, order, offset };
        self.record.add(process, stage, operation);
    }

    /// Sends until its outcome is known or time is over. Whether the next batch may be numbered after it.
    async fn deliver(&self, sent: Sent, broke: &watch::Sender<bool>) -> bool {
        let begun = crate::clock::now();
        let Sent { process, batch, values, order, comes_again } = sent;
        let mut outcome_unknown = comes_again;
        let (stage, base, settled) = loop {
            match self.caller.produce(batch.clone()).await {
                Ok(answer) => {
                    if answer.duplicate {
                        self.caller.cluster.trace.sometimes("a batch that came again was recognised", 1);
                    }
                    break (Stage::Ok, Some(answer.base_offset.get()), true);
                }
                Err(why) => {
                    outcome_unknown |= why.is_outcome_unknown();
                    // One that overtook the batch before it comes again, as long as that one may still arrive.
                    let overtook = matches!(&why, Unanswered::Refused(f) if f.reason == Reason::OutOfOrderSequence)
                        && !*broke.borrow();
                    let again = overtook || matches!(why.action(), Action::Retry | Action::RefreshMetadata);
                    if !again || crate::clock::now() - begun > DELIVERY {
                        self.caller
                            .cluster
                            .trace
                            .note(format_args!("process {}: {why}", self.caller.process));
                        break (if outcome_unknown { Stage::Unknown } else { Stage::Fail }, None, false);
                    }
                    self.caller.pause(Duration::from_millis(200)).await;
                }
            }
        };
        if stage == Stage::Unknown {
            self.caller.cluster.trace.sometimes("a batch's outcome stayed unknown", 1);
        }
        for (n, value) in values.iter().enumerate() {
            self.note(process, stage, *value, order + n as u64, base.map(|base| base + n as u64));
        }
        settled
    }
}

/// Requests a producer id. After a failure, it waits for a backoff.
pub async fn init_producer(caller: &Caller) -> Option<(ProducerId, ProducerEpoch)> {
    let begun = caller.ask_any(|broker| async move {
        broker.init_producer(&context(), None).await.map_err(|error| error.describe())
    });
    let begun = begun.await.ok();
    if begun.is_none() {
        caller.pause(Duration::from_millis(300)).await;
    }
    begun
}
