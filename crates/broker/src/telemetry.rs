//! The metrics, spans and events that a node records about itself.

pub mod events;
pub mod exemplar;
pub mod metrics;
pub mod newest;
pub mod span_ring;
pub(crate) mod traffic;
