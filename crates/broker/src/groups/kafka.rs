//! Kafka's server-side assignment protocol (KIP-848). Its members share a group with gRPC members.
//!
//! Requests are never forwarded or held. Offset requests and errors are shared with [`super::classic`].

mod describe;
mod heartbeat;
mod members;
mod ownership;
mod request;
mod session;

pub use flotilla_machine::groups::Partitions;
pub use request::{DescribedMember, Description, Heartbeat, HeartbeatResponse, Intent, TopicPartitions};

pub(crate) use session::SESSION_TIMEOUT;

pub(super) use describe::state_name;
pub(super) use ownership::Ownership;
