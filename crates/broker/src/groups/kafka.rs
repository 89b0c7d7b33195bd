//! Kafka's server-side assignment protocol (KIP-848). Its members share a group with gRPC members.
//!
//! Requests are never forwarded or held. Offset requests and errors are shared with [`super::classic`].
//!
//! Kafka assigns partitions during a heartbeat, whereas Flotilla assigns them as soon as they are free. A partition can
//! therefore be revoked before the client has received it, which the client would never acknowledge. The leader tracks the
//! partitions that each client has reported or been sent, and completes a revocation that includes none of them. A new leader
//! that needs a report returns `NOT_COORDINATOR` once, after which clients send all fields. An assignment is repeated until
//! it is acknowledged, which covers lost responses.

mod describe;
mod heartbeat;
mod members;
mod ownership;
mod request;
mod session;

pub use flotilla_machine::groups::Partitions;
pub use request::{DescribedMember, Description, Heartbeat, HeartbeatResponse, Intent, TopicPartitions};

pub(crate) use session::{HEARTBEAT_INTERVAL, SESSION_TIMEOUT, bounded_interval};

pub(super) use describe::state_name;
pub(super) use ownership::Ownership;
