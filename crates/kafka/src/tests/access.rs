//! Authentication, authorization and throttling of every API in [`rows()`].

mod kafka_operations;
mod rows;

use super::sasl::{self, Tokens};
use super::{Client, encode_request};
use crate::api::APIS;
use bytes::Bytes;
use flotilla_broker::admin::Rule;
use flotilla_broker::testing::{self, Used, administrator};
use flotilla_broker::{Broker, Context};
use flotilla_types::{Principal, Quota};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use rows::{populate, rows};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

/// Of topics, groups, the cluster and transactional ids.
const AUTHORIZATION_CODES: [i32; 4] = [29, 30, 31, 53];

/// An operation, a resource, and the error code without that ACL.
type Need = (&'static str, &'static str, i32);

/// A request and the ACLs that it requires.
pub(super) struct Row {
    key: i16,
    version: i16,
    frame: Vec<u8>,
    format: fn(Bytes, i16) -> String,
    needs: Vec<Need>,
    /// The same with Kafka's operations, without their prefix.
    kafka_needs: Vec<Need>,
    /// The name under which the audit log has the request, if it is a change.
    audit_name: Option<&'static str>,
    is_listing: bool,
}

impl Row {
    pub fn new<R: Request<Response: Debug>>(version: i16, request: &R, needs: &[Need]) -> Self {
        let frame = encode_request(version, 1, request);
        Self {
            key: R::KEY,
            version,
            frame,
            format: format_response::<R::Response>,
            needs: needs.to_vec(),
            kafka_needs: needs.to_vec(),
            audit_name: None,
            is_listing: false,
        }
    }

    /// Replaces the operation of one need, where Kafka's has another name.
    pub fn in_kafka(mut self, index: usize, operation: &'static str) -> Self {
        self.kafka_needs[index].0 = operation;
        self
    }

    /// Adds a need that native ACLs do not have.
    fn only_in_kafka(mut self, need: Need) -> Self {
        self.kafka_needs.push(need);
        self
    }

    pub fn audited(self, name: &'static str) -> Self {
        Self { audit_name: Some(name), ..self }
    }

    /// Marks a request whose response has the name `secret` if the caller may describe that resource.
    pub fn listing(self) -> Self {
        Self { is_listing: true, ..self }
    }

    /// Returns the response as text, so that one check covers the fields of all APIs at any depth.
    async fn call(&self, client: &mut Client) -> String {
        client.write_frame(&self.frame).await;
        (self.format)(client.read_frame().await, self.version)
    }
}

fn format_response<R: Decodable + HeaderVersion + Debug>(mut frame: Bytes, version: i16) -> String {
    ResponseHeader::decode(&mut frame, R::header_version(version)).unwrap();
    format!("{:?}", R::decode(&mut frame, version).unwrap())
}

/// All values of a field in a formatted response.
fn numbers(response: &str, field: &str) -> BTreeSet<i32> {
    let label = format!("{field}: ");
    response
        .split(&label)
        .skip(1)
        .map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap())
        .collect()
}

fn denials(response: &str) -> Vec<i32> {
    numbers(response, "error_code").into_iter().filter(|code| AUTHORIZATION_CODES.contains(code)).collect()
}

pub(super) async fn grant(broker: &Broker, principal: &str, operations: &str, resource: &str) {
    let (operations, resource) = (operations.parse().unwrap(), resource.parse().unwrap());
    broker
        .grant(&administrator(), Rule { principal: principal.to_owned(), resource, operations })
        .await
        .unwrap();
}

pub(super) async fn connect_as(other: &Client, principal: &str, acls: &[Need]) -> Client {
    for (operation, resource, _) in acls {
        grant(&other.service.broker, principal, operation, resource).await;
    }
    let context = Context { principal: Principal::Named(principal.into()), ..testing::context() };
    Client::connect(Arc::clone(&other.service), context)
}

#[test]
fn every_api_has_a_row() {
    let keys: BTreeSet<i16> = rows().iter().map(|row| row.key).collect();
    for api in APIS {
        assert!(api.is_sasl() || keys.contains(&(api.key as i16)), "{}", api.name);
    }
}

