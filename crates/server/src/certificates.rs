//! Keeps the certificates of a node that runs: reads them again when they change, and says when they end.

use crate::config::ListenerSecurity;
use crate::metrics::{Metrics, ResultLabel};
use crate::shutdown::{Phase, Phases};
use flotilla_tls::{NodeTls, Part};
use flotilla_types::Clock;
use std::sync::Arc;
use std::time::Duration;

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(10);
/// How often warnings about unchanged files are repeated.
const WARNING_INTERVAL_SECONDS: u64 = 86_400;

/// The TLS files of the node or of a Kafka listener.
pub(crate) struct Watched {
    pub tls: Arc<NodeTls>,
    pub listener: Option<ListenerSecurity>,
    /// The advertised addresses that the certificate must cover.
    pub addresses: Vec<String>,
}

/// Runs until the node closes.
pub(crate) async fn run(all: Vec<Watched>, metrics: Metrics, clock: Arc<dyn Clock>, phases: Phases) {
    let mut warned = vec![None; all.len()];
    while let Some(expires) = all.iter().map(|files| files.tls.expires()).min() {
        metrics.certificate_expires.set(expires as i64);
        let now = u64::try_from(clock.wall() / 1000).unwrap_or(0);
        for (files, warned) in all.iter().zip(&mut warned) {
            files.warn(now, warned);
        }
        tokio::select! {
            () = phases.reached(Phase::Closing) => return,
            () = tokio::time::sleep(LOOK) => {}
        }
        for (files, warned) in all.iter().zip(&mut warned) {
            let result = match files.tls.renew(&files.addresses).await {
                Ok(false) => continue,
                Ok(true) => {
                    *warned = None;
                    tracing::info!("certificates reloaded; existing connections stay open");
                    "taken"
                }
                Err(error) => {
                    let setting = files.setting(error.part);
                    tracing::error!(
                        setting,
                        "cannot load the new certificates; keeping the old ones: {error}"
                    );
                    "failed"
                }
            };
            metrics.certificate_reads.get_or_create(&ResultLabel { result }).inc();
        }
    }
}

impl Watched {
    fn warn(&self, now: u64, warned: &mut Option<(u64, usize, bool)>) {
        let warnings = self.tls.warnings(&self.addresses, now);
        // A new warning and the expiry itself are logged without waiting for the interval.
        let state = (now / WARNING_INTERVAL_SECONDS, warnings.len(), self.tls.expires() < now);
        if warned.replace(state) != Some(state) {
            let days = self.tls.expires().saturating_sub(now) / 86_400;
            for warning in warnings {
                tracing::warn!(setting = self.setting(warning.part), days, "{warning}");
            }
        }
    }

    fn setting(&self, part: Part) -> String {
        self.listener.as_ref().map_or_else(|| part.setting().to_owned(), |listener| listener.file_key(part))
    }
}
