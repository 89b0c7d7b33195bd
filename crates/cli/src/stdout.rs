//! Writes to stdout, and detects that its reader has exited or stalled.

use crate::exit::Failed;
use crate::signals;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

/// Interval at which a waiting command checks whether stdout is closed.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Longest wait for the state of a stream. A full pipe reports none.
const READY_TIMEOUT: Duration = Duration::from_millis(50);
/// After a stop signal, a write has at least this long to complete.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Prints a command's result. A closed pipe is ignored, so that the exit code still reports the outcome.
pub(crate) fn print_result(text: &str) -> Result<(), Failed> {
    match write(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

/// Prints formatted records. After an error, the caller must not commit or acknowledge them.
///
/// This function blocks, so that `select!` cannot cancel it within a record. Only a write that stalls after a stop signal
/// is abandoned, with [`Failed::Interrupted`].
pub(crate) fn print_records(bytes: &[u8]) -> Result<(), Failed> {
    drain_records(&mut bytes.to_vec())
}

/// Like [`print_records`] without a copy. Leaves `buffer` empty, with its capacity.
pub(crate) fn drain_records(buffer: &mut Vec<u8>) -> Result<(), Failed> {
    let (bytes, (sender, receiver)) = (std::mem::take(buffer), sync_channel(1));
    #[expect(clippy::disallowed_methods, reason = "a write to a full pipe cannot be interrupted")]
    let _writer = tokio::task::spawn_blocking(move || sender.send(write(&bytes).map(|()| bytes)));
    loop {
        let is_stopping = signals::is_stopping();
        match receiver.recv_timeout(STALL_TIMEOUT) {
            Ok(written) => {
                *buffer = written?;
                buffer.clear();
                return Ok(());
            }
            Err(RecvTimeoutError::Timeout) if !is_stopping => {}
            Err(_) => return Err(Failed::Interrupted),
        }
    }
}

fn write(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(|error| io::Error::new(error.kind(), format!("cannot write to stdout: {error}")))
}

/// Waits until stdout is closed, and returns the error of a write to it.
pub(crate) async fn closed() -> Failed {
    loop {
        sleep(CHECK_INTERVAL).await;
        if is_closed(io::stdout()).await {
            return Failed::Io(ErrorKind::BrokenPipe.into());
        }
    }
}

/// Runs a command that needs no cleanup until it completes or stdout is closed.
pub(crate) async fn while_open(command: impl Future<Output = Result<(), Failed>>) -> Result<(), Failed> {
    tokio::select! {
        result = command => result,
        closed = closed() => Err(closed),
    }
}

/// Whether `stream` is a pipe or socket without a reader, or a terminal that has hung up.
pub(crate) async fn is_closed(stream: impl AsFd) -> bool {
    // This only registers the descriptor for polling, which fails for regular files. It stays in blocking mode.
    let Ok(sender) = stream.as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked)
    else {
        return false;
    };
    let ready = timeout(READY_TIMEOUT, sender.ready(Interest::WRITABLE)).await;
    matches!(ready, Ok(Ok(ready)) if ready.is_write_closed())
}
