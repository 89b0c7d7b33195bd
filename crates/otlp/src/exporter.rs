//! Delivers batches of either signal: retries, throttling, splitting of oversized requests and partial success.

mod reporter;

pub use reporter::WarningHandler;

use crate::channel::{Accepted, Channel};
use crate::config::{Config, InvalidSetting, Signal};
use crate::failure::{Failure, Kind};
use bytes::Bytes;
use flotilla_types::Random;
use flotilla_types::random::Seeded;
use reporter::Reporter;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Sleep, sleep};

const BACKOFF_FIRST: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// About a minute of backoff. Without a limit, one request that always fails would block all later ones.
const ATTEMPTS_MAX: u32 = 20;
/// A wrong `RetryInfo` must not stop the export until the next restart.
const THROTTLE_MAX: Duration = Duration::from_secs(600);
/// The default limit of gRPC servers.
const REQUEST_MAX_BYTES: usize = 4 << 20;

/// Spans or data points that can be sent in any number of requests.
pub(crate) trait Batch: Sync {
    fn count(&self) -> usize;

    /// The export request for a range of the items.
    fn encode(&self, items: Range<usize>) -> impl Future<Output = Result<Bytes, String>> + Send;

    /// Called when the collector has accepted `count` more items.
    fn accepted(&self, _count: usize) {}
}

/// The result of exporting a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Accepted,
    /// The collector rejected some or all items.
    Rejected,
    /// The retries ended before all items were delivered.
    Abandoned,
}

/// The exporter of one signal.
#[derive(Debug)]
pub(crate) struct Exporter {
    pub reporter: Reporter,
    /// Set to true at shutdown, which ends the current backoff but not the collector's throttling.
    pub closing: watch::Sender<bool>,
    channel: Channel,
    random: Seeded,
    /// The delay that the collector requested. It applies to the next request, even of another batch.
    throttle: Option<Pin<Box<Sleep>>>,
    /// Larger requests are split. Lowered when the collector rejects a request for its size.
    request_max_bytes: usize,
}

impl Exporter {
    pub fn new(signal: Signal, config: &Config) -> Result<Self, InvalidSetting> {
        let channel = Channel::new(signal, config)?;
        Ok(Self {
            reporter: Reporter::new(signal, channel.endpoint.to_string()),
            closing: watch::Sender::new(false),
            channel,
            random: Seeded::from_entropy(),
            throttle: None,
            request_max_bytes: REQUEST_MAX_BYTES,
        })
    }

    /// Exports `batch`. Retries end after `retry_for`, but a request in flight is completed.
    pub async fn export(&mut self, batch: &impl Batch, retry_for: Duration) -> Outcome {
        let mut expiry = Box::pin(sleep(retry_for));
        let (mut outcome, mut warning) = (Outcome::Accepted, None);
        let mut pending = Vec::from([Range { start: 0, end: batch.count() }]);
        while let Some(items) = pending.pop() {
            let (size, sent) = match batch.encode(items.clone()).await {
                Ok(message) if message.len() > self.request_max_bytes && items.len() > 1 => {
                    pending.extend(halves(items));
                    continue;
                }
                Ok(message) => (message.len(), self.send(&message, expiry.as_mut()).await),
                Err(why) => (0, Some(Err(Failure::permanent(why)))),
            };
            match sent {
                None => return Outcome::Abandoned,
                Some(Ok(Accepted { rejected: 0, message })) => {
                    batch.accepted(items.len());
                    warning = message.or(warning);
                }
                Some(Ok(Accepted { rejected, message })) => {
                    batch.accepted(items.len().saturating_sub(rejected));
                    self.reporter.rejected(rejected, message.as_deref());
                    outcome = Outcome::Rejected;
                }
                Some(Err(Failure { kind: Kind::TooLarge, .. })) if items.len() > 1 => {
                    self.request_max_bytes = size * 3 / 4;
                    pending.extend(halves(items));
                }
                Some(Err(failure)) => {
                    self.reporter.failed(&failure.message);
                    outcome = Outcome::Rejected;
                    // Smaller requests did not help, so they must not become permanent.
                    self.request_max_bytes = REQUEST_MAX_BYTES;
                }
            }
        }
        if outcome == Outcome::Accepted {
            self.reporter.succeeded(warning.as_deref());
        }
        outcome
    }

    /// Sends a request until its result is final. `None` if the retries end first.
    async fn send(
        &mut self,
        message: &[u8],
        mut expiry: Pin<&mut Sleep>,
    ) -> Option<Result<Accepted, Failure>> {
        let mut closing = self.closing.subscribe();
        let mut delay = None;
        for attempt in 0..ATTEMPTS_MAX {
            let wait = async {
                if let Some(throttle) = &mut self.throttle {
                    throttle.as_mut().await;
                }
                if let Some(delay) = delay {
                    tokio::time::timeout(delay, closing.changed()).await.ok();
                }
            };
            tokio::select! {
                biased;
                () = wait => self.throttle = None,
                () = expiry.as_mut() => return None,
            }
            let failure = match self.channel.send(message).await {
                Err(failure) if !matches!(failure.kind, Kind::Permanent | Kind::TooLarge) => failure,
                result => return Some(result),
            };
            self.reporter.failed(&failure.message);
            match failure.kind {
                Kind::Throttled(requested) => {
                    self.throttle = Some(Box::pin(sleep(requested.min(THROTTLE_MAX))));
                }
                // A command must not wait at exit for a collector that is down.
                Kind::Connection if *closing.borrow() => return None,
                _ => {}
            }
            delay = Some(backoff(attempt, &self.random));
        }
        None
    }
}

/// Exponential backoff, with jitter in the upper half of the interval.
fn backoff(attempt: u32, random: &dyn Random) -> Duration {
    let half = BACKOFF_FIRST.saturating_mul(2_u32.saturating_pow(attempt)).min(BACKOFF_MAX) / 2;
    half + Duration::from_micros(random.below(half.as_micros() as u64))
}

/// The second half comes first, because pending ranges are a stack.
fn halves(items: Range<usize>) -> [Range<usize>; 2] {
    let middle = items.start.midpoint(items.end);
    [middle..items.end, items.start..middle]
}

#[cfg(test)]
#[cfg(feature = "metrics")]
mod tests;
