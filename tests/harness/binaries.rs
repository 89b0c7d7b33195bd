//! The programs that tests start: built from this tree at first use, so never stale.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// One build of both programs.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// `flotilla-server`.
    pub server: PathBuf,
    /// `flotilla`.
    pub cli: PathBuf,
}

/// Variables that a child process does not inherit. A node would read those of the tests and scripts as settings. Cargo
/// would treat those of the test's package as a change, and rebuild `ring` and all of its dependents.
const PRIVATE_PREFIXES: [&str; 4] = ["FLOTILLA_", "OTEL_", "CARGO_MANIFEST_", "CARGO_PKG_"];

/// A child process without the environment variables that belong to this test.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    let own = std::env::vars_os()
        .filter(|(name, _)| PRIVATE_PREFIXES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)));
    for (name, _) in own {
        command.env_remove(name);
    }
    command
}

/// As users run them.
pub fn plain() -> &'static Binaries {
    static BUILT: OnceLock<Binaries> = OnceLock::new();
    BUILT.get_or_init(|| build("plain", &[]))
}

/// With faults and mutants compiled in, of which `FLOTILLA_FAULT` and `FLOTILLA_MUTANT` say which are alive.
/// Never shipped.
pub fn faulty() -> &'static Binaries {
    static BUILT: OnceLock<Binaries> = OnceLock::new();
    BUILT.get_or_init(|| {
        // The plain one is linked last, so that what stands in the target directory is what users run.
        let faulty = build("mutants", &["--features", "flotilla-server/mutants"]);
        build("plain", &[]);
        faulty
    })
}

/// Builds the programs in this test's profile, and keeps a copy because the next variant has the same name. With
/// `FLOTILLA_BIN` nothing is built: the programs are taken from that directory's `plain` and `mutants`.
fn build(variant: &str, features: &[&str]) -> Binaries {
    if let Some(given) = std::env::var_os("FLOTILLA_BIN") {
        return within(&Path::new(&given).join(variant));
    }
    let profile = profile_directory();
    // As in scripts/lib/prepare. An example selects the features of the tests, whose build a development build shares.
    let selection: &[&str] = if profile.ends_with("release") {
        &["--release"]
    } else {
        &["--workspace", "--example", "order_totals"]
    };
    let root = crate::root();
    // A test binary that is run directly may belong to another checkout, whose build cache this build would invalidate.
    let cargo = std::env::var_os("CARGO")
        .expect("run this test with cargo, or set FLOTILLA_BIN to a directory with prebuilt binaries");
    let done = command(Path::new(&cargo))
        .args(["build", "--quiet"])
        .args(selection)
        .args(["--bin", "flotilla", "--bin", "flotilla-server"])
        .args(features)
        .arg("--target-dir")
        .arg(profile.parent().expect("a profile is within the target directory"))
        .current_dir(&root)
        .status()
        .expect("cargo started these tests, so it can be started");
    assert!(done.success(), "the programs under test do not build");
    let copies = profile.join("nodes").join(variant);
    std::fs::create_dir_all(&copies).expect("the target directory can be written");
    let copied = within(&copies);
    for copy in [&copied.server, &copied.cli] {
        let name = copy.file_name().expect("a program has a name");
        // Another test process may be doing the same: each puts a whole file in place.
        let fresh = copies.join(format!("{}.{}", name.display(), std::process::id()));
        std::fs::copy(profile.join(name), &fresh).expect("the programs were built just now");
        std::fs::rename(&fresh, copy).expect("within one directory");
    }
    copied
}

/// The two programs in a directory.
pub(crate) fn within(directory: &Path) -> Binaries {
    Binaries { server: directory.join("flotilla-server"), cli: directory.join("flotilla") }
}

/// The directory of this test program's profile: `target/debug` or `target/release`.
fn profile_directory() -> PathBuf {
    let here = std::env::current_exe().expect("a running program has a path");
    let deps = here.parent().expect("a program is in a directory");
    deps.parent().expect("test programs are in the profile's deps").to_owned()
}
