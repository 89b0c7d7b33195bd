//! The binary: everything is in the library, so that tests can link it.

use flotilla_server::command::{self, Arguments};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    command::run(Arguments::from_command_line(flotilla_macros::commit!())).into()
}
