//! The command line, and what each form of it does.

use crate::config::{Config, LoadError, Overrides, ignored_variables, load};
use crate::exit;
use crate::node::{Node, ReadConfig, StartError, Startup, restore};
use crate::output;
use crate::reload;
use crate::shutdown::{DISK_TIMEOUT, Signals};
use crate::systemd;
use crate::telemetry::{Levels, escape};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use flotilla_broker::store::Identity;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{ClusterId, IS_OPTIMIZED, LevelRange};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A node of a Flotilla cluster.
#[derive(Clone, Debug, Parser)]
#[command(name = "flotilla-server", version, about, disable_help_subcommand = true)]
pub struct Arguments {
    /// Configuration file; deploy/config/node.toml describes every setting
    #[arg(long, value_name = "FILE", env = "FLOTILLA_CONFIG", global = true)]
    pub config: Option<PathBuf>,

    /// Create a store in an empty data directory, for the first start of a new cluster.
    /// A node that has lost its data directory does not need it: it heals from the other nodes.
    /// Without this flag, an empty directory is rejected unless another node knows this node
    #[arg(long, value_name = "NODES", num_args = 0..=1, require_equals = true, default_missing_value = "all")]
    pub init: Option<Init>,

    /// Validate the settings and TLS files, print the effective settings as TOML with secrets masked, and exit
    #[arg(long)]
    pub check_config: bool,

    /// Run a single development node: no configuration needed, replication factor 1, data in --data-dir or in
    /// a temporary directory that is removed on exit
    #[arg(long, conflicts_with = "init")]
    pub dev: bool,

    /// Data directory (overrides data_dir)
    #[arg(long, value_name = "DIR", global = true)]
    pub data_dir: Option<PathBuf>,

    /// Override a setting, for example --set limits.connections=100 (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting)]
    pub settings: Vec<(String, String)>,

    /// The task to perform instead of running a node.
    #[command(subcommand)]
    pub task: Option<Task>,
}

/// A task that precedes or replaces the start of a node.
#[derive(Clone, Debug, Subcommand)]
pub enum Task {
    /// Restore a cluster from its archive into the empty data directory of one node
    Restore {
        /// What to restore.
        #[command(flatten)]
        options: restore::Options,

        /// Overrides of the configuration.
        #[command(flatten)]
        overrides: TaskOverrides,
    },
    /// Update this node's copy of another site's cluster (exit code 1 unless the copy is current)
    Standby {
        /// What to follow.
        #[command(flatten)]
        options: restore::standby::Options,

        /// Overrides of the configuration.
        #[command(flatten)]
        overrides: TaskOverrides,
    },
    /// Take over from another site's cluster, and run the node; use it on every node of this site, the standby's first
    Failover {
        /// What to take over from.
        #[command(flatten)]
        options: restore::failover::Options,

        /// Overrides of the configuration.
        #[command(flatten)]
        overrides: TaskOverrides,
    },
}

/// The settings that follow the name of a task.
#[derive(Clone, Debug, clap::Args)]
pub struct TaskOverrides {
    /// Override a setting, for example --set archive.region=eu-west-1 (repeatable)
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
}

impl Arguments {
    /// Parses the arguments of this process, or exits. `commit` is shown by `--version`.
    pub fn from_command_line(commit: &str) -> Self {
        let (version, levels) = (env!("CARGO_PKG_VERSION"), LevelRange::SUPPORTED);
        let profile = if IS_OPTIMIZED { "optimized" } else { "unoptimized" };
        let version: &str = format!("{version} (commit {commit}, feature {levels}, {profile})").leak();
        let matches = Self::command().version(version).get_matches();
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}

/// Which initial nodes must confirm that the cluster is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Init {
    /// Wait for all initial nodes; the same as a bare --init
    All,
    /// Accept a majority after 30 s, at the risk of creating a second cluster
    Majority,
}

fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// Does what the command line says; the process's exit code.
pub fn run(arguments: Arguments) -> u8 {
    let code = execute(arguments);
    output::flush();
    code
}

