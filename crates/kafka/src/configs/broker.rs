//! The broker configs: the defaults of the topic configs, and the node settings that Kafka also has.

use super::entry::{Entry, Source};
use super::rule::Type;
use super::table::CONFIGS;
use crate::api::KAFKA_VERSION;
use crate::frame::FRAME_MAX_BYTES;
use crate::service::Service;
use flotilla_types::topic::DEFAULT_RETENTION;
use std::time::Duration;

pub(crate) fn describe(service: &Service) -> Vec<Entry> {
    let Service { broker, options, .. } = service;
    let settings = broker.settings();
    let replication = settings.default_replication.min(broker.members().len() as u32);
    let (groups, millis) = (&settings.groups, |time: Duration| time.as_millis().to_string());
    let rack = broker.routes().nodes.get(&broker.node()).map(|node| node.rack.clone()).unwrap_or_default();
    let configured = [
        ("advertised.listeners", Type::List, advertised_listeners(service), "The setting kafka.advertise"),
        (
            "auto.create.topics.enable",
            Type::Boolean,
            options.auto_create_topics.to_string(),
            "The setting kafka.auto_create_topics",
        ),
        ("broker.id", Type::Int, broker.node().to_string(), "The setting node_id"),
        ("broker.rack", Type::String, rack, "The setting rack"),
        (
            "connections.max.idle.ms",
            Type::Long,
            millis(options.idle_timeout),
            "The setting limits.idle_timeout",
        ),
        (
            "default.replication.factor",
            Type::Int,
            replication.to_string(),
            "The setting broker.default_replication, up to the number of nodes",
        ),
        (
            "group.initial.rebalance.delay.ms",
            Type::Int,
            millis(groups.initial_rebalance_delay),
            "The setting broker.groups.initial_rebalance_delay",
        ),
        (
            "group.max.session.timeout.ms",
            Type::Int,
            millis(groups.session_timeout_max),
            "The setting broker.groups.session_timeout_max",
        ),
        (
            "group.min.session.timeout.ms",
            Type::Int,
            millis(groups.session_timeout_min),
            "The setting broker.groups.session_timeout_min",
        ),
        ("log.dirs", Type::String, options.data_dir.clone(), "The setting data_dir"),
        ("node.id", Type::Int, broker.node().to_string(), "The setting node_id"),
        (
            "num.partitions",
            Type::Int,
            settings.default_partitions.to_string(),
            "The setting broker.default_partitions",
        ),
        (
            "offsets.retention.minutes",
            Type::Int,
            if groups.offsets_expiry.is_zero() {
                i32::MAX as u64
            } else {
                groups.offsets_expiry.as_secs() / 60
            }
            .to_string(),
            "The setting broker.groups.offsets_expiry",
        ),
        (
            "transaction.max.timeout.ms",
            Type::Int,
            millis(settings.transactions.timeout_max),
            "The setting broker.transactions.timeout_max",
        ),
    ];
    let fixed = [
        ("delete.topic.enable", Type::Boolean, true.to_string(), "Topics can be deleted, subject to ACLs"),
        (
            "inter.broker.protocol.version",
            Type::String,
            KAFKA_VERSION.to_owned(),
            "The Kafka release that the listener follows",
        ),
        (
            "log.retention.hours",
            Type::Int,
            (DEFAULT_RETENTION.as_secs() / 3600).to_string(),
            "The retention of a topic without log.retention.ms",
        ),
        (
            "socket.request.max.bytes",
            Type::Int,
            FRAME_MAX_BYTES.to_string(),
            "The size of the largest request",
        ),
    ];
    let dynamic = describe_defaults(service);
    let defaults = CONFIGS
        .iter()
        .filter(|config| !config.is_removed && dynamic.iter().all(|entry| Some(entry.name) != config.broker))
        .filter_map(|config| {
            Some((
                config.broker?,
                config.rule.value_type(),
                config.default.to_owned(),
                config.documentation(),
            ))
        });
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
        let value = routes.topic_defaults.get(&config.label())?.clone();
        Some((config.broker?, config.rule.value_type(), value, config.documentation()))
    });
    set.map(|row| entry(row, Source::DynamicDefault)).collect()
}

/// Whether clients can change a broker config.
pub(crate) fn is_dynamic(name: &str) -> bool {
    CONFIGS.iter().any(|config| config.broker == Some(name))
}

fn entry(
    (name, value_type, value, documentation): (&'static str, Type, String, &'static str),
    source: Source,
) -> Entry {
    Entry { name, synonyms: vec![(name, value.clone(), source)], value, source, value_type, documentation }
}
