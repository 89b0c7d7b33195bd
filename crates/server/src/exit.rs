//! How the process ends: exit codes, and the hook that makes a failed assertion end it at once.

use crate::output;
use crate::telemetry::escape;
use std::time::Duration;

/// Clean end.
pub const CLEAN: u8 = 0;
/// The node could not start, or was told twice to stop.
pub const FAILED: u8 = 1;
/// The command line or the configuration is wrong.
pub const USAGE: u8 = 2;
/// A failed assertion, or a storage error after which nothing may be written.
pub const FATAL: u8 = 70;

/// From here on a panic anywhere is written to the log and ends the process with [`FATAL`].
///
/// A node that has failed an assertion does not know what is true any more; it must not go on serving with
/// one task less. Its supervisor may start it again, which checks everything that is on disk.
pub fn on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let what = panic.payload_as_str().unwrap_or("no message");
        let trace = std::backtrace::Backtrace::force_capture().to_string();
        start_deadline();
        // Both: the log may have no subscriber yet, and the backtrace has several lines.
        tracing::error!(place, "panicked: {what}");
        output::diagnostic(&format!("panicked at {place}: {}\n{trace}", escape(what, usize::MAX)));
        now(FATAL);
    }));
}

/// Logs a storage error after which nothing may be written or acknowledged, and ends the process.
pub fn fatal(why: &str) -> ! {
    start_deadline();
    tracing::error!("fatal: {why}");
    output::diagnostic(&format!("fatal: {}", escape(why, usize::MAX)));
    now(FATAL)
}

/// Flushes the log for a bounded time, and ends the process without running destructors.
pub fn now(code: u8) -> ! {
    output::flush();
    terminate(code)
}

/// Ends the process even if logging deadlocks, as after a panic inside the logger.
fn start_deadline() {
    const DEADLINE: Duration = Duration::from_secs(5);
    let wait = || {
        std::thread::sleep(DEADLINE);
        terminate(FATAL);
    };
    std::thread::Builder::new().spawn(wait).ok();
}

/// Ends the process without running anything that belongs to it: destructors of a database that has just
/// failed must not write.
#[expect(unsafe_code, reason = "the C library's exit without its hooks has no safe name")]
fn terminate(code: u8) -> ! {
    // SAFETY: ends the process; no memory is touched.
    unsafe { libc::_exit(i32::from(code)) }
}
