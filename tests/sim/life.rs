//! One life of a node: from its start until its process is gone.
//!
//! In one process there is no way to end all of a node's tasks in the middle of what they do. Instead its life is
//! over: from that moment on nothing of it reaches the network, the disk or a client, so none of them can tell that
//! the tasks are still there. They are then told to stop.

use crate::clock::now;
use flotilla_types::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

/// Which threads of a process run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threads {
    Running,
    /// Only the consensus threads run.
    RequestsStalled,
    /// None has run since this time. The node's timers still fire, but it neither sends nor receives, and its clocks
    /// show this time until it resumes.
    Paused(Instant),
}

/// One life of a node.
#[derive(Debug)]
pub struct Life {
    /// Whose.
    pub node: NodeId,
    /// The how-manieth of this node.
    pub number: u32,
    over: watch::Sender<bool>,
    threads: watch::Sender<Threads>,
}

impl Life {
    /// It begins.
    pub fn new(node: NodeId, number: u32) -> Self {
        Self { node, number, over: watch::Sender::new(false), threads: watch::Sender::new(Threads::Running) }
    }

    /// It ends. Whether it had not ended before.
    pub fn end(&self) -> bool {
        self.set_threads(Threads::Running);
        !self.over.send_replace(true)
    }

    /// Whether it has ended.
    pub fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    /// Waits for its end.
    pub async fn ended(&self) {
        let mut over = self.over.subscribe();
        let _ = over.wait_for(|over| *over).await;
    }

    pub fn set_threads(&self, threads: Threads) {
        self.threads.send_replace(threads);
    }

    pub fn is_paused(&self) -> bool {
        matches!(*self.threads.borrow(), Threads::Paused(_))
    }

    /// The last time at which the process ran.
    pub fn last_run(&self) -> Instant {
        match *self.threads.borrow() {
            Threads::Paused(since) => since,
            Threads::Running | Threads::RequestsStalled => now(),
        }
    }

    /// Waits while the process is paused.
    pub async fn resumed(&self) {
        if self.is_paused() {
            let _ = self.threads.subscribe().wait_for(|threads| !matches!(threads, Threads::Paused(_))).await;
        }
    }

    /// Polls `work` only while the request threads run.
    pub async fn on_request_threads<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut threads = self.threads.subscribe();
        loop {
            let is_running = *threads.borrow_and_update() == Threads::Running;
            tokio::select! {
                biased;
                _ = threads.changed() => {}
                output = &mut work, if is_running => return output,
            }
        }
    }
}
