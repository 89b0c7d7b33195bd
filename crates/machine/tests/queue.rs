//! Queue groups of a partition: settlements that come late, twice and from the wrong worker, over changes of leader.

mod bounds;
mod control;
mod formats;
mod model;
mod parked;
mod retention;
mod settings;
mod stories;
mod tracking;
mod transactions;
mod world;
