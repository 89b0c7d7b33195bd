//! Shares one recent result among concurrent callers.

use flotilla_types::{Clock, Monotonic};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How long a view is reused.
pub const MAX_AGE: Duration = Duration::from_millis(1500);

pub(super) struct Cache<T>(Mutex<Option<Entry<T>>>);

struct Entry<T> {
    value: Arc<T>,
    version: u64,
    loaded_at: Monotonic,
}

impl<T> Cache<T> {
    pub fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Awaits `load` unless a recent value has at least this version. Other callers wait for the result.
    pub async fn get(&self, clock: &dyn Clock, version: u64, load: impl Future<Output = T>) -> Arc<T> {
        let mut cached = self.0.lock().await;
        if let Some(entry) = &*cached
            && entry.version >= version
            && clock.monotonic().since(entry.loaded_at) < MAX_AGE
        {
            return Arc::clone(&entry.value);
        }
        let value = Arc::new(load.await);
        *cached = Some(Entry { value: Arc::clone(&value), version, loaded_at: clock.monotonic() });
        value
    }
}
