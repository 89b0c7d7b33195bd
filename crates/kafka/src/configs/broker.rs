//! The broker configs: the defaults of the topic configs, and the node settings that Kafka also has.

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
        ("advertised.listeners", Type::List, advertised_listeners(service)),
        ("auto.create.topics.enable", Type::Boolean, options.auto_create_topics.to_string()),
        ("broker.id", Type::Int, broker.node().to_string()),
        ("connections.max.idle.ms", Type::Long, options.idle_timeout.as_millis().to_string()),
        ("default.replication.factor", Type::Int, replication.to_string()),
        (
            "group.initial.rebalance.delay.ms",
            Type::Int,
            settings.groups.initial_rebalance_delay.as_millis().to_string(),
        ),
        (
            "group.max.session.timeout.ms",
            Type::Int,
            settings.groups.session_timeout_max.as_millis().to_string(),
        ),
        (
            "group.min.session.timeout.ms",
            Type::Int,
            settings.groups.session_timeout_min.as_millis().to_string(),
        ),
        ("log.dirs", Type::String, options.data_dir.clone()),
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
    let dynamic = describe_defaults(service);
    let defaults = CONFIGS
        .iter()
        .filter(|config| !config.is_removed && dynamic.iter().all(|entry| Some(entry.name) != config.broker))
        .filter_map(|config| Some((config.broker?, config.rule.value_type(), config.default.to_owned())));
    let mut entries: Vec<Entry> = defaults.chain(fixed).map(|row| entry(row, Source::Default)).collect();
    entries.extend(configured.map(|row| entry(row, Source::StaticBroker)));
    entries.extend(dynamic);
    entries.sort_by_key(|entry| entry.name);
    entries
}

/// In Kafka's format, with the names in upper case.
fn advertised_listeners(service: &Service) -> String {
    let routes = service.broker.routes();
    let addresses =
        routes.kafka_addresses.get(&service.broker.node()).into_iter().flat_map(|list| list.split(','));
    let listeners = addresses.map(|entry| {
        let (name, address) = entry.split_once('=').unwrap_or(("default", entry));
        format!("{}://{address}", name.to_uppercase())
    });
    listeners.collect::<Vec<_>>().join(",")
}

/// The cluster-wide defaults that are set.
pub(crate) fn describe_defaults(service: &Service) -> Vec<Entry> {
    let routes = service.broker.routes();
    let set = CONFIGS.iter().filter_map(|config| {
        Some((config.broker?, config.rule.value_type(), routes.topic_defaults.get(&config.label())?.clone()))
    });
    set.map(|row| entry(row, Source::DynamicDefault)).collect()
}

/// Whether clients can change a broker config.
pub(crate) fn is_dynamic(name: &str) -> bool {
    CONFIGS.iter().any(|config| config.broker == Some(name))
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
