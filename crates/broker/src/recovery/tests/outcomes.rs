//! How one transaction ends, depending on which shards are forced and on what the survivors have recorded.

use super::fixture::{COORDINATOR, name};
use super::transactions::ended;
use crate::groups::Holder;
use crate::recovery::amend::{Amendment, EndMarker};
use crate::recovery::contents::{Contents, Ongoing};
use crate::recovery::outcomes::Affected;
use crate::recovery::sources::{Source, Sources};
use crate::recovery::survey::{Placed, Topology};
use crate::transactions::open::{Open, TransactionKey};
use flotilla_types::{NodeId, PartitionId, ProducerEpoch, ProducerId, ShardId, TopicId, TransactionalId};
use std::collections::{BTreeMap, BTreeSet};

/// The transaction is open in the first two.
const PARTITIONS: [ShardId; 3] = [ShardId(1024), ShardId(1025), ShardId(1026)];

/// What the best replica of the coordinator has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Coordinator {
    Ongoing,
    NotOngoing,
    Skipped,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    Unaffected,
    AbortedByCoordinator,
    /// The outcome, if it is certain, and the number of partitions that get a marker.
    Markers(Option<bool>, usize),
}

fn topology() -> Topology {
    let placed =
        |partition| Placed { nodes: Vec::new(), replicas: BTreeSet::new(), has_lost: false, partition };
    let mut shards = BTreeMap::from([(COORDINATOR, placed(None))]);
    for (number, shard) in (0..).zip(PARTITIONS) {
        shards.insert(shard, placed(Some((name("orders"), TopicId(7), PartitionId(number)))));
    }
    Topology { shards, ..Topology::default() }
}

#[test]
fn a_transaction_is_committed_only_if_a_survivor_has_recorded_its_commit() {
    use Expected::{AbortedByCoordinator, Markers, Unaffected};
    // The forced shards, the coordinator, the recorded outcome, and the result.
    let cases: &[(&[u32], Coordinator, Option<bool>, Expected)] = &[
        (&[1026], Coordinator::Ongoing, None, Unaffected),
        (&[1026], Coordinator::NotOngoing, Some(true), Unaffected),
        (&[1024], Coordinator::Skipped, None, Unaffected),
        (&[1024], Coordinator::Ongoing, None, AbortedByCoordinator),
        (&[1024], Coordinator::NotOngoing, Some(true), Markers(Some(true), 1)),
        (&[1024], Coordinator::NotOngoing, Some(false), Markers(Some(false), 1)),
        (&[1024], Coordinator::NotOngoing, None, Markers(None, 1)),
        (&[1], Coordinator::Ongoing, None, Markers(None, 2)),
        (&[1], Coordinator::NotOngoing, None, Markers(None, 2)),
        (&[1, 1024], Coordinator::Ongoing, Some(true), Markers(Some(true), 2)),
    ];
    let (id, producer, epoch) = (TransactionalId::new("copier").unwrap(), ProducerId(5), ProducerEpoch(6));
    let key = TransactionKey { id: id.clone(), producer, epoch };
    let (holder, topology, names) = (Holder { id, producer, epoch }, topology(), ["orders/0", "orders/1"]);
    for &(forced, coordinator, recorded, expected) in cases {
        let (mut contents, mut sources) = (Contents::default(), Sources::default());
        let partitions: BTreeSet<ShardId> = PARTITIONS[..2].iter().copied().collect();
        contents.open.extend(partitions.iter().map(|&shard| Open {
            key: key.clone(),
            shard,
            group: None,
            since: 9,
        }));
        if coordinator == Coordinator::Ongoing {
            contents.ongoing.push(Ongoing { key: key.clone(), partitions, groups: BTreeSet::new() });
        } else if coordinator == Coordinator::Skipped {
            sources.skipped.insert(COORDINATOR, String::new());
        }
        sources
            .forced
            .extend(forced.iter().map(|&shard| (ShardId(shard), Source { node: NodeId(1), last: None })));
        // The commit of the producer's previous transaction does not count.
        let mut outcomes = vec![(TransactionKey { epoch: ProducerEpoch(5), ..key.clone() }, true)];
        outcomes.extend(recorded.map(|commit| (key.clone(), commit)));

        let mut amendments = BTreeMap::new();
        let affected = Affected::find(&contents, &topology, &sources);
        let transactions = affected.decide(&outcomes, &topology, &mut amendments);
        let wanted = match expected {
            Unaffected => (Vec::new(), BTreeMap::new()),
            AbortedByCoordinator => {
                let abort = Amendment { aborts: vec![key.id.clone()], ..Amendment::default() };
                (vec![ended(&holder, Some(false), &names)], BTreeMap::from([(COORDINATOR, abort)]))
            }
            Markers(outcome, count) => {
                let marker = EndMarker { group: None, producer, epoch, commit: outcome == Some(true) };
                let amendment = Amendment { markers: vec![marker], ..Amendment::default() };
                let markers = PARTITIONS[..count].iter().map(|&shard| (shard, amendment.clone()));
                (vec![ended(&holder, outcome, &names[..count])], markers.collect())
            }
        };
        assert_eq!((transactions, amendments), wanted, "{forced:?}, {coordinator:?}, {recorded:?}");
    }
}
