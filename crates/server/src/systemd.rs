//! Tells systemd that the node has started.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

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
