//! The node that a target starts in this process.

use flotilla_server::config::{AuthMode, Overrides, load};
use flotilla_server::node::Node;
use flotilla_store::OpenMode;
use flotilla_testkit::PROGRESS;
use flotilla_types::Token;
use parking_lot::Mutex;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Once;
use tempfile::{NamedTempFile, TempDir};
use tokio::runtime::Runtime;
use tracing_subscriber::EnvFilter;

/// A node is replaced after this many inputs, which bounds its state and ends the effect of their settings.
const INPUTS_MAX: usize = 32;

/// The latest input, for the report of a panic.
static INPUT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// A file or directory of this package.
pub fn package_path(name: &str) -> PathBuf {
    let package = std::env::var_os("CARGO_MANIFEST_DIR");
    PathBuf::from(package.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into())).join(name)
}

/// Starts a node on first use, and passes it one input at a time.
pub struct Fixture {
    mode: AuthMode,
    running: Mutex<Option<Running>>,
}

pub(crate) struct Running {
    pub runtime: Runtime,
    pub node: Node,
    /// The bootstrap token.
    pub token: Token,
    /// Includes the current one.
    pub inputs: usize,
    token_file: NamedTempFile,
    data: TempDir,
}

impl Fixture {
    pub(crate) const fn new(mode: AuthMode) -> Self {
        Self { mode, running: Mutex::new(None) }
    }

    pub(crate) fn run<T>(&self, input: &[u8], send: impl FnOnce(&Running) -> T) -> T {
        let mut slot = self.running.lock();
        if let Some(used) = slot.take_if(|running| running.inputs == INPUTS_MAX) {
            used.stop();
        }
        let running = slot.get_or_insert_with(|| Running::start(self.mode));
        running.inputs += 1;
        *INPUT.lock() = input.to_vec();
        send(running)
    }

    /// Stops the node and deletes its data.
    pub fn stop(&self) {
        if let Some(running) = self.running.lock().take() {
            running.stop();
        }
    }
}

impl Running {
    fn start(mode: AuthMode) -> Self {
        static PROCESS: Once = Once::new();
        PROCESS.call_once(|| {
            abort_on_panic();
            tracing_subscriber::fmt().with_env_filter(EnvFilter::from_default_env()).init();
        });
        let data = tempfile::tempdir().expect("a temporary directory");
        let (token, mut token_file) = (Token::random(), NamedTempFile::new().expect("a temporary file"));
        token_file.write_all(token.reveal().as_bytes()).expect("the file is writable");
        let config = load(Some(package_path("seeds/node.toml").as_path()), [], &Overrides::default());
        let mut config = config.expect("the settings are valid").dev(data.path().join("data"));
        config.auth.mode = mode;
        if mode != AuthMode::Off {
            token_file.path().clone_into(&mut config.auth.admin_token_file);
        }
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let node = runtime.block_on(Node::start(config, OpenMode::Init)).expect("the node starts");
        assert!(runtime.block_on(node.wait_ready(PROGRESS)), "the node becomes ready");
        Self { runtime, node, token, inputs: 0, token_file, data }
    }

    fn stop(self) {
        let Self { runtime, node, token_file, data, .. } = self;
        runtime
            .block_on(async { tokio::time::timeout(PROGRESS, node.stop()).await })
            .expect("the node stops");
        drop((runtime, token_file, data));
    }
}

/// Tokio would catch the panic of a task.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        report(info);
        if let Ok(Ok((mut file, path))) = NamedTempFile::with_prefix("fuzz-input-").map(NamedTempFile::keep)
            && file.write_all(&INPUT.lock()).is_ok()
        {
            eprintln!("the node's latest input is in {}", path.display());
        }
        std::process::abort();
    }));
}
