//! What an operator should do about a failed check.

use super::Check;

impl Check {
    /// General advice for a failure of this check. Its detail may add specific steps. Commands are in backticks.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self.name {
            "nodes" => {
                "Start the nodes that are down, or check their logs and the network between the nodes."
            }
            "controller" => {
                "Start a majority of the controller's voters. `flotilla cluster nodes` lists them."
            }
            "coordinators" => {
                "Groups and transactions resume when a majority of each coordinator's nodes is running."
            }
            "leaders" => {
                "Start a majority of each partition's nodes. `flotilla cluster partitions --leaderless` lists them."
            }
            "under_replicated" => {
                "Start the nodes that are down, and stop no others until they have caught up. \
                 `flotilla cluster partitions --under-replicated` lists the replicas."
            }
            "disk" => "Free or add disk space. If a node reports an error, check its disk.",
            "raft_backlog" => {
                "Check the latency of the disks and the network, or limit producers with `flotilla quota set`."
            }
            "broken_shards" => {
                "Check the node's log and disk. `flotilla cluster scrub` repairs damaged entries from other replicas."
            }
            "orphans" => {
                "Check whether the data directory was restored from a backup or belongs to another cluster."
            }
            "quarantine" => {
                "Restore the node's data directory, or rebuild it from its peers with `flotilla node heal`."
            }
            "healing" => {
                "Keep the other nodes running until the rebuild completes. `flotilla cluster moves` shows its progress."
            }
            "moves" => {
                "Start or add a node with free space. `flotilla cluster moves` shows what blocks each move."
            }
            "access" => "Correct the authentication settings of these nodes.",
            "upgrade" => "Upgrade the outdated nodes. `flotilla cluster upgrade` lists them.",
            "clock" => "Synchronize the clocks of all nodes, for example with NTP.",
            "queues" => "`flotilla group explain` shows why a group is not making progress.",
            "addresses" => "Advertise a separate client address for each node, which clients can reach.",
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Node, config, context};

    #[tokio::test(start_paused = true)]
    async fn every_check_has_a_remedy() {
        let node = Node::start(config()).await;
        for check in node.broker.health(&context()).await.unwrap().checks {
            assert!(check.remedy().is_some(), "{}", check.name);
        }
    }
}
