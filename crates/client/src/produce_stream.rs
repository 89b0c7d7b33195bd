//! One stream of batches to one node, shared by all partitions that the node leads.

use crate::batcher::Stored;
use crate::cluster_id::Closed;
use crate::connection::{Connection, DECODE_MAX_BYTES, Lane, Pool};
use crate::error::{Error, Result};
use crate::task::Owned;
use crate::throttle::Throttle;
use crate::token::AuthorizedChannel;
use flotilla_proto::v1;
use flotilla_proto::v1::log_client::LogClient;
use flotilla_types::{Clock, Monotonic, Offset, Reason};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

/// Batches that wait for the connection to take them. The producer's buffer bounds their bytes.
const QUEUED_MAX: usize = 16;
/// A node that has so many batches to answer is busy: other batches gather records until it is their turn.
const BUSY_IN_FLIGHT: usize = 64;

/// A batch that was not stored, with what the server says of single records.
#[derive(Clone, Debug)]
pub(crate) struct Refused {
    pub(crate) error: Error,
    pub(crate) records: Vec<(u32, Error)>,
}

impl From<Error> for Refused {
    fn from(error: Error) -> Self {
        Self { error, records: Vec::new() }
    }
}

/// How one attempt ended.
pub(crate) type Attempt = std::result::Result<Stored, Refused>;

/// One node's stream; locked while it is opened.
type Slot = tokio::sync::Mutex<Option<Arc<ProduceStream>>>;

/// The producer's streams, by endpoint.
#[derive(Debug)]
pub(crate) struct ProduceStreams {
    pool: Arc<Pool>,
    open: Mutex<HashMap<String, Arc<Slot>>>,
    correlation: AtomicU64,
}

impl ProduceStreams {
    pub(crate) fn new(pool: Arc<Pool>) -> Self {
        Self { pool, open: Mutex::new(HashMap::new()), correlation: AtomicU64::new(1) }
    }

    /// The stream to a node, opened now if there is none. After an error nothing was sent.
    pub(crate) async fn to(&self, endpoint: &str) -> Result<Arc<ProduceStream>> {
        let slot = {
            let mut open = self.open.lock();
            // Drops the streams to removed nodes. A slot that another task holds may not be in the pool yet.
            open.retain(|known, slot| {
                Arc::strong_count(slot) > 1 || self.pool.contains(known, Lane::Produce)
            });
            Arc::clone(open.entry(endpoint.to_owned()).or_default())
        };
        let mut slot = slot.lock().await;
        if let Some(stream) = slot.as_ref().filter(|stream| stream.is_alive()) {
            return Ok(Arc::clone(stream));
        }
        if let Some(dead) = slot.take() {
            self.pool.discard(endpoint, Lane::Produce, &dead.connection).await;
        }
        let connection = self.pool.connect(endpoint, Lane::Produce).await?;
        let stream = Arc::new(ProduceStream::open(endpoint, connection, self.pool.clock()));
        *slot = Some(Arc::clone(&stream));
        Ok(stream)
    }

    /// A number no other request of this producer has.
    pub(crate) fn next_correlation(&self) -> u64 {
        self.correlation.fetch_add(1, Ordering::Relaxed)
    }
}

/// One stream. Dead once its connection, its server or its user gave it up; then another is opened.
#[derive(Debug)]
pub(crate) struct ProduceStream {
    pub(crate) endpoint: String,
    /// For partitions that send a batch that is not full.
    pub(crate) turns: Arc<Semaphore>,
    connection: Connection,
    requests: mpsc::Sender<v1::ProduceRequest>,
    answers: Arc<Answers>,
    reader: Owned,
}

/// The batches that wait for answers.
#[derive(Debug, Default)]
struct Answers(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    by_correlation: HashMap<u64, oneshot::Sender<Attempt>>,
    answered_at: Option<Monotonic>,
    dead: bool,
    /// The node takes no batches before this, as its last answers said: their sender is ahead of its quota.
    delayed_until: Option<Monotonic>,
}

impl ProduceStream {
    fn open(endpoint: &str, connection: Connection, clock: Arc<dyn Clock>) -> Self {
        let (requests, queued) = mpsc::channel(QUEUED_MAX);
        let answers = Arc::new(Answers::default());
        let client = LogClient::new(connection.channel.clone()).max_decoding_message_size(DECODE_MAX_BYTES);
        let reader = Owned::spawn(read(client, queued, Arc::clone(&answers), clock));
        let turns = Arc::new(Semaphore::new(BUSY_IN_FLIGHT));
        Self { endpoint: endpoint.to_owned(), turns, connection, requests, answers, reader }
    }

    pub(crate) fn is_alive(&self) -> bool {
        !self.answers.0.lock().dead
    }

    /// Whether the node has many batches to answer.
    pub(crate) fn is_busy(&self) -> bool {
        self.turns.available_permits() == 0 || self.answers.0.lock().by_correlation.len() >= BUSY_IN_FLIGHT
    }

