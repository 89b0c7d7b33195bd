//! Kafka's topic, broker and group configs, and the resources that the config APIs address.

pub(crate) mod broker;
mod defaults;
mod entry;
pub(crate) mod group;
mod rule;
mod table;
pub(crate) mod topic;

pub(crate) use entry::Entry;

use crate::admin::{self, Changes, Status};
use crate::call::Call;
use crate::errors::{Code, Error};
use flotilla_broker::TopicEdit;
use flotilla_broker::routes::TopicRoute;
use kafka_protocol::protocol::StrBytes;
use std::collections::HashSet;
use topic::Change;

/// Values of the `resource_type` field.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const GROUP: i8 = 32;
/// The `config_operation` that sets a value.
pub(crate) const SET: i8 = 0;

/// One resource of an AlterConfigs or IncrementalAlterConfigs request.
pub(crate) struct Alteration<'a> {
    pub resource_type: i8,
    pub name: &'a StrBytes,
    /// Name, operation and value.
    pub configs: Vec<(&'a str, i8, Option<&'a str>)>,
    /// Whether the Kafka configs that are not listed keep their values.
    pub is_incremental: bool,
    pub validate_only: bool,
}

impl<'a> Alteration<'a> {
    /// Applies all changes of the resource, or none.
    async fn apply(&self, call: &Call<'_>, changes: &mut Changes<'_>) -> Result<(), Error> {
        let parsed = self.parse()?;
        match self.resource_type {
            TOPIC => {}
            BROKER => return defaults::alter(call, changes, self, &parsed).await,
            GROUP => return group::alter(call, self, &parsed).await,
            other => return Err(unsupported_resource(other)),
        }
        let name = admin::topic_name(self.name)?;
        let routes = call.service.broker.routes();
        let edit = |current: &TopicRoute| {
            let edit = topic::edit(&current.config, &current.labels, &parsed, &routes.topic_defaults)?;
            Ok(TopicEdit { replaces_all: !self.is_incremental, ..edit })
        };
        let edited = call.service.broker.edit_topic(changes.start()?, &name, self.validate_only, &edit).await;
        edited.map_err(|error| admin::error(&error, Code::InvalidConfig))?;
        if !self.validate_only {
            changes.applied(None);
        }
        Ok(())
    }

    fn parse(&self) -> Result<Vec<(&'a str, Change<'a>)>, Error> {
        let mut parsed =
            if self.is_incremental || self.resource_type != TOPIC { Vec::new() } else { topic::reset_all() };
        let mut seen = HashSet::new();
        for &(name, operation, value) in &self.configs {
            let invalid =
                |problem: &str| Error::new(Code::InvalidRequest, format!("config {name:?} {problem}"));
            if !seen.insert(name) {
                return Err(invalid("is listed twice"));
            }
            let change = match (operation, value) {
                (1, _) => Change::Delete,
                (_, None) => return Err(invalid("has a null value")),
                (SET, Some(value)) => Change::Set(value),
                (2, Some(value)) => Change::Append(value),
                (3, Some(value)) => Change::Subtract(value),
                _ => return Err(invalid(&format!("has operation {operation}, expected 0 to 3"))),
            };
            parsed.push((name, change));
        }
        Ok(parsed)
    }
}

/// Applies the alterations of a request, and returns the status of each distinct resource.
pub(crate) async fn alter<'a>(
    call: &mut Call<'_>,
    alterations: &'a [Alteration<'a>],
) -> Vec<(&'a Alteration<'a>, Status)> {
    let (mut changes, mut statuses) = (Changes::new(call, 0), Vec::new());
    let distinct = admin::unique(alterations, |resource| (resource.resource_type, resource.name.clone()));
    for (alteration, mut result) in distinct {
        if result.is_ok() {
            result = alteration.apply(call, &mut changes).await;
        }
        statuses.push((alteration, admin::status(call, result)));
    }
    changes.finish().await;
    statuses
}

pub(crate) fn unsupported_resource(resource_type: i8) -> Error {
    let message = format!(
        "resource type {resource_type} is not supported; only topics, brokers and share groups have configs"
    );
    Error::new(Code::InvalidRequest, message)
}
