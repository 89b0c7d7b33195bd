//! Authentication and authorization on a whole node. `guards` has the table of all operations.

mod audit;
mod calls;
mod echo;
mod guards;
mod kafka;
mod passwords;
mod reserved;
mod rest;

use super::*;
use crate::auth;
use crate::config::{AuthMode, Openid};
use crate::testing::{Certificates, Issuer};
use bytes::{Buf, BufMut};
use flotilla_broker::admin::{ListAccess, NewToken, Rule};
use flotilla_broker::testing::{Used, administrator, charge};
use flotilla_tls::Require;
use flotilla_types::{Quota, Token};
use http::uri::PathAndQuery;
use prost::Message;
use serde_json::json;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// Messages as they are on the wire, so that one function can make every call.
#[derive(Clone, Copy, Debug, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = tonic::Status;

    fn encode(&mut self, item: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), tonic::Status> {
        out.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = tonic::Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, tonic::Status> {
        let bytes = input.copy_to_bytes(input.remaining());
        Ok(Some(bytes.to_vec()))
    }
}

/// Makes a call with a token of the cluster or without one.
async fn ask(
    channel: &Channel,
    token: Option<&Token>,
    call: &str,
    request: &[u8],
) -> Result<Vec<u8>, tonic::Status> {
    ask_with(channel, token.map(Token::reveal), call, request).await
}

/// The same with any token. Answers the first message, which is empty where there is none.
async fn ask_with(
    channel: &Channel,
    token: Option<&str>,
    call: &str,
    request: &[u8],
) -> Result<Vec<u8>, tonic::Status> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    // A call with one answer is a stream of one message, on the wire.
    let mut request = tonic::Request::new(tokio_stream::once(request.to_vec()));
    if let Some(token) = token {
        let credentials = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", credentials);
    }
    let path: PathAndQuery = format!("/flotilla.v1.{call}").parse().unwrap();
    let mut answers = grpc.streaming(request, path, Raw).await?.into_inner();
    if call == "Cluster/WatchEvents" {
        return Ok(Vec::new()); // nothing may happen for long
    }
    Ok(answers.message().await?.unwrap_or_default())
}

/// The code of a call's answer; of a batch, which is answered within the stream, the code that its reason stands for.
async fn code(channel: &Channel, token: Option<&Token>, call: &str, request: &[u8]) -> Code {
    match ask(channel, token, call, request).await {
        Err(status) => status.code(),
        Ok(answer) if call == "Log/Produce" => {
            match v1::ProduceResponse::decode(&answer[..]).unwrap().error.map(|error| error.reason()) {
                None => Code::Ok,
                Some(v1::ErrorReason::PermissionDenied) => Code::PermissionDenied,
                Some(_) => Code::Unknown,
            }
        }
        Ok(_) => Code::Ok,
    }
}

pub(super) async fn token(broker: &Broker, principal: &str, lifetime: Option<Duration>) -> Token {
    let token = Token::random();
    let new = NewToken { id: token.id(), hash: auth::hash(&token), lifetime };
    broker.create_token(&administrator(), principal.to_owned(), new).await.unwrap();
    token
}

pub(super) fn rule(principal: &str, (operations, resource): (&str, &str)) -> Rule {
    Rule {
        principal: principal.to_owned(),
        resource: resource.parse().unwrap(),
        operations: operations.parse().unwrap(),
    }
}

pub(super) async fn topic(broker: &Broker, name: &str) {
    broker.create_topic(&administrator(), flotilla_broker::testing::create(name)).await.unwrap();
}

/// Has a node that has just started ask the controller what it knows: before that nobody is refused for good.
async fn caught_up(broker: &Broker) {
    broker.list_rules(&administrator(), ListAccess::default()).await.unwrap();
}

