//! Metrics on their way out: now and then, what a registry shows.
//!
//! The Prometheus page is the only source: the registry is written down as that page, and the page is read again, so names,
//! units, labels and values are the page's. A failed export is retried only until the next one is due, which has
//! newer values of the same metrics.

mod convert;
mod page;
mod snapshot;

use crate::exporter::{Exporter, Outcome};
use crate::{Config, InvalidSetting, LAST_MAX, Service, Signal, WarningHandler};
use convert::{Times, resource};
use flotilla_types::Clock;
use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use snapshot::Snapshot;
use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// Hears what became of each round.
pub trait Counts: Send + Sync + Debug {
    /// The collector took it.
    fn taken(&self);

    /// The collector refused it, or a part of it, or did not answer; or the page could not be read.
    fn failed(&self);
}

/// A collector and the way to it; the connection is made with the first round.
#[derive(Debug)]
pub struct Collector {
    exporter: Exporter,
    resource: Resource,
    clock: Arc<dyn Clock>,
    /// When everything that counts up began at 0, in nanoseconds since 1970.
    started: u64,
    /// When the last round was made that the collector took: exemplars before it are told.
    told: u64,
}

impl Collector {
    /// Exports the metrics of `service`. The time of this call is the start time of cumulative metrics.
    pub fn new(config: &Config, service: &Service, clock: Arc<dyn Clock>) -> Result<Self, InvalidSetting> {
        let exporter = Exporter::new(Signal::Metrics, config)?;
        let started = now(&*clock);
        Ok(Self { exporter, resource: resource(service), clock, started, told: 0 })
    }

    /// Passes warnings to `handler` instead of logging them.
    pub fn on_warning(&mut self, handler: WarningHandler) {
        self.exporter.reporter.handler = Some(handler);
    }

    /// Sends what `registry` shows every so often until `closing` is ready; then once more, for up to [`LAST_MAX`].
    /// A round that takes longer than the interval delays the next one: no two are under way.
    pub async fn run(
        mut self,
        registry: Arc<Registry>,
        every: Duration,
        counts: Arc<dyn Counts>,
        closing: impl Future<Output = ()>,
    ) {
        tokio::select! {
            biased;
            () = closing => {}
            () = self.forward(&registry, every, &*counts) => {}
        }
        self.exporter.closing.send_replace(true);
        let last = timeout(LAST_MAX, self.export(&registry, LAST_MAX)).await;
        if last.is_err() {
            self.exporter.reporter.flush_timed_out();
        }
        count(&*counts, last.unwrap_or(false));
    }

    /// For ever.
    async fn forward(&mut self, registry: &Registry, every: Duration, counts: &dyn Counts) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first comes at once, when there is nothing to say yet.
        ticks.tick().await;
        loop {
            ticks.tick().await;
            count(counts, self.export(registry, every).await);
        }
    }

    /// Exports the current values. Returns whether the collector accepted all of them.
    pub(crate) async fn export(&mut self, registry: &Registry, retry_for: Duration) -> bool {
        let times = Times { started: self.started, told: self.told, now: now(&*self.clock) };
        let snapshot = match shown(registry, times) {
            Ok(metrics) => Snapshot { resource: self.resource.clone(), metrics },
            Err(why) => {
                self.exporter.reporter.failed(&why);
                return false;
            }
        };
        let outcome = self.exporter.export(&snapshot, retry_for).await;
        if outcome != Outcome::Abandoned {
            self.told = times.now;
        }
        outcome == Outcome::Accepted
    }
}

/// What a registry shows on its page.
fn shown(registry: &Registry, times: Times) -> Result<Vec<Metric>, String> {
    let mut page = String::new();
    encode(&mut page, registry).map_err(|_| "a metric cannot be encoded".to_owned())?;
    page::read(&page).and_then(|families| convert::families(&families, times)).map_err(|why| why.to_string())
}

fn count(counts: &dyn Counts, taken: bool) {
    if taken { counts.taken() } else { counts.failed() }
}

fn now(clock: &dyn Clock) -> u64 {
    clock.wall().max(0).unsigned_abs().saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests;
