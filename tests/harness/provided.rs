//! Programs that tests need and cargo does not build: `scripts/prepare` makes them once and keeps them.

use crate::binaries::{self, Binaries};
use crate::settings;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Set to 1 where nothing may be left out: a program that is missing is a failure then. `scripts/soak` sets it.
pub const REQUIRED: &str = "FLOTILLA_TEST_REQUIRED";

/// A real Jaeger: `FLOTILLA_TEST_JAEGER`, else a released Jaeger 2 on the `PATH`, else the build of `deploy/jaeger`. With
/// `none` the test runs without one.
pub fn jaeger() -> Option<PathBuf> {
    const VARIABLE: &str = "FLOTILLA_TEST_JAEGER";
    let installed = settings::text(VARIABLE).is_none().then(|| on_path("jaeger")).flatten();
    installed
        .filter(|path| is_released_jaeger(path))
        .or_else(|| program("a Jaeger", VARIABLE, "jaeger/jaeger"))
}

/// Whether this is a release of Jaeger 2, which embeds its UI.
pub fn is_released_jaeger(jaeger: &Path) -> bool {
    let version = Command::new(jaeger).arg("version").output();
    version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("\"gitVersion\":\"v2."))
}

/// The UI files for a Jaeger that is not a release, if `scripts/prepare-jaeger` has extracted them.
pub fn jaeger_ui_files() -> Option<PathBuf> {
    Some(cache().join("jaeger-ui")).filter(|directory| directory.join("index.html").is_file())
}

/// Chromium: `FLOTILLA_TEST_CHROMIUM`, else the one on the `PATH`. With `none` the test is skipped.
pub fn chromium() -> Option<PathBuf> {
    const VARIABLE: &str = "FLOTILLA_TEST_CHROMIUM";
    if settings::text(VARIABLE).is_some() {
        return program("Chromium", VARIABLE, "");
    }
    let found = ["chromium", "chromium-browser", "google-chrome"].into_iter().find_map(on_path);
    if found.is_none() {
        absent("Chromium", &format!("it is not on the PATH, and {VARIABLE} is not set"));
    }
    found
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// A Python with the packages of `tests/interop`: what `FLOTILLA_TEST_PYTHON` names, else the one that was made once. With
/// `none` it goes on without.
pub fn python() -> Option<PathBuf> {
    program("a Python with the packages of tests/interop", "FLOTILLA_TEST_PYTHON", "python/bin/python")
}

/// The client of `tests/interop/go`: what `FLOTILLA_TEST_GO_CLIENT` names, else the one that was built from the present
/// contract. With `none` it goes on without.
pub fn go_client() -> Option<PathBuf> {
    program("the client of tests/interop/go", "FLOTILLA_TEST_GO_CLIENT", "go-client/client")
}

/// Docker Compose, as a plugin of Docker's command line: what `FLOTILLA_TEST_COMPOSE` names, else the one that was built
/// once. With `none` it goes on without.
pub fn compose_plugin() -> Option<PathBuf> {
    program("Docker Compose", "FLOTILLA_TEST_COMPOSE", "compose/docker-compose")
}

/// The root of a Debian in an archive, which images begin with: what `FLOTILLA_TEST_BASE_IMAGE` names, else the one that was
/// made once. With `none` it goes on without.
pub fn base_image() -> Option<PathBuf> {
    program("a base image", "FLOTILLA_TEST_BASE_IMAGE", "base-image/bookworm.tar")
}

/// What reads objects of Kubernetes as its API does: what `FLOTILLA_TEST_KUBERNETES_VALIDATE` names, else the one that was
/// made once. With `none` it goes on without.
pub fn kubernetes_validate() -> Option<PathBuf> {
    let kept = "kubernetes-validate/bin/kubernetes-validate";
    program("kubernetes-validate", "FLOTILLA_TEST_KUBERNETES_VALIDATE", kept)
}

/// The programs of the previous release: in the directory that `FLOTILLA_TEST_PREVIOUS` names, else those that
/// `scripts/soak` has built. With `none` the test is skipped.
pub fn previous_release() -> Option<Binaries> {
    const VARIABLE: &str = "FLOTILLA_TEST_PREVIOUS";
    let named = settings::text(VARIABLE);
    if named.as_deref() == Some("none") {
        not_run(&format!("without the previous release: {VARIABLE}=none"));
        return None;
    }
    let directory = named.map_or_else(|| cache().join("previous"), PathBuf::from);
    let programs = binaries::within(&directory);
    if programs.server.is_file() && programs.cli.is_file() {
        return Some(programs);
    }
    let why = format!(
        "{} lacks flotilla or flotilla-server; {VARIABLE} may name another directory",
        directory.display()
    );
    absent("the previous release", &why);
    None
}

/// Where a program is. `None`, having said so, if it is nowhere or is not wanted.
fn program(what: &str, variable: &str, kept: &str) -> Option<PathBuf> {
    let named = settings::text(variable);
    let is_unwanted = named.as_deref() == Some("none");
    let path = named.map_or_else(|| cache().join(kept), PathBuf::from);
    if is_unwanted {
        not_run(&format!("without {what}: {variable}=none"));
    } else if path.is_file() {
        return Some(path);
    } else {
        absent(what, &format!("{} is no program, which {variable} may name", path.display()));
    }
    None
}

/// Says that something cannot be done here; panics where nothing may be left out.
pub fn absent(what: &str, why: &str) {
    let is_required = settings::text(REQUIRED).is_some_and(|value| value == "1");
    assert!(
        !is_required,
        "{what} is missing, and {REQUIRED}=1: {why}. docs/internals/testing.md says how to get one"
    );
    not_run(&format!("{what} is missing: {why}"));
}

/// Reports that a test does less than it could. Not captured, because the captured output of a test that passes is not
/// shown.
pub fn not_run(why: &str) {
    writeln!(std::io::stderr(), "NOT RUN: {why}").ok();
}

/// As `scripts/prepare` has it.
fn cache() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    settings::text("XDG_CACHE_HOME").map_or_else(home, PathBuf::from).join("flotilla")
}
