//! The partitions' leaders as this client knows them. A leader is replaced only by one with a newer leader epoch.

use flotilla_proto::convert::errors::leader_from_wire;
use flotilla_proto::v1;
use flotilla_types::{LeaderHint, NodeId, PartitionId, Term, TopicName};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// A forced recovery of the controller advances the metadata epoch by more than this.
const RECOVERY_EPOCH_JUMP: i64 = 1 << 31;

/// A partition's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leadership {
    /// `None` while an election is under way.
    pub(crate) leader: Option<LeaderHint>,
    /// The newest leadership heard of.
    pub(crate) term: Term,
}

/// A topic's id and leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicRoute {
    /// As on the wire.
    pub(crate) topic_id: String,
    /// By partition.
    pub(crate) partitions: Vec<Leadership>,
}

/// A client that uses more topics follows all of them, because each new one restarts its watch.
const SELECTED_MAX: usize = 1000;

/// The topics that a client has used. It only grows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    Topics(Arc<BTreeSet<TopicName>>),
    All,
}

impl Default for Selection {
    fn default() -> Self {
        Self::Topics(Arc::default())
    }
}

impl Selection {
    pub(crate) fn contains(&self, topic: &str) -> bool {
        match self {
            Self::Topics(topics) => topics.contains(topic),
            Self::All => true,
        }
    }

    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Topics(topics) => topics.len(),
            Self::All => usize::MAX,
        }
    }

    /// Returns whether the topic is new.
    pub(crate) fn insert(&mut self, topic: TopicName) -> bool {
        let is_new = !self.contains(topic.as_str());
        match self {
            Self::Topics(topics) if is_new && topics.len() < SELECTED_MAX => {
                Arc::make_mut(topics).extend([topic]);
            }
            _ if is_new => *self = Self::All,
            _ => {}
        }
        is_new
    }

    pub(crate) fn to_request(&self) -> v1::GetMetadataRequest {
        let selection = match self {
            Self::Topics(topics) => Some(v1::get_metadata_request::Selection {
                topics: topics.iter().map(ToString::to_string).collect(),
            }),
            Self::All => None,
        };
        v1::GetMetadataRequest { topics: Vec::new(), selection }
    }
}

/// One view of the cluster. Swapped whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Routes {
    /// Client endpoints of the nodes.
    pub(crate) nodes: BTreeMap<NodeId, String>,
    /// The racks of the nodes that have one.
    pub(crate) racks: BTreeMap<NodeId, String>,
    pub(crate) topics: HashMap<TopicName, Arc<TopicRoute>>,
    /// The size of the largest selection whose topics have been looked up.
    pub(crate) loaded: usize,
    epoch: i64,
}

impl Routes {
    /// Whether `metadata` is at least as new as these routes.
    pub(crate) fn is_current(&self, metadata: &v1::Metadata) -> bool {
        metadata.metadata_epoch >= self.epoch
    }

    /// Whether a node of the cluster has this endpoint.
    pub(crate) fn has_endpoint(&self, endpoint: &str) -> bool {
        self.nodes.values().any(|known| known == endpoint)
    }

    /// A topic, if it exists.
    pub(crate) fn topic(&self, topic: &str) -> Option<&Arc<TopicRoute>> {
        self.topics.get(topic)
    }

    /// A partition's leadership, if the partition exists.
    pub(crate) fn leadership(&self, topic: &str, partition: PartitionId) -> Option<&Leadership> {
        self.topic(topic)?.partitions.get(partition.get() as usize)
    }

    /// Merges the metadata of a node. `whole` means that it names every existing topic of `selection`; in a watch, only
    /// the first message does. Returns whether anything changed.
    pub(crate) fn merge(&mut self, news: v1::Metadata, selection: &Selection, whole: bool) -> bool {
        let before = self.clone();
        let current = self.is_current(&news);
        if current {
            if news.metadata_epoch - self.epoch > RECOVERY_EPOCH_JUMP {
                self.forget_terms();
            }
            self.epoch = news.metadata_epoch;
            if !news.nodes.is_empty() {
                let racks = news.nodes.iter().filter(|node| !node.rack_id.is_empty());
                self.racks = racks
                    .filter_map(|node| Some((NodeId(node.node_id.try_into().ok()?), node.rack_id.clone())))
                    .collect();
                self.nodes = news
                    .nodes
                    .into_iter()
                    .filter_map(|n| Some((NodeId(u32::try_from(n.node_id).ok()?), n.endpoint)))
                    .collect();
            }
        }
        let mut named = BTreeSet::new();
        for topic in news.topics.into_iter().filter(|topic| selection.contains(&topic.topic)) {
            let Ok(name) = TopicName::new(&topic.topic) else { continue };
            if topic.deleted {
                if current {
                    self.topics.remove(&name);
                }
                continue;
            }
            named.insert(name.clone());
            self.merge_topic(name, topic, current);
        }
        if whole && current {
            self.topics.retain(|name, _| named.contains(name) || !selection.contains(name.as_str()));
            self.loaded = self.loaded.max(selection.size());
        }
        *self != before
    }