fn execute(mut arguments: Arguments) -> u8 {
    for name in ignored_variables(environment()) {
        report(&format!(
            "ignoring {name}, which is not a setting (see deploy/config/node.toml; \
             separate table and key with __)"
        ));
    }
    let mut levels = None;
    if let Some(task) = arguments.task.take() {
        let (Task::Restore { overrides, .. }
        | Task::Standby { overrides, .. }
        | Task::Failover { overrides, .. }) = &task;
        arguments.settings.extend(overrides.settings.iter().cloned());
        match run_task(&arguments, &task) {
            Ok(started) if matches!(&task, Task::Failover { options, .. } if !options.no_start) => {
                levels = Some(started);
            }
            Ok(_) => return exit::CLEAN,
            Err(code) => return code,
        }
    }
    let (config, temporary) = match settings(&arguments) {
        Ok(settings) => settings,
        Err(error) => return refused(&error.to_string(), exit::USAGE),
    };
    if arguments.check_config {
        if let Err(error) = output::command_result(&config.to_toml())
            && error.kind() != std::io::ErrorKind::BrokenPipe
        {
            return refused(&format!("cannot write the settings to stdout: {error}"), exit::FAILED);
        }
        for warning in config
            .tls_warnings()
            .into_iter()
            .chain(config.address_problems().into_iter().map(|problem| problem.message))
            .chain(config.telemetry.warnings())
            .chain(config.auth_warnings())
            .chain(config.exposures().iter().map(ToString::to_string))
        {
            report(&format!("warning: {}", config.mask_secrets(warning)));
        }
        return exit::CLEAN;
    }
    let started = match levels {
        Some(levels) => levels.set(&config.log.level).map(|()| levels),
        None => crate::telemetry::start(&config.log),
    };
    let levels = match started {
        Ok(levels) => levels,
        Err(why) => return refused(&why, exit::USAGE),
    };
    for warning in config.telemetry.warnings() {
        tracing::warn!("{warning}");
    }
    if !IS_OPTIMIZED {
        tracing::warn!(
            "this build is not optimized; for production and benchmarks, use cargo build --release"
        );
    }
    exit::on_panic();
    match client_runtime() {
        Ok(runtime) => {
            let code = runtime.block_on(serve(config, &arguments, levels, temporary.as_deref()));
            // Whatever still blocks has nothing left to say.
            runtime.shutdown_background();
            remove(temporary.as_deref());
            code
        }
        Err(error) => refused(&format!("cannot start: {error}"), exit::FAILED),
    }
}

/// Returns the handle of the log, or the exit code of a failure.
fn run_task(arguments: &Arguments, task: &Task) -> Result<Levels, u8> {
    if arguments.dev || arguments.check_config || arguments.init.is_some() {
        let why = "restore, standby and failover cannot be combined with --dev, --init or --check-config";
        return Err(refused(why, exit::USAGE));
    }
    let overrides = Overrides { set: arguments.settings.clone(), data_dir: arguments.data_dir.clone() };
    let config = load(arguments.config.as_deref(), environment(), &overrides)
        .map_err(|error| refused(&error.to_string(), exit::USAGE))?;
    // The command reports its own progress, so by default it logs only warnings.
    let mut log = config.log.clone();
    if log.level == Config::default().log.level {
        "warn".clone_into(&mut log.level);
    }
    let levels = crate::telemetry::start(&log).map_err(|why| refused(&why, exit::USAGE))?;
    exit::on_panic();
    let runtime =
        client_runtime().map_err(|error| refused(&format!("cannot start: {error}"), exit::FAILED))?;
    let result = match task {
        Task::Restore { options, .. } => runtime.block_on(restore::run(config, options)),
        Task::Standby { options, .. } => runtime.block_on(restore::standby::run(config, options)),
        Task::Failover { options, .. } => runtime.block_on(restore::failover::run(config, options)),
    };
    runtime.shutdown_background();
    match result {
        Ok(()) => Ok(levels),
        Err(restore::Error::Usage(why)) => Err(refused(&why, exit::USAGE)),
        Err(restore::Error::Failed(why)) => Err(refused(&why, exit::FAILED)),
    }
}

/// The threads for clients; Raft and the store have their own. Of several threads, each answer from Raft also wakes one that
/// finds nothing to do, which costs too much on one or two processors. `TOKIO_WORKER_THREADS` sets another number.
fn client_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let processors = std::thread::available_parallelism().map_or(1, |processors| processors.get());
    if processors <= 2 && std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(1);
    }
    builder.thread_name("server").enable_all().build()
}

