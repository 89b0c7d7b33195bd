//! Asks before anything is deleted.

use crate::escape::printable;
use crate::exit::Failed;
use std::io::{BufRead, IsTerminal, Read, Write};

/// A terminal in raw mode does not limit the length of a line.
const LINE_MAX_BYTES: u64 = 4_096;

/// Asks for `y` on a terminal and refuses without one; `yes` skips both.
pub fn confirm(what: &str, yes: bool) -> Result<(), Failed> {
    if yes {
        return Ok(());
    }
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(Failed::Usage(format!(
            "this would {what}; stdin is not a terminal, so pass --yes to confirm"
        )));
    }
    eprint!("This will {}. Continue? [y/N] ", printable(what));
    std::io::stderr().flush()?;
    let mut answer = String::new();
    stdin.lock().take(LINE_MAX_BYTES).read_line(&mut answer)?;
    if agrees(&answer) { Ok(()) } else { Err(Failed::Other("canceled; no changes were made".to_owned())) }
}

/// The error for a command that would no longer do what the user has confirmed.
pub fn outdated(change: &str) -> Failed {
    Failed::Other(format!("{change} during the prompt; no changes were made"))
        .hinted("run the command again".to_owned())
}

fn agrees(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_agrees() {
        assert!(["y\n", "Y", " Yes\r\n", "YES"].into_iter().all(agrees));
        assert!(!["", "\n", "n", "yess", "yes no"].into_iter().any(agrees));
    }
}
