//! Captures the audit log and the server's debug log of all nodes in this process.

use parking_lot::Mutex;
use std::io::{Result, Write};

static TEXT: Mutex<String> = Mutex::new(String::new());

struct Writer;

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        TEXT.lock().push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

pub(crate) fn capture() {
    let filter = "flotilla_broker::audit=info,flotilla_console=debug,flotilla_server=debug";
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(|| Writer).try_init().ok();
}

pub(crate) fn position() -> usize {
    TEXT.lock().len()
}

pub(crate) fn since(position: usize) -> String {
    TEXT.lock()[position..].to_owned()
}
