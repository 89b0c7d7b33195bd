//! Saves the progress of the background scrub, so that it completes on a node that restarts more often than a scrub takes.

use super::blocking::blocking;
use crate::identity::files::{self, Checked};
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_broker::repair::ScrubProgress;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = "scrub";
/// A crash repeats at most this much of a scrub.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Restores the progress, and then saves it until the node closes. Without a readable file, a new scrub starts.
pub(super) async fn run(data_dir: PathBuf, broker: Arc<Broker>, phases: Phases) {
    let path = data_dir.join(FILE);
    let file = path.clone();
    let mut saved = match blocking(move || files::read_checked::<ScrubProgress>(&file)).await {
        Ok(Checked::Valid(progress)) => progress,
        _ => ScrubProgress::default(),
    };
    broker.restore_scrub_progress(saved);
    let mut is_last = false;
    while !is_last {
        is_last = tokio::time::timeout(SAVE_INTERVAL, phases.reached(Phase::Closing)).await.is_ok();
        let progress = broker.scrub_progress();
        if progress == saved {
            continue;
        }
        let file = path.clone();
        match blocking(move || files::write_checked(&file, &progress)).await {
            Ok(()) => saved = progress,
            Err(error) => tracing::warn!("{error}"),
        }
    }
}
