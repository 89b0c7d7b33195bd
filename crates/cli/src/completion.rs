//! `flotilla completion`: the script that makes a shell ask this command what comes next. Names of topics
//! and groups come from the cluster that the environment or the current profile names.

use crate::args::{Cli, Global};
use crate::environment::Environment;
use crate::exit::Failed;
use crate::session::Session;
use clap::{Args, CommandFactory, ValueEnum};
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use clap_complete::env::{CompleteEnv, Shells};
use flotilla_client::Admin;
use flotilla_client::groups::admin::GroupType;
use std::time::Duration;

/// `flotilla completion`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Enable completion in the current bash session
  source <(flotilla completion bash)")]
pub struct Arguments {
    /// Shell to generate the script for
    #[arg(value_enum, ignore_case = true)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

const VARIABLE: &str = "COMPLETE";
/// Longest wait for suggestions.
const PATIENCE: Duration = Duration::from_millis(800);

/// Answers and ends the process if the shell is asking.
pub fn answer_shell() {
    CompleteEnv::with_factory(Cli::command).var(VARIABLE).complete();
}

/// Prints the script.
pub fn run(arguments: &Arguments) -> Result<(), Failed> {
    let name = match arguments.shell {
        Shell::Bash => "bash",
        Shell::Zsh => "zsh",
        Shell::Fish => "fish",
    };
    let shells = Shells::builtins();
    let shell = shells
        .completer(name)
        .ok_or_else(|| Failed::Other(format!("completion is not supported for {name}")))?;
    Ok(shell.write_registration(VARIABLE, "flotilla", "flotilla", "flotilla", &mut std::io::stdout())?)
}

/// The topics there are.
pub fn topics() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |admin: Admin| Ok(admin.topics().await?.into_iter().map(|topic| topic.topic).collect()))
    })
}

/// The groups there are.
pub fn groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Consumer, GroupType::Queue]))
}

/// The consumer groups there are.
pub fn consumer_groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Consumer]))
}

/// The queue groups there are.
pub fn queue_groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| group_names(&[GroupType::Queue]))
}

fn group_names(types: &[GroupType]) -> Vec<CompletionCandidate> {
    names(async |admin: Admin| {
        let groups = admin.groups("").await?.into_iter();
        Ok(groups.filter(|group| types.contains(&group.group_type)).map(|group| group.group_id).collect())
    })
}

fn names(ask: impl AsyncFnOnce(Admin) -> flotilla_client::Result<Vec<String>>) -> Vec<CompletionCandidate> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Vec::new();
    };
    let asked = async {
        let global = Global {
            endpoints: None,
            profile: None,
            set: Vec::new(),
            token_file: None,
            cafile: None,
            cert: None,
            cert_key: None,
            no_progress: true,
            // A look for names is not traced, whatever the profile says.
            otlp: Some(String::new()),
            trace_ratio: None,
            verbose: false,
        };
        let session = Session::new(global, Environment::of_process()).terse(true);
        let client = session.client().await.ok()?;
        ask(client.admin()).await.ok()
    };
    let names = runtime.block_on(async { tokio::time::timeout(PATIENCE, asked).await.ok().flatten() });
    names.unwrap_or_default().into_iter().map(CompletionCandidate::new).collect()
}
