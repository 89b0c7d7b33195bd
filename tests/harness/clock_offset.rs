//! Runs an unmodified server with its wall clock set to another date, by preloading `clock_offset.c`.

use crate::disk::run;
use crate::node::Node;
use crate::settings;
use flotilla_types::time::{Clock, SystemClock, TimestampMs};
use std::process::Command;

/// The variable that the preloaded library reads.
const OFFSET: &str = "CLOCK_OFFSET_SECONDS";

/// Sets the node's wall clock to `time`, effective from its next start. The clock keeps running, also across restarts.
pub fn set_wall_clock(node: &mut Node, time: TimestampMs) {
    let library = node.directory.join("clock_offset.so");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-o"]).arg(&library);
    run(compile.arg(crate::root().join("tests/harness/clock_offset.c"))).expect("cc compiles the library");
    // The test itself may run with an offset, which the node's offset replaces.
    let inherited: i64 = settings::text(OFFSET).map_or(0, |text| text.parse().expect("a number of seconds"));
    let offset = inherited + (time - SystemClock::new().wall()) / 1000;
    node.set_variable("LD_PRELOAD", &library.display().to_string());
    node.set_variable(OFFSET, &offset.to_string());
}
