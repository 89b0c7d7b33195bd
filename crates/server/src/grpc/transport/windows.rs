//! Divides `limits.receive_bytes` among the connections of a listener as their HTTP/2 receive windows: large ones for a few
//! connections, small ones for many.

use super::settings::Settings;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;

/// The minimum receive window of a connection, which covers HTTP/2's initial window.
pub const MIN_WINDOW: u32 = 64 << 10;
/// A new connection gets the spare bytes divided by this and by the number of connections, which leaves a share for
/// several thousand connections.
const SPARE_DIVISOR: u64 = 8;
/// The ratio of a connection's window to a stream's window.
///
/// h2 closes a connection (`ENHANCE_YOUR_CALM`) when too many small DATA frames are unread. A frame under 256 bytes is
/// charged the difference, against a budget of half the connection's window. The smallest produce request has 20 bytes
/// and is charged 236. With this ratio, a stream window full of such requests stays within the budget.
const STREAMS_OF_SMALL_REQUESTS: u32 = 24;
/// Frames per stream window. The window is replenished as frames are read, so a single frame must not fill it.
const FRAMES: u32 = 8;
/// The lowest frame size limit that HTTP/2 allows.
const MIN_FRAME: u32 = 16 << 10;
const MAX_FRAME: u32 = 1 << 20;

/// The receive window budget of a listener.
#[derive(Debug)]
pub(super) struct Windows {
    /// Maximum window of a connection.
    connection: u32,
    /// Maximum window of a stream.
    stream: u32,
    /// The budget beyond [`MIN_WINDOW`] per connection; `None` if there is no shared budget.
    spare: Option<u64>,
    taken: Mutex<Taken>,
    open: Gauge,
}

#[derive(Debug, Default)]
struct Taken {
    connections: u64,
    /// Bytes taken from [`Windows::spare`].
    bytes: u64,
}

/// The receive windows of one connection. Dropping it returns them to the budget.
#[derive(Debug)]
pub(super) struct Window {
    pub connection: u32,
    pub stream: u32,
    /// Bytes taken from [`Windows::spare`].
    bytes: u64,
    windows: Arc<Windows>,
}

impl Windows {
    /// `open` tracks the sum of all granted connection windows.
    pub fn new(settings: &Settings, open: Gauge) -> Arc<Self> {
        let reserved = u64::from(settings.listener.connections) * u64::from(MIN_WINDOW);
        Arc::new(Self {
            connection: settings.connection_window,
            stream: settings.stream_window,
            spare: settings.receive_bytes.map(|all| all.saturating_sub(reserved)),
            taken: Mutex::default(),
            open,
        })
    }

    /// Grants windows to a new connection.
    pub fn open(self: &Arc<Self>) -> Window {
        let mut taken = self.taken.lock();
        taken.connections += 1;
        let (connection, stream, bytes) = match self.spare {
            None => (self.connection, self.stream, 0),
            Some(spare) => {
                let share = (spare / SPARE_DIVISOR / taken.connections).min(spare - taken.bytes);
                let bytes = share.min(u64::from(self.connection.saturating_sub(MIN_WINDOW)));
                let connection = MIN_WINDOW + bytes as u32;
                (connection, (connection / STREAMS_OF_SMALL_REQUESTS).min(self.stream), bytes)
            }
        };
        taken.bytes += bytes;
        self.open.inc_by(i64::from(connection));
        Window { connection, stream, bytes, windows: Arc::clone(self) }
    }
}

impl Window {
    /// The maximum frame size. A partially received frame does not count against the window.
    pub fn frame(&self) -> u32 {
        (self.stream / FRAMES).clamp(MIN_FRAME, MAX_FRAME)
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
    fn few_connections_get_large_windows_and_the_total_stays_within_the_limit() {
        let (limits, open) = (Limits::default(), Gauge::default());
        let windows = Windows::new(&Settings::client(&limits), open.clone());
        let few: Vec<Window> = (0..9).map(|_| windows.open()).collect();
        assert!(few.iter().all(|window| window.stream == 1 << 20), "{few:?}");
        assert!(few.iter().all(|window| window.frame() == 128 << 10), "{few:?}");
        drop(few);
        let mut all: Vec<Window> = Vec::new();
        for _ in 0..3 {
            // Replace the oldest connections with new ones.
            drop(all.drain(..all.len() / 2));
            while all.len() < limits.connections as usize {
                all.push(windows.open());
                let bytes = open.get() as u64;
                assert!(bytes <= limits.receive_bytes.0, "{} have {bytes}", all.len());
            }
            assert!(all.iter().all(|window| window.connection >= MIN_WINDOW));
            assert!(all.iter().all(|window| window.frame() <= window.stream.max(MIN_FRAME)));
        }
        drop(all);
        assert_eq!((open.get(), windows.open().stream), (0, 1 << 20), "all windows are released");
    }
}
