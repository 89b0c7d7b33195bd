//! Reads a secret from the terminal without echo.

use crate::exit::Failed;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use std::io::{BufRead, stdin};
use std::sync::Mutex;

/// The terminal's original settings, while a prompt is open.
static ORIGINAL: Mutex<Option<Termios>> = Mutex::new(None);

/// Reads one line. Ctrl-C and Ctrl-Z end the line instead of sending a signal, so that the terminal is restored first.
pub(crate) fn read(prompt: &str) -> Result<Vec<u8>, Failed> {
    let mut settings = tcgetattr(stdin()).map_err(std::io::Error::from)?;
    if let Ok(mut original) = ORIGINAL.lock() {
        *original = Some(settings.clone());
    }
    let cancel = [SpecialCodeIndex::VINTR, SpecialCodeIndex::VSUSP, SpecialCodeIndex::VQUIT]
        .map(|key| settings.special_codes[key]);
    settings.special_codes[SpecialCodeIndex::VEOL] = cancel[0];
    settings.special_codes[SpecialCodeIndex::VEOL2] = cancel[1];
    settings.local_modes.remove(LocalModes::ECHO | LocalModes::ECHONL | LocalModes::ISIG);
    settings.local_modes.insert(LocalModes::ICANON | LocalModes::IEXTEN);
    tcsetattr(stdin(), OptionalActions::Now, &settings).map_err(std::io::Error::from)?;
    eprint!("{prompt}");
    // A terminal returns one line per read.
    let line = stdin().lock().fill_buf().map(<[u8]>::to_vec);
    restore_terminal();
    eprintln!();
    let line = line?;
    if line.iter().any(|byte| cancel.contains(byte)) { Err(Failed::Interrupted) } else { Ok(line) }
}

/// Has no effect unless a prompt is open.
pub(crate) fn restore_terminal() {
    if let Some(original) = ORIGINAL.lock().ok().and_then(|mut original| original.take()) {
        tcsetattr(stdin(), OptionalActions::Now, &original).ok();
    }
}