/// Variables that are not text cannot be ours.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// The settings, and the data directory if it is only for this run.
fn settings(arguments: &Arguments) -> Result<(Config, Option<PathBuf>), LoadError> {
    let overrides = Overrides { set: arguments.settings.clone(), data_dir: arguments.data_dir.clone() };
    let mut config = load(arguments.config.as_deref(), environment(), &overrides)?;
    restore::site::apply(&mut config);
    let mut temporary = None;
    if arguments.dev {
        // Wherever it was given.
        let is_given = arguments.data_dir.is_some()
            || arguments.config.is_some()
            || config.data_dir != Config::default().data_dir;
        let directory = if is_given { config.data_dir.clone() } else { temporary_directory() };
        if !is_given {
            config.store.ballast_max_bytes = ByteSize(0);
            temporary = Some(directory.clone());
        }
        // A program that reads the log may wait for one of its lines.
        if output::is_interactive() && config.log.level == Config::default().log.level {
            "warn".clone_into(&mut config.log.level);
        }
        config = config.dev(directory);
        config.enable_dev_web();
        config.enable_dev_kafka();
        config.cluster_id = dev_cluster_id(&config.data_dir, config.cluster_id);
    }
    config.check()?;
    Ok((config, temporary))
}

/// Each development directory has its own cluster id, so that clients can distinguish two of them. The ids share their
/// first half with `base`; a directory of any other cluster is still refused.
fn dev_cluster_id(directory: &Path, base: ClusterId) -> ClusterId {
    let prefix = base.0.as_u64_pair().0;
    match Identity::read(directory) {
        Some(found) if found.cluster.0.as_u64_pair().0 == prefix => found.cluster,
        Some(_) => base,
        None => ClusterId(uuid::Uuid::from_u64_pair(prefix, uuid::Uuid::new_v4().as_u64_pair().1)),
    }
}

/// Removes what was only for this run.
fn remove(temporary: Option<&Path>) {
    if let Some(directory) = temporary
        && let Err(error) = std::fs::remove_dir_all(directory)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        report(&format!("cannot remove {}: {error}", directory.display()));
    }
}

/// A name that is free now. The store makes the directory.
fn temporary_directory() -> PathBuf {
    let id = uuid::Uuid::new_v4().simple().to_string();
    std::env::temp_dir().join(format!("flotilla-dev-{}", &id[..8]))
}

async fn serve(config: Config, arguments: &Arguments, levels: Levels, temporary: Option<&Path>) -> u8 {
    let mut signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => return refused(&format!("cannot install signal handlers: {error}"), exit::FAILED),
    };
    // A directory that was made for this process is not made again.
    let data_dir = if arguments.dev { Some(config.data_dir.clone()) } else { arguments.data_dir.clone() };
    let mut again = Arguments { data_dir, ..arguments.clone() };
    if temporary.is_some() {
        let ballast = config.store.ballast_max_bytes.to_string();
        again.settings.push(("store.ballast_max_bytes".to_owned(), ballast));
    }
    let read: ReadConfig = Arc::new(move || Ok(settings(&again)?.0));
    if let Err(error) = reload::on_hangup(config.clone(), levels, Arc::clone(&read)) {
        return refused(&format!("cannot install signal handlers: {error}"), exit::FAILED);
    }
    let mut startup = match arguments.init {
        Some(Init::All) => Startup::InitAll,
        Some(Init::Majority) => Startup::InitMajority,
        None if arguments.dev => Startup::Dev,
        None => Startup::Existing,
    };
    let scheme = if config.tls.is_on() { "https" } else { "http" };
    let mut is_restart = false;
    let (node, name) = loop {
        let mut node = tokio::select! {
            started = systemd::starting(Node::start(config.clone(), startup)) => match started {
                Ok(node) => node,
                Err(error) => {
                    tracing::error!("{error}");
                    let is_setting = matches!(error, StartError::Address(_) | StartError::Join(_));
                    return refused(&error.to_string(), if is_setting { exit::USAGE } else { exit::FAILED });
                }
            },
            name = signals.next() => {
                let code = if is_restart { exit::CLEAN } else { exit::FAILED };
                return refused(&format!("received {name} during startup"), code);
            }
        };
        node.check_restarts(config.clone(), Arc::clone(&read));
        if arguments.dev {
            announce(&node, scheme, &config);
        }
        let ended = tokio::select! {
            name = signals.next() => Ok(name),
            restart = node.needs_restart() => Err(restart),
        };
        match ended {
            Ok(name) => break (node, name),
            Err(restart) => startup = node.stop_for(restart).await,
        }
        is_restart = true;
    };
    tracing::info!("{name}: stopping; a second signal exits immediately");
    let disk_hangs = node.disk_hangs();
    tokio::select! {
        () = node.stop() => {
            tracing::info!("stopped");
            exit::CLEAN
        }
        () = disk_hangs => {
            exit::fatal(&format!("the disk is unresponsive: an operation has taken {DISK_TIMEOUT:?} during the shutdown"))
        }
        name = signals.next() => {
            tracing::warn!("{name} again: exiting without transferring leadership");
            remove(temporary);
            exit::now(exit::FAILED)
        }
    }
}