    /// Until when the node takes no batches because of a quota, if it has ever said so.
    pub(crate) fn delayed_until(&self) -> Option<Monotonic> {
        self.answers.0.lock().delayed_until
    }

    /// The time of the last response, or the end of the delay that it has announced.
    pub(crate) fn active_until(&self) -> Option<Monotonic> {
        let waiting = self.answers.0.lock();
        waiting.answered_at.max(waiting.delayed_until)
    }

    /// Hands a batch over. After an error it was not handed over. What comes later through the receiver says
    /// whether its outcome is known.
    pub(crate) async fn submit(
        &self,
        request: v1::ProduceRequest,
        patience: Duration,
    ) -> Result<oneshot::Receiver<Attempt>> {
        let closed = || {
            let message = format!("stream to node at {} has ended", self.endpoint);
            Error::retriable(Reason::LeaderNotAvailable, message)
        };
        let room = tokio::time::timeout(patience, self.requests.reserve()).await.map_err(|_| {
            let message = format!("node at {} accepted no batches for {patience:?}", self.endpoint);
            Error::retriable(Reason::Overloaded, message)
        })?;
        let room = room.map_err(|_| closed())?;
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = self.answers.0.lock();
            if waiting.dead {
                return Err(closed());
            }
            waiting.by_correlation.insert(request.correlation_id, answer);
        }
        room.send(request);
        Ok(answered)
    }

    /// Ends the stream: the outcome of waiting batches is unknown.
    pub(crate) fn abandon(&self, why: &str) {
        self.answers.end(|_| Error::outcome_unknown(format!("{why} (node at {})", self.endpoint)));
        self.reader.stop();
    }
}

/// Reads answers until either side ends the stream.
async fn read(
    mut client: LogClient<AuthorizedChannel>,
    queued: mpsc::Receiver<v1::ProduceRequest>,
    answers: Arc<Answers>,
    clock: Arc<dyn Clock>,
) {
    let outcome = async {
        let throttle = Arc::new(Throttle::default());
        let heeded = Arc::clone(&throttle);
        let requests = ReceiverStream::new(queued).then(move |request| {
            let throttle = Arc::clone(&heeded);
            async move {
                throttle.pass().await;
                request
            }
        });
        let mut stream = client.produce(requests).await?.into_inner();
        while let Some(answer) = stream.message().await? {
            throttle.note(answer.throttle_time_ms);
            answers.take(answer, clock.monotonic());
        }
        Ok(())
    };
    match outcome.await {
        Ok(()) => answers.end(|_| Error::outcome_unknown("the node closed the stream before responding")),
        Err(status) => answers.end(|any_answered| stream_error(&status, any_answered)),
    }
}

/// What the end of a stream says about a batch on it: hardly ever that nothing happened. Only a server
/// that answered nothing and refuses the caller or the call as such has certainly stored nothing.
fn stream_error(status: &tonic::Status, any_answered: bool) -> Error {
    let error = Error::from_status(status);
    let refused_as_such = matches!(
        status.code(),
        tonic::Code::Unimplemented | tonic::Code::Unauthenticated | tonic::Code::PermissionDenied
    );
    let was_not_read = refused_as_such || error.is_wrong_cluster() || Closed::caused(status);
    if was_not_read && !any_answered { error } else { error.with_outcome_unknown() }
}

impl Answers {
    fn take(&self, answer: v1::ProduceResponse, now: Monotonic) {
        let waiting = {
            let mut waiting = self.0.lock();
            waiting.answered_at = Some(now);
            if let Some(ms) = u64::try_from(answer.throttle_time_ms).ok().filter(|ms| *ms > 0) {
                waiting.delayed_until = Some(now.plus(Duration::from_millis(ms)));
            }
            waiting.by_correlation.remove(&answer.correlation_id)
        };
        let Some(waiting) = waiting else { return }; // not waited for any more
        let _ = waiting.send(attempt(answer));
    }

    fn end(&self, why: impl Fn(bool) -> Error) {
        let (waiting, any_answered) = {
            let mut waiting = self.0.lock();
            waiting.dead = true;
            (std::mem::take(&mut waiting.by_correlation), waiting.answered_at.is_some())
        };
        for (_, waiting) in waiting {
            let _ = waiting.send(Err(why(any_answered).into()));
        }
    }
}

fn attempt(answer: v1::ProduceResponse) -> Attempt {
    if let Some(error) = answer.error {
        let records = answer
            .record_errors
            .into_iter()
            .filter_map(|r| Some((u32::try_from(r.index).ok()?, Error::from_wire(r.error?))))
            .collect();
        return Err(Refused { error: Error::from_wire(error), records });
    }
    match u64::try_from(answer.base_offset) {
        Ok(base) => Ok(Stored {
            base_offset: Offset(base),
            append_time: answer.log_append_time,
            duplicate: answer.duplicate,
        }),
        Err(_) => {
            Err(Error::outcome_unknown(format!("invalid response: offset {}", answer.base_offset)).into())
        }
    }
}