/// Exhausts a principal's request quota, waits until `request` is throttled, and then removes the quota.
pub(super) async fn throttled<T>(broker: &Broker, principal: &str, request: impl Future<Output = T>) -> T {
    let set_quota = async |requests| {
        let quota = Quota { requests, ..Quota::default() };
        broker.set_quota(&administrator(), principal.to_owned(), quota).await.unwrap();
    };
    set_quota(1).await;
    charge(broker, principal, Used::Requests, 10_000);
    let label = flotilla_broker::telemetry::metrics::BoundLabel { bound: "requests" };
    let waits = broker.metrics().quota_waits.get_or_create(&label).clone();
    let before = waits.get();
    tokio::pin!(request);
    tokio::select! {
        biased;
        _ = &mut request => panic!("the request was not throttled"),
        () = flotilla_testkit::until("throttling", async || waits.get() > before) => {}
    }
    set_quota(0).await;
    request.await
}

/// A node that asks its callers for tokens, and knows the one in its own file.
pub(super) async fn strict(mode: AuthMode) -> (Dev, Token) {
    let (file, token) = (tempfile::NamedTempFile::new().unwrap(), Token::random());
    std::fs::write(file.path(), token.reveal()).unwrap();
    let dev = dev_with(|config| {
        config.auth.mode = mode;
        config.auth.admin_token_file = file.path().to_owned();
    });
    let dev = dev.await;
    caught_up(&dev.node.broker).await;
    (dev, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_caller_may_not_see_is_not_there() {
    let (dev, from_file) = strict(AuthMode::Required).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    topic(broker, "orders").await;
    topic(broker, "salaries").await;
    broker.grant(&administrator(), rule("shop", ("read", "topic:o*"))).await.unwrap();
    let shop = token(broker, "shop", None).await;

    let listed = ask(channel, Some(&shop), "Admin/ListTopics", &[]).await.unwrap();
    let listed = v1::ListTopicsResponse::decode(&listed[..]).unwrap().topics;
    assert_eq!(listed.into_iter().map(|topic| topic.topic).collect::<Vec<_>>(), ["orders"]);
    let refused = async |topic: &str| {
        let get = v1::GetTopicRequest { topic: topic.to_owned() }.encode_to_vec();
        let status = ask(channel, Some(&shop), "Admin/GetTopic", &get).await.unwrap_err();
        (status.code(), status.message().replace(topic, "it"))
    };
    assert_eq!(refused("salaries").await, refused("secrets").await, "one of them exists");

    let queue = v1::Group {
        group_id: "billing".to_owned(),
        topics: vec!["orders".to_owned()],
        queue_policy: Some(v1::QueuePolicy::default()),
        ..Default::default()
    };
    let update = v1::UpdateGroupRequest { group: Some(queue), update_mask: calls::mask("queue_policy") };
    ask(channel, Some(&from_file), "Groups/UpdateGroup", &update.encode_to_vec()).await.unwrap();
    let list = v1::ListGroupsRequest { group_types: vec![v1::GroupType::Queue.into()], ..Default::default() };
    let listed = async |token: &Token| {
        let listed = ask(channel, Some(token), "Groups/ListGroups", &list.encode_to_vec()).await.unwrap();
        v1::ListGroupsResponse::decode(&listed[..]).unwrap().groups.len()
    };
    assert_eq!((listed(&from_file).await, listed(&shop).await), (1, 0));

    // A stream that was permitted ends with its token.
    let mut watcher = ClusterClient::new(channel.clone());
    let watch = authorized(&shop, v1::GetMetadataRequest::default());
    let mut routes = watcher.watch_metadata(watch).await.unwrap().into_inner();
    let seen = routes.message().await.unwrap().unwrap().topics;
    assert_eq!(seen.into_iter().map(|topic| topic.topic).collect::<Vec<_>>(), ["orders"]);
    broker.revoke_token(&administrator(), shop.id()).await.unwrap();
    let ended = async { while let Ok(Some(_)) = routes.message().await {} };
    tokio::time::timeout(Duration::from_secs(20), ended).await.expect("the stream ends");
    dev.node.stop().await;
}

/// A request with a token.
fn authorized<T>(token: &Token, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let credentials = format!("Bearer {}", token.reveal()).parse().unwrap();
    request.metadata_mut().insert("authorization", credentials);
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_never_rests_stops_when_its_token_ends() {
    let (dev, _) = strict(AuthMode::Required).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    topic(broker, "orders").await;
    broker.grant(&administrator(), rule("shop", ("write", "topic:orders"))).await.unwrap();
    let shop = token(broker, "shop", None).await;
    let batches = futures::stream::repeat_with(|| request(1, "orders", 0, &["a"]));
    let answers = LogClient::new(channel.clone()).produce(authorized(&shop, batches)).await;
    let mut answers = answers.unwrap().into_inner();
    let first = answers.message().await.unwrap().expect("an answer");
    assert_eq!(first.error, None);
    broker.revoke_token(&administrator(), shop.id()).await.unwrap();
    let rest = async { while let Ok(Some(_)) = answers.message().await {} };
    tokio::time::timeout(Duration::from_secs(20), rest).await.expect("the stream ends");
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_waits_for_its_quota_is_refused_when_its_token_ends() {
    let (dev, _) = strict(AuthMode::Required).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    let shop = token(broker, "shop", None).await;
    let limit = async |requests: u64| {
        let quota = Quota { requests, ..Quota::default() };
        broker.set_quota(&administrator(), "shop".to_owned(), quota).await.unwrap();
    };
    limit(1).await;
    charge(broker, "shop", Used::Requests, 10_000);
    let waiting = ask(channel, Some(&shop), "Admin/ListTopics", &[]);
    let meanwhile = async {
        // A call that is later than this is refused at once.
        tokio::time::sleep(Duration::from_millis(200)).await;
        broker.revoke_token(&administrator(), shop.id()).await.unwrap();
        limit(0).await;
    };
    let (answer, ()) = tokio::join!(waiting, meanwhile);
    assert_eq!(answer.unwrap_err().code(), Code::Unauthenticated);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_far_ahead_of_its_quota_is_told_how_long_to_wait() {
    let (dev, _) = strict(AuthMode::Required).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    topic(broker, "orders").await;
    broker.grant(&administrator(), rule("shop", ("read", "topic:orders"))).await.unwrap();
    let shop = token(broker, "shop", None).await;
    let quota = Quota { fetch_bytes: 1, ..Quota::default() };
    broker.set_quota(&administrator(), "shop".to_owned(), quota).await.unwrap();
    charge(broker, "shop", Used::Fetched, 10_000);
    let partition = v1::FetchPartition { topic: "orders".to_owned(), ..Default::default() };
    let request = v1::FetchRequest { partitions: vec![partition], ..Default::default() };
    let answer = LogClient::new(channel.clone()).fetch(authorized(&shop, request)).await.unwrap();
    let answer = answer.into_inner();
    assert!((9_000_000..10_000_000).contains(&answer.throttle_time_ms), "{answer:?}");
    assert_eq!((answer.partitions.len(), &answer.partitions[0].error), (1, &None));
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_told_for_as_long_as_their_listener_may_see_them() {
    let (dev, _) = strict(AuthMode::Required).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    let see = || rule("shop", ("describe", "cluster"));
    broker.grant(&administrator(), see()).await.unwrap();
    broker.grant(&administrator(), rule("shop", ("describe", "topic:*"))).await.unwrap();
    let shop = token(broker, "shop", None).await;
    let watch = authorized(&shop, v1::WatchEventsRequest::default());
    let mut events = ClusterClient::new(channel.clone()).watch_events(watch).await.unwrap().into_inner();
    topic(broker, "seen").await;
    while !events.message().await.unwrap().expect("the stream stands").message.contains("seen") {}
    broker.revoke(&administrator(), see()).await.unwrap();
    topic(broker, "hidden").await;
    let rest = async {
        while let Some(event) = events.message().await.unwrap() {
            assert!(!event.message.contains("hidden"), "{event:?}");
        }
    };
    tokio::time::timeout(Duration::from_secs(20), rest).await.expect("the stream ends");
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_clients_change_over_those_without_a_token_are_served() {
    let (dev, from_file) = strict(AuthMode::Optional).await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    topic(broker, "t").await;
    let caller = token(broker, "caller", None).await;
    let get = v1::GetTopicRequest { topic: "t".to_owned() }.encode_to_vec();
    for (token, expected) in [
        (None, Code::Ok),
        (Some(&from_file), Code::Ok),
        (Some(&caller), Code::PermissionDenied),
        (Some(&Token::random()), Code::Unauthenticated),
    ] {
        assert_eq!(code(channel, token, "Admin/GetTopic", &get).await, expected, "{token:?}");
    }
    // Else whoever made a token now could use it later.
    let create = v1::CreateTokenRequest { principal: "me".to_owned(), lifetime: None }.encode_to_vec();
    assert_eq!(code(channel, None, "Admin/CreateToken", &create).await, Code::PermissionDenied);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_says_who_calls_unless_a_token_does() {
    let certificates = Certificates::new();
    let dev = dev_with(|config| {
        config.auth.mode = AuthMode::Required;
        config.tls = certificates.node("127.0.0.1", Require::None);
    });
    let dev = dev.await;
    let broker = &dev.node.broker;
    caught_up(broker).await;
    topic(broker, "t").await;
    let shop = token(broker, "shop", None).await;
    let get = v1::GetTopicRequest { topic: "t".to_owned() }.encode_to_vec();
    let billing = tls::secure_channel(&certificates.client_named("billing"), &dev.node).await;
    let refused = ask(&billing, None, "Admin/GetTopic", &get).await.unwrap_err();
    assert_eq!(refused.message(), "CN=billing may not describe topic:t");
    broker.grant(&administrator(), rule("CN=billing", ("read", "topic:t"))).await.unwrap();
    assert_eq!(code(&billing, None, "Admin/GetTopic", &get).await, Code::Ok);
    let refused = ask(&billing, Some(&shop), "Admin/GetTopic", &get).await.unwrap_err();
    assert_eq!(refused.message(), "shop may not describe topic:t");
    let nobody = tls::secure_channel(&certificates.client(), &dev.node).await;
    assert_eq!(code(&nobody, None, "Admin/GetTopic", &get).await, Code::Unauthenticated);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_of_an_openid_provider_says_who_calls() {
    let (issuer, keys) = (Issuer::new("first"), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(keys.path(), json!({ "keys": [issuer.key()] }).to_string()).unwrap();
    let dev = dev_with(|config| {
        config.auth.mode = AuthMode::Required;
        config.auth.openid = Openid {
            issuer: "https://login.example".to_owned(),
            audience: "flotilla".to_owned(),
            keys: keys.path().display().to_string(),
            principal_claim: "client_id".to_owned(),
            ..Openid::default()
        };
    });
    let dev = dev.await;
    let (channel, broker) = (&dev.channel, &dev.node.broker);
    caught_up(broker).await;
    topic(broker, "t").await;
    let get = v1::GetTopicRequest { topic: "t".to_owned() }.encode_to_vec();
    let ask_as_billing = async |audience: &str| {
        let claims = json!({
            "iss": "https://login.example", "aud": audience, "client_id": "billing", "exp": 4_000_000_000_u64,
        });
        ask_with(channel, Some(&issuer.token(&claims)), "Admin/GetTopic", &get).await
    };
    let refused = ask_as_billing("flotilla").await.unwrap_err();
    assert_eq!(refused.message(), "billing may not describe topic:t");
    broker.grant(&administrator(), rule("billing", ("read", "topic:t"))).await.unwrap();
    ask_as_billing("flotilla").await.unwrap();
    let refused = ask_as_billing("reports").await.unwrap_err();
    let told = (refused.code(), refused.message());
    assert_eq!(told, (Code::Unauthenticated, "OpenID token has the wrong audience"));
    dev.node.stop().await;
}
