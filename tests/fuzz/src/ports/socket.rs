//! Blocking connections to the node, with a timeout that detects a hang.

use flotilla_testkit::PROGRESS;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};

pub(super) fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the node accepts connections");
    stream.set_nodelay(true).expect("the socket is open");
    stream.set_read_timeout(Some(PROGRESS)).expect("the socket is open");
    stream.set_write_timeout(Some(PROGRESS)).expect("the socket is open");
    stream
}

pub(super) fn is_timeout<T>(result: &io::Result<T>) -> bool {
    result.as_ref().is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}
