//! What the process says of itself: log lines, spans and where they go.

mod conventions;
mod escaping;
pub mod export;
mod json;
pub mod log;
mod rate_limit;
mod text;
pub mod traces;

pub use escaping::escape;
pub use log::{Levels, filter, start};
