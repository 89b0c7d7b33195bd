//! Changes of broker configs. Only the cluster-wide defaults of topic configs can be set.
//!
//! The routing table derives the effects of labels and defaults, so a changed default needs no command per topic.

use super::Alteration;
use super::table::{CONFIGS, Config};
use super::topic::{Change, changed_value};
use crate::admin::{self, Changes};
use crate::call::Call;
use crate::errors::{Code, Error};
use flotilla_types::Permission;
use std::collections::BTreeMap;

pub(super) async fn alter(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    alteration: &Alteration<'_>,
    parsed: &[(&str, Change<'_>)],
) -> Result<(), Error> {
    let broker = &call.service.broker;
    admin::authorize_cluster_change(call, "set_topic_defaults", Permission::AlterConfigs)?;
    let current = &broker.routes().topic_defaults.clone();
    let is_default = alteration.name.is_empty();
    let mut labels = BTreeMap::new();
    if is_default && !alteration.is_incremental {
        labels.extend(current.keys().map(|label| (label.clone(), None)));
    }
    for &(name, change) in parsed {
        match CONFIGS.iter().find(|config| is_default && config.broker == Some(name)) {
            Some(config) => _ = labels.insert(config.label(), value(config, current, change)?),
            // It is not set. The reassignment tool deletes its throttles in any case.
            None if matches!(change, Change::Delete) => {}
            None => return Err(read_only(name, is_default)),
        }
    }
    if !labels.is_empty() {
        let set = broker.set_topic_defaults(changes.start()?, labels, alteration.validate_only).await;
        set.map_err(|error| admin::cluster_error(&error, Code::InvalidConfig))?;
        changes.applied(None);
    }
    Ok(())
}

fn value(
    config: &Config,
    current: &BTreeMap<String, String>,
    change: Change<'_>,
) -> Result<Option<String>, Error> {
    let value = changed_value(config, current.get(&config.label()).map(String::as_str), change);
    match value.map_err(|why| Error::new(Code::InvalidRequest, why))? {
        Some(policy) if config.name == "cleanup.policy" && policy != config.default => Err(Error::new(
            Code::InvalidConfig,
            "compaction cannot be the default, because it would apply to queues too; set cleanup.policy on each topic",
        )),
        value => Ok(value),
    }
}

fn read_only(name: &str, is_default: bool) -> Error {
    let remedy = if name.ends_with(".throttled.rate") {
        "moves are throttled by `flotilla cluster balance`, so omit --throttle"
    } else if is_default {
        "only the defaults of topic configs can be set; change the nodes' configuration files instead"
    } else {
        "set topic defaults for all brokers with --entity-default, or change the node's configuration file"
    };
    Error::new(Code::InvalidRequest, format!("broker config {name:.80?} is read-only; {remedy}"))
}
