//! Keeps the certificates of a node that runs: reads them again when they change, and says when they end.

use crate::metrics::{Metrics, ResultLabel};
use crate::shutdown::{Phase, Phases};
use flotilla_tls::NodeTls;
use flotilla_types::Clock;
use std::sync::Arc;
use std::time::Duration;

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(10);
/// How often warnings about unchanged files are repeated.
const WARNING_INTERVAL_SECONDS: u64 = 86_400;

/// Until the node closes. Others reach it at `addresses`.
pub async fn keep(
    tls: Arc<NodeTls>,
    addresses: Vec<String>,
    metrics: Metrics,
    clock: Arc<dyn Clock>,
    phases: Phases,
) {
    let read = |result| metrics.certificate_reads.get_or_create(&ResultLabel { result }).inc();
    let mut warned = None;
    loop {
        metrics.certificate_expires.set(tls.expires() as i64);
        let now = u64::try_from(clock.wall() / 1000).unwrap_or(0);
        let warnings = tls.warnings(&addresses, now);
        // A new warning and the expiry itself are logged without waiting for the interval.
        let state = (now / WARNING_INTERVAL_SECONDS, warnings.len(), tls.expires() < now);
        if warned.replace(state) != Some(state) {
            let days = tls.expires().saturating_sub(now) / 86_400;
            for warning in warnings {
                tracing::warn!(setting = warning.part.setting(), days, "{warning}");
            }
        }
        tokio::select! {
            () = phases.reached(Phase::Closing) => return,
            () = tokio::time::sleep(LOOK) => {}
        }
        match tls.renew(&addresses).await {
            Ok(false) => {}
            Ok(true) => {
                read("taken");
                warned = None;
                tracing::info!("certificates reloaded; existing connections stay open");
            }
            Err(error) => {
                read("failed");
                let setting = error.part.setting();
                tracing::error!(setting, "cannot load the new certificates; keeping the old ones: {error}");
            }
        }
    }
}
