//! A bounded buffer of lines for an output that may block or fail.
//!
//! It drops the oldest lines, so that the reason for an exit always fits.

use parking_lot::{Condvar, Mutex};
use prometheus_client::metrics::counter::Counter;
use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::time::Duration;

/// The lines that a flush still tries to write if the output is too slow for all of them.
const LAST_LINES: u64 = 16;
/// For a full pipe that the parent process has made non-blocking.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Buffer {
    pub dropped: Counter,
    /// Exceeded only by a single line.
    max_bytes: usize,
    /// Never locked during a write.
    state: Mutex<State>,
    pushed: Condvar,
    completed: Condvar,
}

/// Lines are numbered from 0.
#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The number of the first of `lines`.
    first: u64,
    /// All lines before this one were written or dropped.
    completed_to: u64,
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        self.first += 1;
        Some(line)
    }
}

impl Buffer {
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        while state.bytes + line.len() > self.max_bytes && state.pop().is_some() {
            self.dropped.inc();
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        drop(state);
        self.pushed.notify_one();
    }

    /// Waits for the lines pushed so far. After `timeout`, drops all but the last ones, and waits as long again.
    pub fn flush(&self, timeout: Duration) {
        let mut state = self.state.lock();
        let end = state.first + state.lines.len() as u64;
        self.completed.wait_while_for(&mut state, |state| state.completed_to < end, timeout);
        while state.first + LAST_LINES < end && state.pop().is_some() {
            self.dropped.inc();
        }
        self.completed.wait_while_for(&mut state, |state| state.completed_to < end, timeout);
    }

    /// Writes lines forever. In place of each gap, it writes the `notice` for the number of missing lines.
    pub fn run(&self, output: impl Write, notice: impl Fn(u64) -> String) {
        let mut sink = Sink { output, is_mid_line: false };
        // The first line that was neither written nor included in a notice.
        let mut expected: u64 = 0;
        loop {
            let (number, line) = self.take();
            if number > expected && sink.write_line(notice(number - expected).as_bytes()) {
                expected = number;
            }
            if number == expected && sink.write_line(&line) {
                expected += 1;
            } else {
                self.dropped.inc();
            }
            self.state.lock().completed_to = number + 1;
            self.completed.notify_all();
        }
    }

    fn take(&self) -> (u64, Vec<u8>) {
        let mut state = self.state.lock();
        loop {
            if let Some(line) = state.pop() {
                return (state.first - 1, line);
            }
            self.pushed.wait(&mut state);
        }
    }
}

struct Sink<W> {
    output: W,
    /// Whether a failed write has left a partial line.
    is_mid_line: bool,
}

impl<W: Write> Sink<W> {
    /// Returns false after an error. Lines are not batched, because only short writes to a shared pipe are atomic.
    fn write_line(&mut self, line: &[u8]) -> bool {
        (!self.is_mid_line || self.write_all(b"\n")) && self.write_all(line)
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            match self.output.write(bytes).map_err(|error| error.kind()) {
                Err(ErrorKind::Interrupted | ErrorKind::WouldBlock) => std::thread::sleep(RETRY_INTERVAL),
                Ok(0) | Err(_) => return false,
                Ok(written) => {
                    self.is_mid_line = bytes[written - 1] != b'\n';
                    bytes = &bytes[written..];
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_testkit::{PROGRESS, eventually};
    use std::ops::Range;
    use std::sync::Arc;

    /// Accepts `capacity` more bytes, and then returns `error`.
    struct Device {
        written: Vec<u8>,
        capacity: usize,
        error: ErrorKind,
    }

    struct Output(Arc<Mutex<Device>>);

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            let mut device = self.0.lock();
            let len = bytes.len().min(device.capacity);
            device.capacity -= len;
            device.written.extend_from_slice(&bytes[..len]);
            if len == 0 { Err(device.error.into()) } else { Ok(len) }
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn lines(numbers: Range<u64>) -> String {
        numbers.fold(String::new(), |text, number| format!("{text}{number:02}\n"))
    }

    /// The buffer holds 20 lines. The output fails while `count` lines are pushed, and recovers before one more.
    #[tokio::test]
    async fn every_line_is_written_in_order_or_reported_as_dropped() {
        use ErrorKind::{BrokenPipe, Interrupted, StorageFull, WouldBlock};
        for (error, capacity, count, flush, start, rest, dropped) in [
            (WouldBlock, 1, 21, None, "", 0, 0),
            (Interrupted, 0, 5, None, "", 0, 0),
            (WouldBlock, 0, 50, None, "00\ndropped 29\n", 30, 29),
            (WouldBlock, 0, 50, Some(Duration::ZERO), "00\ndropped 33\n", 34, 33),
            (BrokenPipe, 0, 50, Some(PROGRESS), "dropped 50\n", 50, 50),
            (StorageFull, 3, 5, Some(PROGRESS), "00\ndropped 4\n", 5, 4),
            (StorageFull, 4, 5, Some(PROGRESS), "00\n0\ndropped 4\n", 5, 4),
        ] {
            let buffer = Arc::new(Buffer::new(60));
            let device = Arc::new(Mutex::new(Device { written: Vec::new(), capacity, error }));
            let (shared, output) = (Arc::clone(&buffer), Output(Arc::clone(&device)));
            std::thread::spawn(move || shared.run(output, |lines| format!("dropped {lines}\n")));
            let push = |number: u64| buffer.push(format!("{number:02}\n").into_bytes());
            push(0);
            eventually("the first write", || buffer.state.lock().first == 1).await;
            (1..count).for_each(push);
            if let Some(timeout) = flush {
                buffer.flush(timeout);
            }
            device.lock().capacity = usize::MAX;
            buffer.flush(PROGRESS);
            push(count);
            buffer.flush(PROGRESS);
            let written = String::from_utf8(device.lock().written.clone()).unwrap();
            let expected = format!("{start}{}{count:02}\n", lines(rest..count));
            assert_eq!(
                (written, buffer.dropped.get()),
                (expected, dropped),
                "{error} after {capacity} bytes"
            );
        }
    }
}
