//! Processes that a test starts. None outlives it.

use rustix::process::Signal;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Starts a process that is killed when the test ends, however that comes.
#[expect(unsafe_code, reason = "nothing else is asked of a process between fork and exec")]
pub fn start(command: &mut Command) -> Child {
    // SAFETY: between fork and exec only one system call is made.
    unsafe {
        command.pre_exec(|| {
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).map_err(Into::into)
        });
    }
    command.spawn().unwrap_or_else(|error| panic!("{}: {error}", command.get_program().display()))
}

/// Starts one of the tests' own programs, which is told everything in one argument, and gives the lines that it
/// will print.
pub fn program(name: &str, argument: &str, errors: Stdio) -> (Child, impl Iterator<Item = String> + use<>) {
    with_lines(Command::new(name).arg(argument).stderr(errors))
}

/// Starts a command and returns the lines of its standard output.
pub fn with_lines(command: &mut Command) -> (Child, impl Iterator<Item = String> + use<>) {
    let mut child = start(command.stdin(Stdio::null()).stdout(Stdio::piped()));
    let out = BufReader::new(child.stdout.take().expect("it was piped"));
    (child, out.lines().map_while(Result::ok))
}
