//! The archive on whole clusters, with a bucket in memory. `tests/sim` checks that a point is consistent under faults.

mod ageing;
mod copies;
mod failover;
mod followers;
mod history;
mod identity;
mod losses;
mod parked;
mod points;
mod repairs;
mod restores;
mod restrictions;
mod site;
mod standby;
mod tiering;
