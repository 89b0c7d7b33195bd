//! Kills at random moments of processes that a transaction depends on; everything must go on after them.

use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::wire::Wire;
use flotilla_proto::v1;
use flotilla_testkit::PROGRESS;
use std::time::Duration;

/// Whom a blow is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strike {
    /// A process that transacts; the test has it.
    Process,
    /// The node that leads a partition with records of transactions.
    Leader,
    /// The node that leads the coordinator of a transactional id.
    Coordinator,
    /// Two of three nodes at once.
    Majority,
}

/// Half of the blows are for processes, which are cheap.
const ODDS: [Strike; 8] = [
    Strike::Process,
    Strike::Process,
    Strike::Process,
    Strike::Process,
    Strike::Leader,
    Strike::Leader,
    Strike::Coordinator,
    Strike::Majority,
];

impl Strike {
    /// The next one: each kind is among the first four, then chance decides.
    pub fn next(number: usize, dice: &mut Dice) -> Self {
        let first = [Self::Process, Self::Leader, Self::Coordinator, Self::Majority];
        first.get(number).copied().unwrap_or_else(|| dice.one_of(&ODDS))
    }
}

/// The node that leads the coordinator of a transactional id, as any node says.
pub async fn coordinator(cluster: &mut Cluster, id: &str) -> u32 {
    for _ in 0..1000 {
        for node in &mut cluster.nodes {
            if !node.runs() {
                continue;
            }
            let request = v1::GetTransactionRequest { transactional_id: id.to_owned() };
            let answer = Wire::to(&node.client()).transactions.get_transaction(request).await;
            if let Ok(found) = answer {
                return found.into_inner().coordinator_node_id as u32;
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("nobody coordinates {id} after 20 s");
}

/// SIGKILL to these nodes, at once.
pub fn kill(cluster: &mut Cluster, nodes: &[u32]) {
    nodes.iter().for_each(|id| cluster.node(*id).kill());
}

/// Starts them again, and waits until they can serve.
pub async fn restart(cluster: &mut Cluster, nodes: &[u32]) {
    nodes.iter().for_each(|id| cluster.node(*id).start());
    for id in nodes {
        cluster.node(*id).wait_ready(PROGRESS).await;
    }
}

/// Two of three, by chance.
pub fn majority(dice: &mut Dice) -> Vec<u32> {
    let spared = dice.between(1, 3) as u32;
    (1..=3).filter(|id| *id != spared).collect()
}

/// Waits until no transaction holds readers of a topic back: all that is stored is decided.
pub async fn stable(cluster: &mut Cluster, topic: &str, partitions: u32, limit: Duration) {
    const LOOK: Duration = Duration::from_millis(20);
    for partition in 0..partitions as i32 {
        for look in 0.. {
            let leader = cluster.leader(topic, partition).await;
            let mut wire = Wire::to(&cluster.node(leader).client());
            let committed = wire.bounds_for(topic, partition, v1::IsolationLevel::ReadCommitted).await;
            let stored = wire.bounds_for(topic, partition, v1::IsolationLevel::ReadUncommitted).await;
            if matches!((&committed, &stored), (Ok((_, stable)), Ok((_, end))) if stable == end) {
                break;
            }
            let over = LOOK * look > limit;
            assert!(
                !over,
                "{topic}/{partition}: readers are held back for {limit:?}: {committed:?}, {stored:?}"
            );
            tokio::time::sleep(LOOK).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_comes_and_chance_brings_all() {
        let mut dice = Dice::new(1);
        let strikes: Vec<Strike> = (0..200).map(|number| Strike::next(number, &mut dice)).collect();
        for kind in [Strike::Process, Strike::Leader, Strike::Coordinator, Strike::Majority] {
            assert!(strikes[..4].contains(&kind) && strikes[4..].iter().filter(|s| **s == kind).count() > 10);
        }
        assert!((0..50).all(|_| majority(&mut dice).len() == 2));
    }
}
