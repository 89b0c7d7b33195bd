//! Deletes the stores that were moved aside once their replicas are rebuilt, and reports their size until then.

use crate::metrics::Metrics;
use crate::node::blocking::blocking;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_broker::store::aside;
use flotilla_types::StoreId;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The directories are measured again, and a failed deletion is retried, after this many checks.
const CHECKS_PER_SCAN: u64 = 60;

/// Ends when no such store is left, or when the node drains. `store` is the node's current store.
pub(in crate::node) async fn run(
    data_dir: PathBuf,
    store: StoreId,
    broker: Arc<Broker>,
    metrics: Metrics,
    phases: Phases,
) {
    let cleanup = async {
        let (mut check, mut was_healed) = (0_u64, false);
        loop {
            let is_healed = is_healed(&broker, store);
            if is_healed != was_healed || check.is_multiple_of(CHECKS_PER_SCAN) {
                let data_dir = data_dir.clone();
                match blocking(move || scan(&data_dir, is_healed)).await {
                    Ok(None) => break,
                    Ok(Some(bytes)) => {
                        metrics.quarantined_bytes.set(bytes as i64);
                    }
                    Err(error) => tracing::warn!("cannot measure or delete a quarantined store: {error}"),
                }
            }
            (check, was_healed) = (check + 1, is_healed);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        metrics.quarantined_bytes.set(0);
    };
    // The next start completes a deletion that is interrupted.
    tokio::select! {
        () = cleanup => {}
        () = phases.reached(Phase::Draining) => {}
    }
}

/// The state of a store that was itself replaced, or is cut off from the controller, may be outdated and does not count.
fn is_healed(broker: &Broker, store: StoreId) -> bool {
    let is_current = broker.routes().stores.get(&broker.node()).is_some_and(|(current, _)| *current == store);
    is_current && broker.is_ready() && broker.is_healed()
}

/// Deletes or measures the directories. `None` if none is left.
fn scan(data_dir: &Path, delete: bool) -> io::Result<Option<u64>> {
    let directories = match aside::list(data_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        listed => listed?,
    };
    let mut bytes = None;
    for directory in directories {
        if delete {
            std::fs::remove_dir_all(&directory)?;
            tracing::info!(path = %directory.display(), "deleted the quarantined store; its replicas are rebuilt");
        } else {
            bytes = Some(bytes.unwrap_or(0) + aside::size(&directory)?);
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stores_that_were_moved_aside_are_measured_and_deleted() {
        let home = tempfile::tempdir().unwrap();
        for name in ["quarantined-5/db", "quarantined-6", "quarantined-by-hand", "db"] {
            std::fs::create_dir_all(home.path().join(name)).unwrap();
            std::fs::write(home.path().join(name).join("file"), "1234").unwrap();
        }
        assert_eq!(scan(home.path(), false).unwrap(), Some(8));
        assert_eq!(scan(home.path(), true).unwrap(), None);
        assert_eq!(scan(home.path(), false).unwrap(), None);
        assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 2);
    }
}
