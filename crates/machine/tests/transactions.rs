//! Transactions over a coordinator, two partitions and a group, with messages that come late and twice.

mod bounds;
mod coordinator;
mod groups;
mod ids;
mod kafka;
mod model;
mod settlements;
mod stories;
mod world;
