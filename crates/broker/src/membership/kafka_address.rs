//! Registers the address of this node's Kafka listener with the controller.

use super::MembershipManager;
use crate::core::control::{ControllerLeader, Version};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::Command;
use flotilla_types::NodeId;

declare_request! {
    struct SetKafkaAddress { node: NodeId, address: Option<String> }
    wire: Wire::new("SetKafkaAddress", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version {
        let SetKafkaAddress { node, address } = request;
        manager.core.command(Command::SetKafkaAddress { node, address }).await?;
        Ok(manager.core.done())
    }
}

impl MembershipManager {
    /// Sets the address to register. The previous registration is kept until the first call, so a restart does not
    /// remove it temporarily.
    pub(crate) fn advertise_kafka(&self, address: Option<String>) {
        *self.kafka_address.lock() = Some(SetKafkaAddress { node: self.core.info.id, address });
        self.core.intent_changed.notify_one();
    }

    /// Whether this node has a listener, and the routing table has its current address.
    pub(crate) fn is_kafka_registered(&self) -> bool {
        self.core.routes().kafka_addresses.contains_key(&self.core.info.id)
            && self.kafka_address_change().is_none()
    }

    /// Updates an outdated registration.
    pub(crate) async fn register_kafka_address(&self) {
        let Some(change) = self.kafka_address_change() else { return };
        if let Err(error) = self.call(change).await {
            tracing::warn!(%error, "cannot register the Kafka address with the controller; retrying");
        }
    }

    fn kafka_address_change(&self) -> Option<SetKafkaAddress> {
        let wanted = self.kafka_address.lock().clone()?;
        let is_current = self.core.routes().kafka_addresses.get(&wanted.node) == wanted.address.as_ref();
        (!is_current).then_some(wanted)
    }
}
