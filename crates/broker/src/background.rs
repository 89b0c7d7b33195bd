//! Detached tasks that end with the broker. They would otherwise keep its store open, and a node that heals or is removed
//! opens the data directory again in the same process.

use tokio::runtime::Handle;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(crate) struct Background {
    runtime: Handle,
    stopped: watch::Sender<bool>,
}

impl Background {
    pub fn new(runtime: Handle) -> Self {
        Self { runtime, stopped: watch::Sender::new(false) }
    }

    /// The task's result is discarded.
    pub fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        let background = self.clone();
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = task => {}
                () = background.stopped() => {}
            }
        });
    }

    /// A stopped broker learns of no new leader, so its retries end, and its clients continue with another node.
    pub fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    /// Returns once the broker has stopped.
    pub async fn stopped(&self) {
        self.stopped.subscribe().wait_for(|stopped| *stopped).await.ok();
    }

    /// Ends all tasks at their next suspension point, including those that are spawned later.
    pub fn stop(&self) {
        self.stopped.send_replace(true);
    }
}
