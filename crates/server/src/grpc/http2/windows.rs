//! Divides `limits.receive_bytes` among the connections of a listener as their HTTP/2 receive windows: large ones for a few
//! connections, small ones for many.

use super::Settings;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;

/// What each connection may send ahead at least: HTTP/2 begins with it.
pub const LEAST: u32 = 64 << 10;
/// A new connection gets this part of what there is beyond that, divided by the number of connections: some thousands can
/// come, and there is something left for the last.
const PART: u64 = 8;
/// A connection's window, in windows of one stream.
///
/// h2 closes a connection (`ENHANCE_YOUR_CALM`) when too many small DATA frames wait to be read: each of fewer than 256
/// bytes costs what it lacks of them, and all of a connection may cost half its window. The smallest produce request has 20
/// bytes and costs 236. With this factor a stream's window holds none too many of them.
const STREAMS_OF_SMALL_REQUESTS: u32 = 24;
/// Frames in a stream's window. The window opens again with each frame that is read, so one must not fill it.
const FRAMES: u32 = 8;
/// HTTP/2 allows no lower limit.
const FRAME_LEAST: u32 = 16 << 10;
const FRAME_MOST: u32 = 1 << 20;

/// What the connections of a listener may send ahead.
#[derive(Debug)]
pub(super) struct Windows {
    /// Of one connection, at most.
    connection: u32,
    /// Of one stream, at most.
    stream: u32,
    /// Of all connections beyond [`LEAST`] for each; `None` where connections do not share.
    spare: Option<u64>,
    taken: Mutex<Taken>,
    open: Gauge,
}

#[derive(Debug, Default)]
struct Taken {
    connections: u64,
    /// Of [`Windows::spare`].
    bytes: u64,
}

/// What one connection may send ahead. Dropping it gives it back.
#[derive(Debug)]
pub(super) struct Window {
    pub connection: u32,
    pub stream: u32,
    /// Of [`Windows::spare`].
    bytes: u64,
    windows: Arc<Windows>,
}

impl Windows {
    /// `open` counts the bytes of all that are open.
    pub fn new(settings: &Settings, open: Gauge) -> Arc<Self> {
        let least = u64::from(settings.connections) * u64::from(LEAST);
        Arc::new(Self {
            connection: settings.connection_window,
            stream: settings.stream_window,
            spare: settings.receive_bytes.map(|all| all.saturating_sub(least)),
            taken: Mutex::default(),
            open,
        })
    }

    /// For one more connection.
    pub fn open(self: &Arc<Self>) -> Window {
        let mut taken = self.taken.lock();
        taken.connections += 1;
        let (connection, stream, bytes) = match self.spare {
            None => (self.connection, self.stream, 0),
            Some(spare) => {
                let share = (spare / PART / taken.connections).min(spare - taken.bytes);
                let bytes = share.min(u64::from(self.connection.saturating_sub(LEAST)));
                let connection = LEAST + bytes as u32;
                (connection, (connection / STREAMS_OF_SMALL_REQUESTS).min(self.stream), bytes)
            }
        };
        taken.bytes += bytes;
        self.open.inc_by(i64::from(connection));
        Window { connection, stream, bytes, windows: Arc::clone(self) }
    }
}

impl Window {
    /// The largest frame that is taken. One that is not there as a whole does not count against the window yet.
    pub fn frame(&self) -> u32 {
        (self.stream / FRAMES).clamp(FRAME_LEAST, FRAME_MOST)
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        let mut taken = self.windows.taken.lock();
        taken.connections -= 1;
        taken.bytes -= self.bytes;
        self.windows.open.dec_by(i64::from(self.connection));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Limits;

    #[test]
    fn few_connections_get_much_and_all_together_what_the_limit_says() {
        let (limits, open) = (Limits::default(), Gauge::default());
        let windows = Windows::new(&Settings::client(&limits), open.clone());
        let few: Vec<Window> = (0..9).map(|_| windows.open()).collect();
        assert!(few.iter().all(|window| window.stream == 1 << 20), "{few:?}");
        assert!(few.iter().all(|window| window.frame() == 128 << 10), "{few:?}");
        drop(few);
        let mut all: Vec<Window> = Vec::new();
        for _ in 0..3 {
            // The oldest go, others come.
            drop(all.drain(..all.len() / 2));
            while all.len() < limits.connections as usize {
                all.push(windows.open());
                let bytes = open.get() as u64;
                assert!(bytes <= limits.receive_bytes.0, "{} have {bytes}", all.len());
            }
            assert!(all.iter().all(|window| window.connection >= LEAST));
            assert!(all.iter().all(|window| window.frame() <= window.stream.max(FRAME_LEAST)));
        }
        drop(all);
        assert_eq!((open.get(), windows.open().stream), (0, 1 << 20), "all is given back");
    }
}
