//! What a node tells systemd: that it has started, and the priority of each line in the journal.

use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::sync::LazyLock;
use std::time::Duration;
use tracing::Level;

/// A node that has not failed by then waits for its peers or replays its log. `systemctl start` must not wait for that,
/// because the next node may be started only after it returns.
const START_WAIT: Duration = Duration::from_secs(3);

fn notify_started() {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = UnixDatagram::unbound().and_then(|socket| {
        socket.set_nonblocking(true)?;
        #[cfg(target_os = "linux")]
        if let Some(name) = path.as_bytes().strip_prefix(b"@") {
            use std::os::linux::net::SocketAddrExt;
            return socket
                .send_to_addr(b"READY=1", &std::os::unix::net::SocketAddr::from_abstract_name(name)?);
        }
        socket.send_to(b"READY=1", std::ffi::OsStr::from_bytes(path.as_bytes()))
    });
    if let Err(error) = sent {
        tracing::warn!(%error, "cannot notify systemd of the start");
    }
}

/// Runs the start of a node, and completes `systemctl start` unless it fails soon.
pub(crate) async fn starting<T, E>(start: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let mut start = std::pin::pin!(start);
    let early = tokio::time::timeout(START_WAIT, &mut start).await;
    if !matches!(early, Ok(Err(_))) {
        notify_started();
    }
    match early {
        Ok(result) => result,
        Err(_) => start.await,
    }
}

/// The start of a line on stderr. The journal removes it, and it is empty for any other destination.
pub(crate) fn priority_prefix(level: Level) -> &'static str {
    static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
        let file = std::io::stderr().as_fd().try_clone_to_owned().map(std::fs::File::from);
        let stream =
            file.and_then(|file| file.metadata()).map(|found| format!("{}:{}", found.dev(), found.ino()));
        stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM") == Ok(stream))
    });
    match level {
        Level::ERROR if *IS_JOURNAL => "<3>",
        Level::WARN if *IS_JOURNAL => "<4>",
        _ => "",
    }
}
