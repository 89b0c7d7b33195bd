//! Asks before anything is deleted.

use crate::escape::printable;
use crate::exit::{Failed, is_not_found};
use flotilla_types::Reason;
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

/// Like [`confirm`], but fails with `change` if the result of `lookup` changes during the prompt. A resource that no
/// longer exists is left for the command to report.
pub(crate) async fn confirm_unchanged<T, F>(
    what: &str,
    yes: bool,
    change: &str,
    lookup: impl Fn() -> F,
) -> Result<(), Failed>
where
    T: PartialEq,
    F: Future<Output = flotilla_client::Result<T>>,
{
    if !will_prompt(yes) {
        return confirm(what, yes);
    }
    let before = visible(lookup().await)?;
    confirm(what, false)?;
    let after = visible(lookup().await)?;
    if after.is_none() || after == before { Ok(()) } else { Err(outdated(change)) }
}

/// Whether [`confirm`] waits for the user.
pub(crate) fn will_prompt(yes: bool) -> bool {
    !yes && std::io::stdin().is_terminal()
}

/// `None` if the resource does not exist, or if the user may not look it up.
pub(crate) fn visible<T>(result: flotilla_client::Result<T>) -> Result<Option<T>, Failed> {
    match result {
        Err(error) if is_not_found(&error) || error.reason() == Some(Reason::PermissionDenied) => Ok(None),
        result => Ok(Some(result?)),
    }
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
