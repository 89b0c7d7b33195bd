//! The feature level of this node: the highest cluster level that it has seen.
//!
//! The level is stored as the format of the data directory, so builds that do not support it refuse the directory. It
//! is durable before it is visible, and therefore before anything of that level is written or sent.

use flotilla_types::{FeatureLevel, LevelRange};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;

/// Stores a level durably.
type Save = Box<dyn Fn(FeatureLevel) -> Result<(), String> + Send>;

/// The level of this node, and the range that its build supports.
pub struct NodeLevel {
    supported: LevelRange,
    /// Never falls. Written while `save` is locked.
    current: watch::Sender<FeatureLevel>,
    save: Mutex<Save>,
}

/// Why the level was not raised.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaiseError {
    #[error(
        "the cluster is at feature level {level}, but this build supports only {supported}: upgrade this node"
    )]
    Unsupported { level: FeatureLevel, supported: LevelRange },
    #[error("cannot store feature level {level}: {why}")]
    Failed { level: FeatureLevel, why: String },
}

impl std::fmt::Debug for NodeLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeLevel")
            .field("supported", &self.supported)
            .field("current", &self.current())
            .finish_non_exhaustive()
    }
}

impl NodeLevel {
    pub(crate) fn new(supported: LevelRange, current: FeatureLevel, save: Save) -> Arc<Self> {
        assert!(current >= supported.min, "an older format is migrated when it opens");
        assert!(current <= supported.max, "a build opens only the formats that it supports");
        Arc::new(Self { supported, current: watch::Sender::new(current), save: Mutex::new(save) })
    }

    /// A level that is not stored. Tests pass the range of an older build.
    pub fn in_memory(supported: LevelRange, current: FeatureLevel) -> Arc<Self> {
        Self::new(supported, current, Box::new(|_| Ok(())))
    }

    pub fn supported(&self) -> LevelRange {
        self.supported
    }

    pub fn current(&self) -> FeatureLevel {
        *self.current.borrow()
    }

    /// Waits until the level is higher than `level`.
    pub async fn exceeds(&self, level: FeatureLevel) {
        // The sender is a field of `self`, so the wait cannot fail.
        let _ = self.current.subscribe().wait_for(|current| *current > level).await;
    }

    /// Adopts a level that the cluster has committed. Blocks for a file write if it is higher than the current one.
    pub fn raise(&self, level: FeatureLevel) -> Result<(), RaiseError> {
        if level <= self.current() {
            return Ok(());
        }
        if level > self.supported.max {
            return Err(RaiseError::Unsupported { level, supported: self.supported });
        }
        let save = self.save.lock();
        let from = self.current();
        if level > from {
            save(level).map_err(|why| RaiseError::Failed { level, why })?;
            self.current.send_replace(level);
            tracing::info!(%from, to = %level, "feature level raised; older builds refuse this data directory");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANGE: LevelRange = LevelRange::up_to(FeatureLevel(19));

    #[test]
    fn the_level_never_falls_and_stays_within_the_supported_range() {
        let level = NodeLevel::in_memory(RANGE, FeatureLevel(17));
        assert_eq!(level.raise(FeatureLevel(19)), Ok(()));
        assert_eq!(level.raise(FeatureLevel(18)), Ok(()));
        assert!(matches!(level.raise(FeatureLevel(20)), Err(RaiseError::Unsupported { .. })));
        assert_eq!(level.current(), FeatureLevel(19));
    }

    #[test]
    fn a_level_that_cannot_be_stored_is_not_used() {
        let level = NodeLevel::new(RANGE, FeatureLevel(17), Box::new(|_| Err("no space".to_owned())));
        let error = level.raise(FeatureLevel(18)).unwrap_err();
        assert_eq!(error.to_string(), "cannot store feature level 18: no space");
        assert_eq!(level.current(), FeatureLevel(17));
    }
}
