//! All writes of the process to stdout and stderr. Diagnostic output never blocks its caller and never fails.

mod buffer;

use buffer::Buffer;
use prometheus_client::metrics::counter::Counter;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::{LazyLock, Once, OnceLock};
use std::thread::Builder;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

const BUFFER_BYTES: usize = 4 << 20;
/// Short, because the other threads keep running between a fatal error and the exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static STDERR: LazyLock<Buffer> = LazyLock::new(|| Buffer::new(BUFFER_BYTES));
static NOTICE: OnceLock<fn(u64) -> String> = OnceLock::new();

/// The log's writer. Each write is one line, which is buffered or dropped as a whole.
pub(crate) struct LogWriter(pub Level);

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(*event.level())
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push([priority_prefix(self.0).as_bytes(), line].concat());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The start of a line on stderr. The journal removes it, and it is empty for any other destination.
pub(crate) fn priority_prefix(level: Level) -> &'static str {
    static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
        let file = io::stderr().as_fd().try_clone_to_owned().map(std::fs::File::from);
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

/// Whether a person reads the output, rather than a program.
pub(crate) fn is_interactive() -> bool {
    use std::io::IsTerminal;
    io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Buffers a line of plain text for stderr, in order with the log.
pub(crate) fn diagnostic(line: &str) {
    push(format!("{line}\n").into_bytes());
}

/// Writes `text` to stdout in the background.
pub(crate) fn banner(text: String) {
    Builder::new().name("banner".to_owned()).spawn(move || io::stdout().write_all(text.as_bytes())).ok();
}

/// Writes the result of an offline command to stdout. It waits for the reader, so a running node must not call it.
pub(crate) fn command_result(text: &str) -> io::Result<()> {
    flush();
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}

/// Waits until the buffered lines are written, for at most twice [`FLUSH_TIMEOUT`].
pub(crate) fn flush() {
    STDERR.flush(FLUSH_TIMEOUT);
}

/// Sets the function that formats the line with the number of dropped lines.
pub(crate) fn set_drop_notice(notice: fn(u64) -> String) {
    NOTICE.set(notice).ok();
}

/// Counts the lines that this process has dropped.
pub(crate) fn dropped_lines() -> Counter {
    STDERR.dropped.clone()
}

fn push(line: Vec<u8>) {
    static WRITER: Once = Once::new();
    WRITER.call_once(start_writer);
    STDERR.push(line);
}

fn start_writer() {
    ignore_file_size_signal();
    let notice = |lines: u64| NOTICE.get().map(|notice| notice(lines)).unwrap_or_default();
    let started = Builder::new().name("stderr".to_owned()).spawn(move || STDERR.run(io::stderr(), notice));
    if let Err(error) = started {
        writeln!(io::stderr(), "flotilla-server: cannot start the thread that writes the log: {error}").ok();
    }
}

/// By default, SIGXFSZ ends a process whose log file reaches `ulimit -f`. The Rust runtime already ignores SIGPIPE.
#[expect(unsafe_code, reason = "the standard library cannot ignore a signal")]
fn ignore_file_size_signal() {
    // SAFETY: no handler is installed, so no code runs in a signal context.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}
