//! The archive on whole clusters, with a bucket in memory. `tests/sim` checks that a point is consistent under faults.

mod points;
mod restores;
mod site;
mod tiering;
