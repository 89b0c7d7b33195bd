//! DescribeConfigs: lists the configs of topics, of share groups and of this node.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::configs::{self, Entry};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_broker::routes::RouteError;
use flotilla_types::{Permission, Resource};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[
    field("resources", Structs(RESOURCE)),
    field("include_synonyms", Fixed(1)),
    field("include_documentation", Fixed(1)).since(3),
];
const RESOURCE: &[Field] = &[
    field("resource_type", Fixed(1)),
    field("resource_name", Text),
    field("configuration_keys", Array(&Text)),
];

/// Limits repeated resources, so that the number of topics bounds the size of a response.
const REPEATS_MAX: usize = 100;

impl Handler for DescribeConfigsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let broker = &call.service.broker;
        let has_topics = self.resources.iter().any(|resource| resource.resource_type == configs::TOPIC);
        let stale = if has_topics { broker.current_routes().await.err() } else { None };
        let stale = stale.map(|error| admin::error(&error, Code::InvalidRequest));
        let mut response = DescribeConfigsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut seen = HashSet::new();
        for (index, resource) in self.resources.iter().enumerate() {
            let name = resource.resource_name.as_str();
            let is_repeat = !seen.insert((resource.resource_type, name));
            let entries = match resource.resource_type {
                _ if is_repeat && index - seen.len() >= REPEATS_MAX => Err(Error::new(
                    Code::InvalidRequest,
                    format!("more than {REPEATS_MAX} duplicate resources"),
                )),
                configs::TOPIC => describe_topic(&call, stale.as_ref(), name),
                configs::BROKER => describe_broker(&call, name),
                configs::GROUP => configs::group::describe(&call, name).await,
                other => Err(configs::unsupported_resource(other)),
            };
            let mut described = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            let result = entries.map(|entries| described.configs = select(&self, resource, entries));
            (described.error_code, described.error_message) = admin::status(&mut call, result);
            response.results.push(described);
        }
        call.respond(&response)
    }
}

/// `stale` is the error of catching up with the controller. It fails only the topics that this node does not know.
fn describe_topic(call: &Call<'_>, stale: Option<&Error>, name: &str) -> Result<Vec<Entry>, Error> {
    let name = admin::topic_name(name)?;
    let permitted = call.service.broker.authorize(
        &call.context,
        Permission::DescribeConfigs,
        Resource::topic(name.as_str()),
    );
    permitted.map_err(|denied| admin::error(&denied, Code::InvalidRequest))?;
    let routes = call.service.broker.routes();
    match routes.topics.get(&name) {
        Some(topic) => Ok(configs::topic::describe(&topic.config, &topic.labels, &routes.topic_defaults)),
        None => Err(stale
            .cloned()
            .unwrap_or_else(|| admin::error(&RouteError::UnknownTopic(name), Code::InvalidRequest))),
    }
}

fn describe_broker(call: &Call<'_>, name: &str) -> Result<Vec<Entry>, Error> {
    admin::authorize_cluster(call, Permission::DescribeConfigs)?;
    let own = call.service.broker.node().to_string();
    match name {
        // The empty name selects the dynamic defaults of all brokers.
        "" => Ok(configs::broker::describe_defaults(call.service)),
        _ if name == own => Ok(configs::broker::describe(call.service)),
        _ => Err(Error::new(
            Code::InvalidRequest,
            format!("broker id is {name:?}, expected {own} or an empty string"),
        )),
    }
}

fn select(
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
    mut entries: Vec<Entry>,
) -> Vec<DescribeConfigsResourceResult> {
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    entries.retain(|entry| keys.is_empty() || keys.iter().any(|key| key.as_str() == entry.name));
    let configs = entries.into_iter().map(|entry| {
        let synonyms = entry.synonyms.into_iter().map(|(name, value, source)| {
            DescribeConfigsSynonym::default()
                .with_name(name.into())
                .with_value(Some(StrBytes::from_string(value)))
                .with_source(source as i8)
        });
        DescribeConfigsResourceResult::default()
            .with_name(entry.name.into())
            .with_value(Some(StrBytes::from_string(entry.value)))
            .with_read_only(
                resource.resource_type == configs::BROKER && !configs::broker::is_dynamic(entry.name),
            )
            .with_config_source(entry.source as i8)
            .with_config_type(entry.value_type as i8)
            .with_synonyms(if request.include_synonyms { synonyms.collect() } else { Vec::new() })
            .with_documentation(
                request.include_documentation.then(|| StrBytes::from_static_str(entry.documentation)),
            )
    });
    configs.collect()
}
