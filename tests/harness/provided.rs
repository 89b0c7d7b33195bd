//! External tools that tests need. The scripts install them into a cache, and a variable can name another location.
//!
//! A missing tool is a panic, so that a test never passes without having run. A test whose tool `scripts/check` does not
//! install is `#[ignore]`d, and runs in `scripts/soak`.

use crate::binaries::{self, Binaries};
use crate::settings;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A real Jaeger: `FLOTILLA_TEST_JAEGER`, else a released Jaeger 2 on the `PATH`, else the build of `deploy/jaeger`.
pub fn jaeger() -> PathBuf {
    const VARIABLE: &str = "FLOTILLA_TEST_JAEGER";
    let installed = settings::text(VARIABLE).is_none().then(|| on_path("jaeger")).flatten();
    installed
        .filter(|path| is_released_jaeger(path))
        .unwrap_or_else(|| file("Jaeger", VARIABLE, "jaeger/jaeger"))
}

/// Whether this is a release of Jaeger 2, which embeds its UI.
pub fn is_released_jaeger(jaeger: &Path) -> bool {
    let version = Command::new(jaeger).arg("version").output();
    version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("\"gitVersion\":\"v2."))
}

/// The UI files for a Jaeger that is not a release, if `scripts/lib/prepare-jaeger` has extracted them.
pub fn jaeger_ui_files() -> Option<PathBuf> {
    Some(cache().join("jaeger-ui")).filter(|directory| directory.join("index.html").is_file())
}

/// Chromium: `FLOTILLA_TEST_CHROMIUM`, else the one on the `PATH`.
pub fn chromium() -> PathBuf {
    const VARIABLE: &str = "FLOTILLA_TEST_CHROMIUM";
    if settings::text(VARIABLE).is_some() {
        return file("Chromium", VARIABLE, "");
    }
    let found = ["chromium", "chromium-browser", "google-chrome"].into_iter().find_map(on_path);
    found.unwrap_or_else(|| missing("Chromium", &format!("it is not on the PATH, and {VARIABLE} is not set")))
}

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// Python with the packages of `tests/interop`.
pub fn python() -> PathBuf {
    file("Python with the packages of tests/interop", "FLOTILLA_TEST_PYTHON", "python/bin/python")
}

/// The `PYTHONPATH` of the Python package in this checkout, into which the scripts copy its native module.
pub fn python_package() -> PathBuf {
    let sources = crate::root().join("proto/clients/python/src");
    if !sources.join("flotilla_client/_native.abi3.so").is_file() {
        missing("the native module of the Python package", "run this test with scripts/test");
    }
    sources
}

/// The client of `tests/interop/go`.
pub fn go_client() -> PathBuf {
    file("the client of tests/interop/go", "FLOTILLA_TEST_GO_CLIENT", "go-client/client")
}

/// The directory in which `scripts/lib/prepare-stubs` has built `bin/grpcurl`, and the examples in `go` and `java`.
pub fn stub_programs() -> PathBuf {
    let directory = cache().join("stubs");
    if !directory.join("bin/grpcurl").is_file() {
        missing("grpcurl", "run scripts/soak once stubs");
    }
    directory
}

/// Docker Compose, as a plugin of the Docker CLI.
pub fn compose_plugin() -> PathBuf {
    file("Docker Compose", "FLOTILLA_TEST_COMPOSE", "compose/docker-compose")
}

/// An archive of a Debian root file system, which replaces the base image.
pub fn base_image() -> PathBuf {
    file("the base image", "FLOTILLA_TEST_BASE_IMAGE", "base-image/bookworm-ca.tar")
}

/// Helm: the one on the `PATH`, else the one that the scripts have installed.
pub fn helm() -> PathBuf {
    let installed = Some(cache().join("helm/bin/helm")).filter(|path| path.is_file());
    on_path("helm").or(installed).unwrap_or_else(|| missing("Helm", "run scripts/generate-manifest --check"))
}

/// The validator of Kubernetes objects.
pub fn kubernetes_validate() -> PathBuf {
    file(
        "kubernetes-validate",
        "FLOTILLA_TEST_KUBERNETES_VALIDATE",
        "kubernetes-validate/bin/kubernetes-validate",
    )
}

/// The programs of an earlier release, in the directory that `FLOTILLA_TEST_PREVIOUS` names. `scripts/soak` sets it for
/// each release in turn.
pub fn previous_release() -> Binaries {
    const VARIABLE: &str = "FLOTILLA_TEST_PREVIOUS";
    let programs = settings::text(VARIABLE).map(|directory| binaries::within(Path::new(&directory)));
    programs.filter(|programs| programs.server.is_file() && programs.cli.is_file()).unwrap_or_else(|| {
        let why = format!("set {VARIABLE} to a directory with its flotilla and flotilla-server");
        missing("an earlier release", &why)
    })
}

/// The tree in which `scripts/soak` has prepared the client packages of the release of these programs. TypeScript's is
/// linked as `flotilla-client`, and the environment `python` has the dependencies of Python's.
pub fn released_packages(programs: &Binaries) -> PathBuf {
    let output = binaries::command(&programs.cli).arg("--version").output().expect("the CLI starts");
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().nth(1).expect("the version follows the name");
    let directory = cache().join("released-packages").join(version);
    if !directory.join("python/requirements.txt").is_file() {
        missing(&format!("the client packages of release {version}"), "run scripts/soak once upgrade");
    }
    directory
}

/// The file that `variable` names, else `cached` within the cache.
fn file(what: &str, variable: &str, cached: &str) -> PathBuf {
    let path = settings::text(variable).map_or_else(|| cache().join(cached), PathBuf::from);
    if !path.is_file() {
        missing(what, &format!("{} is not a file; set {variable}", path.display()));
    }
    path
}

/// Fails the test because a tool is missing.
pub fn missing(what: &str, why: &str) -> ! {
    panic!("{what} is missing: {why}. See \"External test dependencies\" in docs/internals/testing.md")
}

/// The same directory as in `scripts/lib/prepare`.
fn cache() -> PathBuf {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    settings::text("XDG_CACHE_HOME").map_or_else(home, PathBuf::from).join("flotilla")
}