fn announce(node: &Node, scheme: &str, config: &Config) {
    let addresses = &node.addresses;
    let kafka = addresses.kafka.map(|at| format!("  kafka    {at}\n")).unwrap_or_default();
    let note = |text| if output::is_interactive() { text } else { "" };
    let (probes, api) = (note("  (metrics and probes)"), note("  (HTTP API and schema registry)"));
    let web = addresses.web.map(|at| format!("  web      {scheme}://{at}{api}\n")).unwrap_or_default();
    let console = addresses.web.filter(|_| config.listen.console);
    let console = console
        .map(|at| format!("  console  {scheme}://{at}{}\n", flotilla_console::HOME))
        .unwrap_or_default();
    let text = format!(
        "flotilla node 1, for development: one node, replication factor 1\n  \
         clients  {}\n{kafka}  http     {scheme}://{}{probes}\n{web}{console}  data     {}\n",
        addresses.client,
        addresses.http,
        config.data_dir.display()
    );
    output::banner(text);
}

fn refused(why: &str, code: u8) -> u8 {
    report(why);
    code
}

/// Prints one line to stderr, outside the log. The message may contain text from a peer or a certificate.
fn report(message: &str) {
    const MAX_BYTES: usize = 4096;
    let message = flotilla_types::text::abbreviate(message, MAX_BYTES);
    let priority = output::priority_prefix(tracing::Level::ERROR);
    output::diagnostic(&format!("{priority}flotilla-server: {}", escape(&message, usize::MAX)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::NodeId;

    #[test]
    fn init_takes_an_optional_value() {
        let init =
            |flag: &str| Arguments::try_parse_from(["flotilla-server", flag]).ok().map(|parsed| parsed.init);
        assert_eq!(init("--init"), Some(Some(Init::All)));
        assert_eq!(init("--init=majority"), Some(Some(Init::Majority)));
        assert_eq!(init("--init=all"), Some(Some(Init::All)));
        assert_eq!(init("--dev"), Some(None));
        assert_eq!(init("--init=some"), None);
    }

    #[test]
    fn restore_takes_settings_before_and_after_its_name() {
        let line = "flotilla-server --set a=1 restore --config n.toml --from file:///a --set b=2 --at -1h";
        let parsed = Arguments::try_parse_from(line.split(' ')).unwrap();
        let Some(Task::Restore { options, overrides }) = parsed.task else { panic!("{line}") };
        assert_eq!(
            (parsed.config, parsed.settings.len(), overrides.settings.len()),
            (Some("n.toml".into()), 1, 1)
        );
        assert!(options.at.is_some());
    }

    #[test]
    fn each_development_directory_has_its_own_cluster_id() {
        let directory = tempfile::tempdir().unwrap();
        let base = Config::default().dev(PathBuf::new()).cluster_id;
        let new = dev_cluster_id(directory.path(), base);
        assert_ne!(new, dev_cluster_id(directory.path(), base));
        let production = ClusterId(uuid::Uuid::from_u128(u128::MAX));
        for (stored, expected) in [(new, new), (base, base), (production, base)] {
            std::fs::write(directory.path().join("identity"), Identity::new(stored, NodeId(1)).encode())
                .unwrap();
            assert_eq!(dev_cluster_id(directory.path(), base), expected);
        }
    }
}
