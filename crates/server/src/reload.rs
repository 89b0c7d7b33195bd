//! SIGHUP: what of a changed configuration takes effect at once, and what waits for the next start.

use crate::config::Config;
use crate::node::ReadConfig;
use crate::telemetry::Levels;
use tokio::signal::unix::{SignalKind, signal};
use tracing::Level;

/// The one setting that a running node takes over.
const AT_ONCE: &str = "log.level";

/// From here on, SIGHUP reads the configuration again with `read`. `log.level` takes effect; what else differs from
/// `running`, which the node was started with, is named and waits. A configuration that cannot be read changes
/// nothing.
#[expect(clippy::disallowed_methods, reason = "it lives as long as the process")]
pub fn on_hangup(running: Config, levels: Levels, read: ReadConfig) -> std::io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            match read() {
                Ok(wanted) => take(&running, &wanted, &levels),
                Err(error) => refuse(&error.to_string()),
            }
        }
    });
    Ok(())
}

fn take(running: &Config, wanted: &Config, levels: &Levels) {
    let later: Vec<String> =
        running.differing_keys(wanted).into_iter().filter(|key| key != AT_ONCE).collect();
    if !later.is_empty() {
        let keys = later.join(", ");
        tracing::warn!(keys, "changed settings take effect only after a restart");
    }
    let level = wanted.log.level.as_str();
    // Said while it can be seen: before the change where that makes the node quieter, else after it.
    let said = tracing::enabled!(Level::INFO);
    if said {
        tracing::info!(log_level = level, "log.level reloaded");
    }
    match levels.set(level) {
        Ok(()) if said => {}
        Ok(()) => tracing::info!(log_level = level, "log.level reloaded"),
        Err(why) => refuse(&why),
    }
}

/// An error, so that a node that tells of nothing less tells of this too.
fn refuse(why: &str) {
    tracing::error!(why, "cannot reload the configuration; keeping the current settings");
}
