//! Sizes the HTTP/2 receive windows of one connection by their use.
//!
//! The connection's [`Grant`] always covers what the client may have sent and no handler has read. HTTP/2 cannot revoke
//! a connection window that it has announced, but SETTINGS can lower the window of every stream. The grant therefore
//! shrinks after the client has acknowledged a lower stream window, to what all allowed streams could fill together.

use super::activity::Activity;
use super::budget::{Budget, Grant, MIN_WINDOW};
use super::payload::Payload;
use super::settings::{RATIO, Settings};
use crate::grpc::on_wake::OnWake;
use flotilla_types::Monotonic;
use h2::server::{Builder, Connection};
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Sleep, sleep};

/// The lowest stream window. With the default stream limit, [`MIN_WINDOW`] covers it for all streams.
const STREAM_MIN: u64 = 256;
/// The stream window that a connection gets while the budget is not low, even if a smaller one would not limit it. It
/// saves a WINDOW_UPDATE frame for every few small requests.
const STREAM_START: u64 = 32 << 10;
const GROWTH_FACTOR: u64 = 4;
/// A window limits a client that uses half of it within two round trips. The lower bound allows for scheduling delays.
const HORIZON_MIN: Duration = Duration::from_millis(20);
const HORIZON_MAX: Duration = Duration::from_secs(1);
/// A window that could hold the data of this many horizons is unused. High enough not to undo a step of growth.
const UNUSED_HORIZONS: u32 = 8;
/// Interval between checks for whether a window should shrink.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum frame size, with a budget and without. A partially received frame does not count against the window.
const FRAME_BYTES: u32 = 64 << 10;
const FIXED_FRAME_BYTES: u32 = 1 << 20;

/// The receive windows of one connection. All sizes are in bytes.
#[derive(Debug)]
pub(super) struct Window<'a> {
    settings: &'a Settings,
    budget: &'a Budget,
    activity: &'a Activity,
    grant: Grant<'a>,
    /// The stream window, before [`Settings::stream_window`] caps it.
    stream: u64,
    /// The size to which h2 replenishes the connection window.
    target: u64,
    /// The upper bound of the connection window, including unread data, when `read_bytes` had the second value.
    credit: (u64, u64),
    /// When a lower stream window was sent, until the client acknowledges it.
    lowered_at: Option<Monotonic>,
    horizon: Duration,
    /// The start of the measurement for growth, and of the one for shrinking.
    growth: Sample,
    review: Sample,
    review_timer: OnWake<Pin<Box<Sleep>>>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Monotonic,
    read_bytes: u64,
}

impl Sample {
    /// Starts a new measurement, and returns the bytes that were read per `period` in the last one.
    fn restart(&mut self, activity: &Activity, period: Duration) -> u64 {
        let last = std::mem::replace(self, Self { at: activity.now(), read_bytes: activity.read_bytes() });
        let elapsed = self.at.since(last.at).max(Duration::from_micros(1));
        ((self.read_bytes - last.read_bytes) as f64 * period.div_duration_f64(elapsed)) as u64
    }
}

impl<'a> Window<'a> {
    pub fn new(settings: &'a Settings, budget: &'a Budget, activity: &'a Activity) -> Self {
        let mut grant = budget.open();
        let maximum = u64::from(settings.connection_window);
        let start = maximum.min(STREAM_START * RATIO);
        let stream = if settings.receive_bytes.is_none() {
            grant.resize(maximum);
            u64::from(settings.stream_window)
        } else {
            if budget.can_spare(start) {
                grant.resize(start);
            }
            grant.bytes() / RATIO
        };
        let (target, sample) = (grant.bytes(), Sample { at: activity.now(), read_bytes: 0 });
        Self {
            settings,
            budget,
            activity,
            grant,
            stream,
            target,
            credit: (target, 0),
            // The first SETTINGS frame lowers HTTP/2's default window.
            lowered_at: Some(sample.at),
            horizon: HORIZON_MIN,
            growth: sample,
            review: sample,
            review_timer: OnWake::new(Box::pin(sleep(REVIEW_INTERVAL))),
        }
    }

    /// A builder with the initial windows.
    pub fn builder(&self) -> Builder {
        let mut builder = Builder::new();
        builder
            .initial_window_size(self.capped(self.stream))
            .initial_connection_window_size(self.target as u32)
            .max_frame_size(self.settings.receive_bytes.map_or(FIXED_FRAME_BYTES, |_| FRAME_BYTES));
        builder
    }

