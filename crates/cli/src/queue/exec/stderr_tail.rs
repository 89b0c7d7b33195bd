//! Copies a job's stderr to the worker's, and keeps its last lines for the settlement.

use std::io::{self, ErrorKind, PipeWriter, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// A retrying job keeps the first 256 bytes of its reason and stack, which must include the last line.
const TAIL_MAX_BYTES: usize = 230;
/// A process that has escaped its job can keep the pipe open. It delays the settlement by this long.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// More than a pipe holds, so that further output is from such a process.
const REMAINDER_MAX_BYTES: usize = 128 << 10;

pub(super) struct StderrTail {
    state: Arc<Mutex<State>>,
    /// Completes when the copy ends.
    closed: oneshot::Receiver<()>,
}

#[derive(Default)]
struct State {
    /// The last bytes, including the one before the longest tail.
    tail: Vec<u8>,
    read_bytes: usize,
    is_writing: bool,
}

impl StderrTail {
    /// Returns the job's end of the pipe too. A thread copies it, because a write to a full stderr blocks.
    pub(super) fn start(output: impl Write + Send + 'static) -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let (state, (sender, closed)) = (Arc::default(), oneshot::channel());
        let shared = Arc::clone(&state);
        std::thread::Builder::new().stack_size(128 << 10).spawn(move || {
            copy(reader, output, &shared);
            drop(sender);
        })?;
        Ok((Self { state, closed }, writer))
    }

    /// Waits until the output of a job that has ended is copied.
    pub(super) async fn flush(&mut self) {
        let limit = lock(&self.state).read_bytes + REMAINDER_MAX_BYTES;
        while timeout(CLOSE_TIMEOUT, &mut self.closed).await.is_err() {
            let state = lock(&self.state);
            if !state.is_writing || state.read_bytes > limit {
                return;
            }
        }
    }

    pub(super) fn last_lines(&self) -> String {
        last_lines(&lock(&self.state).tail)
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Closes the pipe if `output` is closed, so that the job fails as it would without the pipe.
fn copy(mut pipe: impl Read, mut output: impl Write, state: &Mutex<State>) {
    let mut buffer = [0; 8 << 10];
    loop {
        let chunk = match pipe.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => return,
            Ok(count) => &buffer[..count],
        };
        {
            let mut state = lock(state);
            state.tail.extend_from_slice(chunk);
            let excess = state.tail.len().saturating_sub(TAIL_MAX_BYTES + 1);
            state.tail.drain(..excess);
            state.read_bytes += chunk.len();
            state.is_writing = true;
        }
        if output.write_all(chunk).is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
            return;
        }
        lock(state).is_writing = false;
    }
}

/// The whole lines that fit, or else the end of the last line.
fn last_lines(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let start = text.ceil_char_boundary(text.len().saturating_sub(TAIL_MAX_BYTES));
    let (omitted, tail) = (&text[..start], text[start..].trim_end());
    let is_whole = omitted.is_empty() || omitted.ends_with('\n');
    tail.split_once('\n').filter(|_| !is_whole).map_or(tail, |(_, lines)| lines).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_copied_and_whole_lines_are_kept() {
        let long = "é".repeat(10_000);
        for (input, expected) in [
            (Vec::new(), String::new()),
            (b"a\n  b\n\n".to_vec(), "a\n  b".to_owned()),
            (b"\xff\n".to_vec(), "\u{fffd}".to_owned()),
            (format!("{long}\nlast\n").into_bytes(), "last".to_owned()),
            (long.clone().into_bytes(), "é".repeat(TAIL_MAX_BYTES / 2)),
        ] {
            let (state, mut output) = (Mutex::default(), Vec::new());
            copy(&input[..], &mut output, &state);
            assert_eq!((output, last_lines(&lock(&state).tail)), (input, expected));
        }
    }

    #[tokio::test]
    async fn a_pipe_that_stays_open_does_not_block_the_settlement() {
        let (mut copied, output) = io::pipe().unwrap();
        let (mut tail, mut writer) = StderrTail::start(output).unwrap();
        writer.write_all(b"failed\n").unwrap();
        copied.read_exact(&mut [0; 7]).unwrap();
        tail.flush().await;
        assert_eq!(tail.last_lines(), "failed");
    }
}