    /// A recovery can undo the creation of partitions. If they are created again, their leader epochs restart.
    fn forget_terms(&mut self) {
        for route in self.topics.values_mut() {
            for partition in &mut Arc::make_mut(route).partitions {
                partition.term = Term(0);
            }
        }
    }

    fn merge_topic(&mut self, name: TopicName, news: v1::metadata::TopicRoute, current: bool) {
        let known = self.topics.get(&name).filter(|known| known.topic_id == news.topic_id);
        if known.is_none() && !current {
            return; // a deleted topic's route, from a node that lags
        }
        let mut partitions = known.map(|known| known.partitions.clone()).unwrap_or_default();
        // Current metadata has fewer partitions only after a forced recovery.
        let is_complete = current && !news.leaders.is_empty();
        let count = if is_complete { news.leaders.len() } else { partitions.len().max(news.leaders.len()) };
        partitions.resize_with(count, Leadership::default);
        for (partition, leader) in partitions.iter_mut().zip(&news.leaders) {
            let term = Term(u64::try_from(leader.leader_epoch).unwrap_or(0));
            let mut leader = leader_from_wire(leader);
            // A node that lags can know the latest leader, but under its previous address.
            if let Some(leader) = leader.as_mut().filter(|_| !current)
                && let Some(endpoint) = self.nodes.get(&leader.node)
            {
                leader.endpoint.clone_from(endpoint);
            }
            partition.hear(leader, term);
        }
        let route = TopicRoute { topic_id: news.topic_id, partitions };
        self.topics.insert(name, Arc::new(route));
    }

    /// Merges a leader hint of an error. Returns whether anything changed.
    pub(crate) fn hint(&mut self, topic: &str, partition: PartitionId, hint: &LeaderHint) -> bool {
        let Some(route) = self.topics.get_mut(topic) else { return false };
        if route.partitions.get(partition.get() as usize).is_none_or(|known| hint.term <= known.term) {
            return false;
        }
        let route = Arc::make_mut(route);
        route.partitions[partition.get() as usize].hear(Some(hint.clone()), hint.term);
        true
    }
}

