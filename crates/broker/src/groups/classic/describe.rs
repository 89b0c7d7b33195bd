//! Consumer groups of both protocols, described for Kafka's tools.

use super::{DescribedMember, Description, Error, Listed, State};
use crate::groups::GroupCoordinator;
use crate::groups::kafka::state_name;
use crate::groups::lead::look;
use flotilla_machine::groups::classic::{CONSUMER, encode_assignment, encode_subscription};
use flotilla_machine::groups::{Group, GroupState, Groups};
use flotilla_types::{Failure, GroupId, Reason};
use std::net::SocketAddr;

impl GroupCoordinator {
    pub async fn describe_kafka(&self, id: &GroupId) -> Result<Option<Description>, Error> {
        let shard = self.coordinator(id)?;
        self.confirm(id, &shard).await?;
        Ok(look(&shard, |groups| groups.get(id).map(|group| self.description(groups, group)))?)
    }

    /// Lists the groups of the coordinators that this node leads. Fails during an election, because no node would list
    /// that coordinator's groups.
    pub async fn list_kafka(&self) -> Result<Vec<Listed>, Error> {
        let routes = self.routes();
        let confirmed =
            self.confirmed_shards(routes.coordinators.iter().map(|route| route.shard).collect()).await;
        let mut listed = Vec::new();
        for route in &routes.coordinators {
            if let Some(shard) = confirmed.get(&route.shard) {
                look(shard, |groups| {
                    listed.extend(groups.iter().map(|(id, group)| {
                        let (state, protocol_type) = status(group);
                        let (group_type, state) = if group.has_consumer_type() {
                            ("consumer", state_name(group.state()))
                        } else {
                            ("classic", state.name())
                        };
                        Listed { id: id.clone(), group_type, state, protocol_type }
                    }));
                })?;
            } else if route.leader.is_none_or(|(node, _)| node == self.info.id) {
                let message = format!("coordinator {} has no leader", route.shard);
                return Err(Error::Other(Failure::new(Reason::CoordinatorLoading, message)));
            }
        }
        listed.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(listed)
    }

    fn description(&self, groups: &Groups, group: &Group) -> Description {
        let (protocol, mut members): (&str, Vec<DescribedMember>) = match group.classic() {
            Some(classic) => {
                let members = classic.members().iter().map(|(id, member)| DescribedMember {
                    id: id.clone(),
                    instance: member.profile().instance.clone(),
                    client_id: member.profile().client_id.clone(),
                    client_host: host(&member.profile().peer),
                    metadata: member.metadata(classic.protocol()).cloned().unwrap_or_default(),
                    assignment: member.assignment().clone(),
                });
                (classic.protocol(), members.collect())
            }
            None => {
                let members =
                    group.members().iter().map(|(id, member)| self.member(groups, group, id, member));
                let members = members.map(|member| DescribedMember {
                    id: member.id,
                    instance: member.instance,
                    client_id: member.client_id,
                    client_host: host(&member.peer),
                    metadata: encode_subscription(&member.topics),
                    assignment: encode_assignment(&member.assigned),
                });
                (group.assignor().name(), members.collect())
            }
        };
        let (state, protocol_type) = status(group);
        if state == State::Stable {
            return Description { state, protocol_type, protocol: protocol.to_owned(), members };
        }
        for member in &mut members {
            member.metadata.clear();
            member.assignment.clear();
        }
        Description { state, protocol_type, protocol: String::new(), members }
    }
}

/// The state and the protocol type.
fn status(group: &Group) -> (State, String) {
    let (state, protocol_type) = match (group.classic(), group.state()) {
        (Some(classic), _) => (classic.state(), classic.protocol_type()),
        (None, GroupState::Empty) if group.has_consumer_type() => (State::Empty, CONSUMER),
        (None, GroupState::Empty) => (State::Empty, ""),
        (None, GroupState::Reconciling) => (State::CompletingRebalance, CONSUMER),
        (None, GroupState::Stable) => (State::Stable, CONSUMER),
    };
    (state, protocol_type.to_owned())
}

pub(crate) fn host(peer: &str) -> String {
    match peer.parse::<SocketAddr>() {
        Ok(address) => format!("/{}", address.ip().to_canonical()),
        Err(_) => format!("/{peer}"),
    }
}
