//! Headless Chromium, for tests of web pages. It can reach only the loopback address of the page.

use crate::{child, provided};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Width of the window and of screenshots, in pixels.
const WIDTH: u32 = 1400;

const FLAGS: &[&str] = &[
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--hide-scrollbars",
    // Virtual time stands still while a request is in flight, so a slow machine does not use it up.
    "--virtual-time-budget=30000",
    "--dump-dom",
];

/// An installed Chromium.
#[derive(Debug)]
pub struct Browser {
    program: PathBuf,
}

impl Browser {
    /// Panics if there is no Chromium.
    pub fn find() -> Self {
        Self { program: provided::chromium() }
    }

    /// Loads `path` from `address`, a loopback `ip:port`, in a window of this height. Returns the DOM after the page's
    /// scripts have run, and saves a PNG to `screenshot`.
    pub fn render(&self, address: &str, path: &str, height: usize, screenshot: Option<&Path>) -> String {
        let host = address.parse::<std::net::SocketAddr>().expect("an address and a port").ip();
        assert!(host.is_loopback(), "{address} is not a loopback address");
        let profile = tempfile::Builder::new().prefix("flotilla-chromium-").tempdir();
        let profile = profile.expect("temporary directory");
        let mut command = Command::new(&self.program);
        command
            .args(FLAGS)
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg(format!("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {host}"))
            .arg(format!("--window-size={WIDTH},{height}"))
            .args(screenshot.map(|file| format!("--screenshot={}", file.display())));
        // Chromium does not start as root with its sandbox.
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        command.arg(format!("http://{address}{path}"));
        let running =
            child::start(command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()));
        let output = running.wait_with_output().expect("a child of this process");
        assert!(output.status.success(), "Chromium failed: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}