    /// Call this after each poll of `connection`. A client that uses its window needs WINDOW_UPDATE frames, which wake
    /// the connection's task, so growth needs no wakeup of its own.
    pub fn adjust<Io: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        connection: &mut Connection<Io, Payload>,
        cx: &mut Context<'_>,
    ) {
        if self.settings.receive_bytes.is_none() {
            return;
        }
        let has_frames = if let Some(lowered_at) = self.lowered_at {
            self.confirm(connection, lowered_at)
        } else if self.activity.read_bytes() - self.growth.read_bytes >= self.stream / 2
            && self.grow(connection)
        {
            true
        } else if !self.grant.is_minimal() && Pin::new(&mut self.review_timer).poll(cx).is_ready() {
            self.review_timer.inner_mut().set(sleep(REVIEW_INTERVAL));
            self.shrink(connection);
            true
        } else {
            false
        };
        if has_frames {
            cx.waker().wake_by_ref();
        }
    }

    /// Checks whether the client has acknowledged the lower stream window. h2 does not report that, but it refuses to
    /// send further SETTINGS until then.
    fn confirm<Io: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        connection: &mut Connection<Io, Payload>,
        lowered_at: Monotonic,
    ) -> bool {
        if connection.set_initial_window_size(self.capped(self.stream)).is_err() {
            return false;
        }
        self.lowered_at = None;
        self.horizon = (2 * self.activity.now().since(lowered_at)).clamp(HORIZON_MIN, HORIZON_MAX);
        self.release(connection);
        true
    }

    /// Returns whether the windows have grown.
    fn grow<Io: AsyncRead + AsyncWrite + Unpin>(&mut self, connection: &mut Connection<Io, Payload>) -> bool {
        let previous = self.growth;
        let wanted = if self.growth.restart(self.activity, self.horizon) >= self.stream / 2 {
            STREAM_START.max(self.stream * GROWTH_FACTOR)
        } else if self.budget.is_low() {
            return false;
        } else {
            STREAM_START
        };
        let wanted = wanted.min(u64::from(self.settings.connection_window) / RATIO);
        if wanted <= self.stream {
            return false;
        }
        let (held, unread) = (self.grant.bytes(), self.activity.unread_bytes());
        let stream = wanted.min(self.affordable(self.budget.limit(), unread));
        let target = self.target.max(stream * RATIO);
        // A small step is not worth a SETTINGS frame.
        let is_worthwhile = stream == wanted || stream > self.stream + self.stream / 4;
        if !is_worthwhile || !self.grant.resize(held.max(target).max(self.fillable(stream, unread))) {
            return false;
        }
        if connection.set_initial_window_size(self.capped(stream)).is_err() {
            // Earlier SETTINGS are in flight. Their acknowledgement wakes the task for another attempt.
            self.grant.resize(held);
            self.growth = previous;
            return false;
        }
        self.stream = stream;
        self.set_target(connection, target);
        self.review = self.growth;
        self.review_timer.inner_mut().set(sleep(REVIEW_INTERVAL));
        true
    }

    /// While the budget is low, lowers a stream window that is unused or that costs more than its share.
    fn shrink<Io: AsyncRead + AsyncWrite + Unpin>(&mut self, connection: &mut Connection<Io, Payload>) {
        self.release(connection);
        let used = self.review.restart(self.activity, self.horizon * UNUSED_HORIZONS);
        // The last step takes effect on the grant only after the client has used up the larger connection window.
        let is_oversized = self.credit() == self.target && self.grant.bytes() / 2 > self.budget.limit();
        if !self.budget.is_low() || (used >= self.stream / 2 && !is_oversized) {
            return;
        }
        let stream = used.min(self.stream / 2).max(self.affordable(u64::from(MIN_WINDOW), 0)).max(STREAM_MIN);
        if stream < self.stream && connection.set_initial_window_size(self.capped(stream)).is_ok() {
            (self.stream, self.lowered_at) = (stream, Some(self.activity.now()));
        }
    }

    /// Returns the bytes that the client can no longer fill. It must have acknowledged any lower stream window.
    fn release<Io: AsyncRead + AsyncWrite + Unpin>(&mut self, connection: &mut Connection<Io, Payload>) {
        let unread = self.activity.unread_bytes();
        // Unread data may consist of small frames, so the ratio applies to it too.
        let target = (self.stream.max(unread) * RATIO).clamp(u64::from(MIN_WINDOW), self.target);
        self.set_target(connection, target);
        self.grant.resize(self.grant.bytes().min(target.max(self.fillable(self.stream, unread))));
    }

    fn set_target<Io: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        connection: &mut Connection<Io, Payload>,
        target: u64,
    ) {
        connection.set_target_window_size(target as u32);
        self.credit = (self.credit().max(target), self.activity.read_bytes());
        self.target = target;
    }

    /// The upper bound of the connection window, including unread data. It exceeds a lowered target until the client
    /// has sent the difference.
    fn credit(&self) -> u64 {
        let (bytes, read_bytes) = self.credit;
        bytes.saturating_sub(self.activity.read_bytes() - read_bytes).max(self.target)
    }

    /// The most unread data that the client can cause with this stream window.
    fn fillable(&self, stream: u64, unread: u64) -> u64 {
        self.credit().min(unread + stream * u64::from(self.settings.streams))
    }

    /// The largest stream window that a grant of `bytes` covers.
    fn affordable(&self, bytes: u64, unread: u64) -> u64 {
        if self.credit() <= bytes {
            bytes / RATIO
        } else {
            bytes.saturating_sub(unread) / RATIO.max(u64::from(self.settings.streams))
        }
    }

    fn capped(&self, stream: u64) -> u32 {
        stream.min(u64::from(self.settings.stream_window)) as u32
    }
}
