//! Combines consecutive HTTP/2 frames into full TCP packets.
//!
//! Many gRPC libraries accept only frames of the default size, and the HTTP/2 library writes and flushes each frame
//! separately. Without corking, each frame of a large response would be a packet that wakes up the client.

use flotilla_tls::Stream;
use std::io::IoSlice;
use std::task::Context;
use tokio::net::TcpStream;

/// The initial `SETTINGS_MAX_FRAME_SIZE` (RFC 9113, 6.5.2).
const DEFAULT_FRAME_BYTES: usize = 16 << 10;

/// Corks the socket from a full frame until the next read. The HTTP/2 library reads first whenever it is polled.
#[derive(Debug, Default)]
pub(super) struct Cork {
    is_set: bool,
}

impl Cork {
    pub fn before_write(&mut self, stream: &Stream, context: &Context<'_>, slices: &[IoSlice<'_>]) {
        if !self.is_set && slices.iter().any(|slice| slice.len() == DEFAULT_FRAME_BYTES) {
            self.set(stream, true);
            // The last packet must not wait for an event that the client can only cause after receiving it.
            context.waker().wake_by_ref();
        }
    }

    pub fn before_read(&mut self, stream: &Stream) {
        if self.is_set {
            self.set(stream, false);
        }
    }

    fn set(&mut self, stream: &Stream, is_set: bool) {
        self.is_set = is_set;
        // A broken socket also fails the next read or write.
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(socket(stream)).set_tcp_cork(is_set).ok();
        #[cfg(not(target_os = "linux"))]
        let _ = stream;
    }
}

pub(super) fn socket(stream: &Stream) -> &TcpStream {
    match stream {
        Stream::Plain(socket) => socket,
        Stream::Tls(tls, _) => tls.get_ref().0,
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use futures::task::{ArcWake, waker};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl ArcWake for Wakeups {
        fn wake_by_ref(this: &Arc<Self>) {
            this.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn full_default_frames_cork_the_socket_and_schedule_the_read_that_uncorks_it() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = Stream::Plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let is_corked = || socket2::SockRef::from(socket(&stream)).tcp_cork().unwrap();
        let mut cork = Cork::default();
        for (bytes, expected) in [(100, false), (DEFAULT_FRAME_BYTES, true), (1 << 20, false)] {
            let (wakeups, payload) = (Arc::<Wakeups>::default(), vec![0; bytes]);
            let waker = waker(Arc::clone(&wakeups));
            for _ in 0..3 {
                let frame = [IoSlice::new(&[0; 9]), IoSlice::new(&payload)];
                cork.before_write(&stream, &Context::from_waker(&waker), &frame);
            }
            assert_eq!(
                (is_corked(), wakeups.0.load(Ordering::Relaxed)),
                (expected, usize::from(expected)),
                "{bytes}"
            );
            cork.before_read(&stream);
            assert!(!is_corked(), "{bytes}");
        }
    }
}