#[tokio::test(start_paused = true)]
async fn only_api_versions_is_served_until_an_exchange_succeeds() {
    let (_node, first) = super::start().await;
    for row in rows() {
        // Before the handshake, after it, and after a rejected token.
        for steps in 0..3 {
            let mut client = Tokens::connect(&first);
            if steps > 0 {
                assert_eq!(sasl::handshake(&mut client, 1, "OAUTHBEARER").await, 0);
            }
            if steps > 1 {
                sasl::exchange(&mut client, &sasl::message("OAUTHBEARER", "9")).await;
            }
            if row.key == ApiKey::ApiVersions as i16 {
                assert_eq!(numbers(&row.call(&mut client).await, "error_code"), BTreeSet::from([0]));
            } else {
                client.write_frame(&row.frame).await;
                assert_eq!(client.closed().await.unwrap_err().reason(), "unauthenticated", "{}", row.key);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_acl_is_necessary_and_together_they_suffice() {
    let (_node, first) = populate().await;
    for (index, row) in rows().iter().enumerate() {
        for (missing, &(operation, resource, code)) in row.needs.iter().enumerate() {
            let mut acls = row.needs.clone();
            acls.remove(missing);
            // No other operation substitutes for the missing one, except that all imply `describe`.
            for other in ["read", "write", "create", "delete", "alter"] {
                if operation != "describe" && other != operation {
                    acls.push((other, resource, code));
                }
            }
            let mut client = connect_as(&first, &format!("denied-{index}-{missing}"), &acls).await;
            let response = row.call(&mut client).await;
            assert_eq!(denials(&response), [code], "without {operation} on {resource}: {response}");
        }
        // A principal without any ACL is subject to Kafka's rules.
        let acls = [row.needs.as_slice(), &[("describe", "subject:other", 0)]].concat();
        let mut client = connect_as(&first, &format!("allowed-{index}"), &acls).await;
        let response = row.call(&mut client).await;
        assert_eq!(denials(&response).len(), 0, "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_response_names_a_resource_that_the_caller_may_not_describe() {
    let (_node, mut unrestricted) = populate().await;
    let acls = [
        ("admin", "topic:orders", 29),
        ("admin", "group:billing", 30),
        ("describe", "cluster", 31),
        ("admin", "transactional_id:billing", 53),
    ];
    let mut client = connect_as(&unrestricted, "billing", &acls).await;
    for row in rows() {
        let response = row.call(&mut client).await;
        assert!(!response.contains("secret"), "{response}");
        if row.is_listing {
            assert_eq!(numbers(&response, "error_code"), BTreeSet::from([0]), "{response}");
            let response = row.call(&mut unrestricted).await;
            assert!(response.contains("secret"), "{response}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_response_reports_its_throttle_time_and_then_the_connection_is_muted() {
    let (node, first) = populate().await;
    let (broker, clock) = (&node.broker, &first.service.clock);
    // DescribeQuorum has no field for it.
    for (index, row) in rows().iter().enumerate().filter(|(_, row)| row.key != ApiKey::DescribeQuorum as i16)
    {
        let principal = format!("throttled-{index}");
        let mut client = connect_as(&first, &principal, &row.needs).await;
        let quota = Quota { requests: 1, ..Quota::default() };
        broker.set_quota(&administrator(), principal.clone(), quota).await.unwrap();
        testing::charge(broker, &principal, Used::Requests, 1);
        let started = clock.monotonic();
        let response = row.call(&mut client).await;
        let throttle_ms = numbers(&response, "throttle_time_ms").pop_first().unwrap();
        assert!((1..=1000).contains(&throttle_ms), "{response}");
        // Without the quota, only the muted connection delays the next request.
        broker.set_quota(&administrator(), principal, Quota::default()).await.unwrap();
        assert_eq!(client.call(4, &ApiVersionsRequest::default()).await.throttle_time_ms, 0);
        assert!(clock.monotonic().since(started) >= crate::ids::millis(throttle_ms), "{response}");
    }
}
