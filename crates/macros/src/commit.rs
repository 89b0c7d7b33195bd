//! The Git commit that a program is built from.
//!
//! This is a macro, and only the two `main.rs` use it, so a new commit recompiles only those files. A build script would
//! make Cargo recompile the package's library too.

use proc_macro::TokenStream;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn expand() -> TokenStream {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    // An overridden commit must not depend on Git's files, or each new commit would recompile the programs.
    let is_overridden = std::env::var_os("FLOTILLA_BUILD_COMMIT").is_some_and(|commit| !commit.is_empty());
    let head = if is_overridden { None } else { read_head(&package) };
    let (commit, files) = head.unwrap_or_else(|| ("unknown".to_owned(), Vec::new()));
    // Cargo compiles the caller again when a file that it includes changes.
    let mut includes = String::new();
    for file in files {
        includes += &format!("const _: &[u8] = include_bytes!({file:?});");
    }
    let code = format!(
        r#"{{
            {includes}
            option_env!("FLOTILLA_BUILD_COMMIT").filter(|commit| !commit.is_empty()).unwrap_or({commit:?})
        }}"#
    );
    code.parse().expect("the expansion is valid Rust")
}

/// The commit, and the files that change with it.
fn read_head(package: &Path) -> Option<(String, Vec<String>)> {
    // Sources that were unpacked within another repository are not part of its commit.
    git(package, &["cat-file", "-e", "HEAD:./Cargo.toml"])?;
    let commit = git(package, &["rev-parse", "HEAD"])?.get(..10)?.to_owned();
    let branch = git(package, &["symbolic-ref", "--quiet", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    let files = names
        .filter_map(|name| git(package, &["rev-parse", "--git-path", name]))
        .filter_map(|path| package.join(path).canonicalize().ok()?.into_os_string().into_string().ok());
    Some((commit, files.collect()))
}

fn git(directory: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).current_dir(directory).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
