//! `flotilla completion`: prints the script that makes a shell call this program for completion candidates.

use crate::exit::Failed;
use clap::{Args, ValueEnum};
use clap_complete::env::Shells;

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

/// The script sets this environment variable when it requests candidates.
pub(crate) const VARIABLE: &str = "COMPLETE";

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
