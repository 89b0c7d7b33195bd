//! The archive on whole nodes, with a bucket in memory.
