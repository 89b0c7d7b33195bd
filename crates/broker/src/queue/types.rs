//! Requests, errors and other values that have no access to the node.

pub(super) mod batch;
pub(super) mod classes;
pub(super) mod delivery_id;
pub(super) mod error;
pub(super) mod excluded;
pub(super) mod fields;
pub(super) mod names;
pub(super) mod obstacle;
pub(super) mod request;
pub(super) mod run;
pub(super) mod stack;
pub(super) mod turns;
pub(super) mod worker;
