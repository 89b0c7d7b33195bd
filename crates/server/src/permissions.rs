//! Whether files that only the node should use are closed to everybody else on the machine.

use flotilla_types::shell;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Read, write and enter, for those who are neither the owner nor in its group.
const USE: u32 = 0o007;
/// Write, for the same.
const CHANGE: u32 = 0o002;

/// Warns if everybody on the machine can use a file or directory, and says what mends it.
pub fn check(path: &Path) {
    if let Some(mode) = open_to_others(path, USE) {
        let (argument, path) = (argument(path), path.display());
        tracing::warn!(
            "{path} has mode {mode:o} and is accessible to all users on this host: chmod o-rwx {argument}"
        );
    }
}

/// The same for files that everybody may read. Whoever changes what the node trusts can let anybody in.
pub fn check_trusted(path: &Path) {
    if let Some(mode) = open_to_others(path, CHANGE) {
        let (argument, path) = (argument(path), path.display());
        tracing::warn!(
            "{path} has mode {mode:o} and is writable by all users on this host: chmod o-w {argument}"
        );
    }
}

/// The path as an argument of a shell command.
fn argument(path: &Path) -> String {
    let path = path.to_string_lossy();
    shell::word(&format!("{}{path}", if path.starts_with('-') { "./" } else { "" }))
}

/// The mode of a path, if it gives others any of these permissions. `None` also if nothing is there.
fn open_to_others(path: &Path, permissions: u32) -> Option<u32> {
    let mode = std::fs::metadata(path).ok()?.permissions().mode() & 0o7777;
    (mode & permissions != 0).then_some(mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_suggested_command_can_be_pasted() {
        for (path, expected) in [("/a/b", "/a/b"), ("my data", "'my data'"), ("-data", "./-data")] {
            assert_eq!(argument(Path::new(path)), expected);
        }
    }

    #[test]
    fn what_others_can_use_is_found() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (mode, found) in [(0o600, None), (0o640, None), (0o644, Some(0o644)), (0o602, Some(0o602))] {
            std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(open_to_others(file.path(), USE), found, "{mode:o}");
            let can_change = found.filter(|mode| *mode == 0o602);
            assert_eq!(open_to_others(file.path(), CHANGE), can_change, "{mode:o}");
        }
        assert_eq!(open_to_others(Path::new(""), USE), None, "no such file is set");
    }
}