impl Leadership {
    /// A newer leadership wins; of the same one, a known leader wins over none.
    fn hear(&mut self, leader: Option<LeaderHint>, term: Term) {
        if term > self.term || (term == self.term && leader.is_some()) {
            *self = Self { leader, term };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(node: i32, epoch: i64) -> v1::Leader {
        v1::Leader { node_id: node, endpoint: format!("n{node}:1"), leader_epoch: epoch }
    }

    fn news(epoch: i64, topics: &[(&str, &str, &[v1::Leader])]) -> v1::Metadata {
        v1::Metadata {
            metadata_epoch: epoch,
            topics: topics
                .iter()
                .map(|(topic, id, leaders)| v1::metadata::TopicRoute {
                    topic: (*topic).to_owned(),
                    topic_id: (*id).to_owned(),
                    leaders: leaders.to_vec(),
                    deleted: false,
                })
                .collect(),
            ..v1::Metadata::default()
        }
    }

    fn node(routes: &Routes) -> Option<u32> {
        routes.leadership("t", PartitionId(0))?.leader.as_ref().map(|l| l.node.get())
    }

    #[test]
    fn only_a_newer_leadership_replaces_a_leader() {
        let mut routes = Routes::default();
        assert!(routes.merge(news(5, &[("t", "a", &[leader(1, 7)])]), &Selection::All, true));
        assert!(
            !routes.merge(news(5, &[("t", "a", &[leader(2, 6)])]), &Selection::All, false),
            "an older one is no news"
        );
        assert!(!routes.merge(news(5, &[("t", "a", &[leader(0, 7)])]), &Selection::All, false));
        assert_eq!(node(&routes), Some(1));
        assert!(routes.merge(news(5, &[("t", "a", &[leader(0, 8)])]), &Selection::All, false));
        assert_eq!(node(&routes), None, "an election is under way");
        let hint =
            |node, term| LeaderHint { node: NodeId(node), endpoint: "x:1".to_owned(), term: Term(term) };
        assert!(!routes.hint("t", PartitionId(0), &hint(3, 8)), "not newer");
        assert!(routes.hint("t", PartitionId(0), &hint(3, 9)));
        assert!(!routes.hint("t", PartitionId(9), &hint(3, 9)));
        assert_eq!(node(&routes), Some(3));
    }

    #[test]
    fn a_topic_made_again_starts_anew_and_an_old_one_does_not_come_back() {
        let mut routes = Routes::default();
        routes.merge(news(5, &[("t", "a", &[leader(1, 70), leader(2, 70)])]), &Selection::All, true);
        routes.merge(news(6, &[("t", "b", &[leader(2, 1)])]), &Selection::All, false);
        assert_eq!(routes.topic("t").unwrap().partitions.len(), 1);
        assert!(
            !routes.merge(news(5, &[("t", "a", &[leader(1, 71)])]), &Selection::All, false),
            "a node that lags"
        );
        assert_eq!(node(&routes), Some(2));
        assert!(routes.merge(news(7, &[]), &Selection::All, true));
        assert!(routes.topic("t").is_none());
        assert!(
            !routes.merge(news(6, &[("t", "b", &[leader(2, 1)])]), &Selection::All, true),
            "the topic stays deleted"
        );
    }

    #[test]
    fn a_forced_recovery_can_undo_changes_to_topics() {
        let before = [leader(1, 7), leader(2, 7)];
        for (case, id, after) in [
            ("an added partition", "a", &[leader(3, 2 << 20)][..]),
            ("a partition that was added again", "a", &[leader(3, 2 << 20), leader(3, 1)][..]),
            ("a recreated topic", "older", &[leader(3, 1)][..]),
        ] {
            let mut routes = Routes::default();
            routes.merge(news(5, &[("t", "a", &before), ("created", "b", &before)]), &Selection::All, true);
            routes.merge(
                news(4 + (1 << 32), &[("t", id, after), ("deleted", "c", after)]),
                &Selection::All,
                true,
            );
            let leaders = routes.topic("t").unwrap().partitions.iter();
            let nodes: Vec<_> = leaders.map(|of| of.leader.as_ref().unwrap().node).collect();
            assert_eq!(nodes, vec![NodeId(3); after.len()], "{case}");
            assert!(routes.topic("created").is_none() && routes.topic("deleted").is_some(), "{case}");
        }
    }

    #[test]
    fn outdated_metadata_changes_no_node_and_no_address() {
        let at = |epoch, endpoint: &str| {
            let leader = v1::Leader { endpoint: endpoint.to_owned(), ..leader(1, 7) };
            let node = v1::Node { node_id: 1, endpoint: endpoint.to_owned(), ..v1::Node::default() };
            v1::Metadata { nodes: vec![node], ..news(epoch, &[("t", "a", &[leader])]) }
        };
        let mut routes = Routes::default();
        routes.merge(at(5, "old:1"), &Selection::All, true);
        assert!(routes.merge(at(6, "new:1"), &Selection::All, true));
        let leader = routes.leadership("t", PartitionId(0)).unwrap().leader.as_ref().unwrap();
        assert_eq!(leader.endpoint, "new:1");
        for (source, metadata) in [
            ("a node that lags", at(5, "old:1")),
            ("a removed node", v1::Metadata { topics: Vec::new(), ..at(0, "old:1") }),
            ("a response without nodes", v1::Metadata { nodes: Vec::new(), ..at(6, "new:1") }),
        ] {
            assert!(!routes.merge(metadata, &Selection::All, true), "{source}");
        }
    }

    #[test]
    fn a_response_covers_only_the_topics_that_were_selected_for_it() {
        let (mut routes, mut selection) = (Routes::default(), Selection::default());
        let select = |selection: &mut Selection, name: &str| selection.insert(TopicName::new(name).unwrap());
        assert!(select(&mut selection, "a") && !select(&mut selection, "a"));
        let earlier = selection.clone();
        select(&mut selection, "b");
        let leaders = [leader(1, 1)];
        routes.merge(
            news(5, &[("a", "1", &leaders), ("b", "2", &leaders), ("c", "3", &leaders)]),
            &selection,
            true,
        );
        routes.merge(news(6, &[]), &earlier, true);
        assert_eq!(["a", "b", "c"].map(|name| routes.topic(name).is_some()), [false, true, false]);
        assert_eq!(routes.loaded, 2);

        for number in 0..SELECTED_MAX {
            select(&mut selection, &format!("t{number}"));
        }
        assert_eq!((selection.to_request().selection, selection.contains("c")), (None, true));
    }
}
