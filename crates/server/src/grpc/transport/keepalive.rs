//! Pings a silent client, to detect that it is unreachable.

use super::activity::Activity;
use super::settings::Settings;
use crate::grpc::on_wake::OnWake;
use h2::{Ping, PingPong};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

#[derive(Debug)]
pub(super) struct Keepalive {
    pings: PingPong,
    interval: Duration,
    timeout: Duration,
    /// Expires when the next ping may be due or, if one is in flight, when it times out.
    timer: OnWake<Pin<Box<Sleep>>>,
    is_in_flight: bool,
}

impl Keepalive {
    pub fn new(pings: PingPong, settings: &Settings) -> Self {
        let (interval, timeout) = (settings.keepalive_interval, settings.keepalive_timeout);
        Self { pings, interval, timeout, timer: OnWake::new(Box::pin(sleep(interval))), is_in_flight: false }
    }

    /// Ready when a ping has not been acknowledged in time.
    pub fn poll_timeout(&mut self, activity: &Activity, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.is_in_flight && self.pings.poll_pong(cx).is_ready() {
                self.is_in_flight = false;
                self.timer.inner_mut().set(sleep(self.interval));
            }
            ready!(Pin::new(&mut self.timer).poll(cx));
            if self.is_in_flight {
                return Poll::Ready(());
            }
            let left = self.interval.saturating_sub(activity.silence());
            self.is_in_flight = left.is_zero();
            if self.is_in_flight {
                // Fails only if the connection has ended.
                self.pings.send_ping(Ping::opaque()).ok();
            }
            self.timer.inner_mut().set(sleep(if self.is_in_flight { self.timeout } else { left }));
        }
    }
}
