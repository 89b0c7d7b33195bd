//! The controller's part of a restore from the archive.

use crate::harness::cluster::{Cluster, nodes};
use flotilla_machine::controller::{Command as C, Outcome as O, topic_restore_setting};
use flotilla_machine::{Command, level};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{FeatureLevel, TopicName};
use std::collections::BTreeMap;

#[test]
fn a_restored_topic_has_its_source_from_its_creation_to_its_deletion() {
    let (name, config, labels) = (TopicName::new("copy").unwrap(), TopicSettings::default(), BTreeMap::new());
    let (placement, now, request) = (vec![nodes(&[2])], 5, 6);
    let create = C::CreateTopic {
        name: name.clone(),
        config: config.clone(),
        labels: labels.clone(),
        placement: placement.clone(),
        now,
        request,
    };
    let restore = C::RestoreTopic { name, config, labels, placement, now, request, source: "s".to_owned() };
    let bytes = [&[1, 131][..], &Command::Controller(create).encode()[2..], &[1, 0, 0, 0, b's']].concat();
    assert_eq!(Command::Controller(restore.clone()).encode(), bytes);
    assert_eq!(level::of_command(&bytes), FeatureLevel::OLDEST);

    let mut cluster = Cluster::new();
    let O::TopicCreated { topic, .. } = cluster.apply_twice(restore) else { panic!("no topic") };
    assert_eq!(
        *cluster.controller().settings(),
        BTreeMap::from([(topic_restore_setting(topic), "s".to_owned())])
    );
    cluster.apply(C::DeleteTopic { topic });
    assert!(cluster.controller().settings().is_empty());
}
