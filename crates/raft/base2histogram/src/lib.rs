//! Gives openraft `base2histogram` 0.1 where it asks for 0.2.
//!
//! At its first use, 0.2 fills tables for all 16 precisions, a third of an idle node's memory. 0.1 fills only
//! the one that openraft uses, and has the same calls. This patch can go once 0.2 fills its tables on demand.

pub use earlier::{AsciiChart, Histogram, PercentileStats};
