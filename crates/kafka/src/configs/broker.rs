//! The read-only broker configs: the defaults of the topic configs, and the node settings that Kafka also has.

use super::entry::{Entry, Source};
use super::rule::Type;
use super::table::CONFIGS;
use crate::frame::FRAME_MAX_BYTES;
use crate::service::Service;
use flotilla_types::topic::DEFAULT_RETENTION;

pub(crate) fn describe(service: &Service) -> Vec<Entry> {
    let Service { broker, options, .. } = service;
    let settings = broker.settings();
    let replication = settings.default_replication.min(broker.members().len() as u32);
    let configured = [
        ("auto.create.topics.enable", Type::Boolean, options.auto_create_topics.to_string()),
        ("broker.id", Type::Int, broker.node().to_string()),
        ("connections.max.idle.ms", Type::Long, options.idle_timeout.as_millis().to_string()),
        ("default.replication.factor", Type::Int, replication.to_string()),
        ("node.id", Type::Int, broker.node().to_string()),
        ("num.partitions", Type::Int, settings.default_partitions.to_string()),
        ("offsets.retention.minutes", Type::Int, (settings.groups.offsets_expiry.as_secs() / 60).to_string()),
        ("transaction.max.timeout.ms", Type::Int, settings.transactions.timeout_max.as_millis().to_string()),
    ];
    let fixed = [
        ("delete.topic.enable", Type::Boolean, true.to_string()),
        ("log.retention.hours", Type::Int, (DEFAULT_RETENTION.as_secs() / 3600).to_string()),
        ("socket.request.max.bytes", Type::Int, FRAME_MAX_BYTES.to_string()),
    ];
    let defaults = CONFIGS
        .iter()
        .filter_map(|config| Some((config.broker?, config.rule.value_type(), config.default.to_owned())));
    let mut entries: Vec<Entry> = defaults.chain(fixed).map(|row| entry(row, Source::Default)).collect();
    entries.extend(configured.map(|row| entry(row, Source::StaticBroker)));
    entries.sort_by_key(|entry| entry.name);
    entries
}

fn entry((name, value_type, value): (&'static str, Type, String), source: Source) -> Entry {
    Entry {
        name,
        synonyms: vec![(name, value.clone(), source)],
        value,
        source,
        value_type,
        documentation: None,
    }
}
