//! The second step, on the state of a controller alone.

use super::*;
use flotilla_machine::controller::NodeSpec;
use flotilla_machine::{Command as Entry, Kind, Shard};
use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, Term, TopicName};

struct Log(Shard, u64);

impl Log {
    fn new(level: u32, has_topic: bool) -> Self {
        let mut log = Self(Shard::new(Kind::Controller), 0);
        let node = NodeSpec { id: NodeId(1), peer: "a:1".to_owned(), client: "a:2".to_owned(), rack: None };
        log.apply(Command::Bootstrap { cluster: ClusterId::from_number(1), nodes: vec![node] });
        log.apply(Command::SetFeature { name: CLUSTER_FEATURE.to_owned(), level });
        if has_topic {
            log.apply(Command::CreateTopic {
                name: TopicName::new("orders").unwrap(),
                config: Default::default(),
                labels: Default::default(),
                placement: vec![vec![NodeId(1)]],
                now: Default::default(),
                request: 0,
            });
        }
        log
    }

    fn apply(&mut self, command: Command) {
        self.1 += 1;
        self.0.apply(LogId { term: Term(1), index: LogIndex(self.1) }, &Entry::Controller(command)).unwrap();
    }

    fn state(&self) -> &Controller {
        self.0.controller().unwrap()
    }
}

#[test]
fn the_next_leader_completes_a_migration_that_was_interrupted_after_any_command() {
    // The stored level, whether a topic exists, and whether its queue groups then lack records and labels.
    for (level, has_topic, is_pending) in
        [(0, false, false), (0, true, true), (15, true, true), (16, true, false), (17, true, false)]
    {
        for proposed in 0..=3 {
            let mut log = Log::new(level, has_topic);
            for command in remaining_commands(log.state()).into_iter().take(proposed) {
                log.apply(command);
                assert!(!is_pending || !has_queue_records(log.state()));
            }
            remaining_commands(log.state()).into_iter().for_each(|command| log.apply(command));
            let state = log.state();
            assert_eq!(
                (state.level(), !has_queue_records(state), state.has_unlabeled_letters()),
                (FeatureLevel::OLDEST, is_pending, is_pending),
                "level {level}, after {proposed} commands"
            );
            assert!(remaining_commands(state).is_empty());
        }
    }
}
