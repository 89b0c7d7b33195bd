//! Keeps the routes: follows one node's `WatchMetadata`, goes to another node when that ends, asks once by
//! `GetMetadata` when a producer or consumer lacks a route, and takes leader hints out of errors.
//!
//! A node that hangs neither ends its watch nor answers. So the watch ends when pings are not answered, a
//! request goes to the next node when one is slow, and producers that wait long for a leader ask whether it
//! still leads. A node that names no controller may be cut off from the cluster, so other nodes are tried too.
//!
//! Only the topics that the client has used are requested. A new one restarts the watch on the same connection.
//!
//! The node list follows the newest metadata. The seeds are kept, in case all known nodes are replaced.

mod pacing;

pub(crate) use pacing::leader_check_delay;

use crate::addresses::ADDRESS_WARNINGS;
use crate::config::Options;
use crate::connection::{Lane, Pool};
use crate::error::{Error, Result};
use crate::retry::Backoff;
use crate::routes::{Routes, Selection, TopicRoute};
use crate::token::AuthorizedChannel;
use flotilla_proto::v1;
use flotilla_proto::v1::cluster_client::ClusterClient;
use flotilla_types::{LeaderHint, PartitionId, Reason, TopicName};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pacing::Pacing;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Metadata is refreshed on request at most this often.
const REFRESH_EVERY: Duration = Duration::from_millis(50);
/// Longest time of a metadata request.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the cluster is asked whether a leader that does not answer still leads.
pub(crate) const LEADER_CHECK_EVERY: Duration = Duration::from_secs(1);
/// A topic that no node knows may have been made a moment ago.
const TOPIC_WAIT: Duration = Duration::from_secs(2);
/// The watch leaves a node that names no controller after this time without an update.
const CUT_OFF_WAIT: Duration = Duration::from_secs(2);

/// How long a new client waits for the cluster ids of all nodes. A slower node is checked before its first call.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// How a watch ended after its first message.
enum WatchEnd {
    Closed,
    Broken,
    /// The client uses a further topic.
    Outdated,
}

/// The client's view of the cluster.
#[derive(Debug)]
pub(crate) struct Metadata {
    seeds: Vec<String>,
    /// The seeds that have left the node list at some time.
    removed_seeds: Mutex<HashSet<String>>,
    pool: Arc<Pool>,
    options: Options,
    routes: watch::Sender<Arc<Routes>>,
    selection: watch::Sender<Selection>,
    wanted: Notify,
    pacing: Mutex<Pacing>,
}

impl Metadata {
    pub(crate) fn new(seeds: Vec<String>, pool: Arc<Pool>, options: Options) -> Self {
        let routes = watch::Sender::new(Arc::new(Routes::default()));
        let pacing = Mutex::new(Pacing::new(options.clock.monotonic()));
        let (selection, wanted) = (watch::Sender::default(), Notify::new());
        Self { seeds, removed_seeds: Mutex::default(), pool, options, routes, selection, wanted, pacing }
    }

    /// Includes a topic in the routes from now on.
    pub(crate) fn track(&self, topic: &str) {
        let is_new = !self.selection.borrow().contains(topic);
        if is_new
            && let Ok(name) = TopicName::new(topic)
            && self.selection.send_if_modified(|all| all.insert(name))
        {
            // The watch may be waiting for a node that hangs.
            self.refresh();
        }
    }

    /// Like [`Self::track`], and waits a moment until the topic has been looked up.
    pub(crate) async fn load(&self, topic: &str) {
        self.track(topic);
        let (size, mut routes) = (self.selection.borrow().size(), self.watch());
        let loaded = routes.wait_for(|routes| routes.loaded >= size || routes.topic(topic).is_some());
        let _ = tokio::time::timeout(TOPIC_WAIT, loaded).await;
    }

    /// The routes now.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.borrow())
    }

    /// The routes and their changes.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Routes>> {
        self.routes.subscribe()
    }

    /// Requests a refresh. Requests that come together cause one.
    pub(crate) fn refresh(&self) {
        self.wanted.notify_one();
    }

    /// Requests a refresh after a request to a leader has failed. An overloaded node is probably still the leader.
    pub(crate) fn refresh_after(&self, error: &Error) {
        if error.reason() == Some(Reason::Overloaded) {
            self.check_leader();
        } else {
            self.refresh();
        }
    }

    /// Requests a refresh because a leader is slow, at most twice in [`LEADER_CHECK_EVERY`] for all callers, and less
    /// often while the cluster is slow.
    pub(crate) fn check_leader(&self) {
        if self.pacing.lock().start_leader_check(self.options.clock.monotonic()) {
            self.refresh();
        }
    }

    /// Takes a leader hint out of an error; true if it changed a route.
    pub(crate) fn hint(&self, topic: &str, partition: PartitionId, hint: Option<&LeaderHint>) -> bool {
        hint.is_some_and(|hint| {
            self.routes.send_if_modified(|routes| Arc::make_mut(routes).hint(topic, partition, hint))
        })
    }

    /// Merges a response, and drops the connections to endpoints that leave the node list.
    fn merge(&self, news: v1::Metadata, selection: &Selection, whole: bool) {
        let mut removed = Vec::new();
        self.routes.send_if_modified(|routes| {
            removed.extend(routes.nodes.values().cloned());
            let has_changed = Arc::make_mut(routes).merge(news, selection, whole);
            if !self.pool.is_forwarding() {
                self.pool.addresses.set_advertised(&routes.nodes);
            }
            removed.retain(|endpoint: &String| !routes.has_endpoint(endpoint));
            has_changed
        });
        for endpoint in removed {
            self.pool.remove(&endpoint);
            if self.is_seed(&endpoint) {
                self.removed_seeds.lock().insert(endpoint);
            }
        }
    }

    fn is_seed(&self, endpoint: &str) -> bool {
        self.seeds.iter().any(|seed| seed == endpoint)
    }

    /// The known nodes and the seeds, starting at a random one. Seeds that are not in the node list come last if their
    /// node was removed or is unreachable.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        let routes = self.routes();
        let mut endpoints: Vec<String> = routes.nodes.values().filter(|e| !e.is_empty()).cloned().collect();
        let mut last = Vec::new();
        for seed in &self.seeds {
            if endpoints.contains(seed) || last.contains(seed) {
                continue;
            }
            let is_removed = self.removed_seeds.lock().contains(seed);
            if is_removed || self.pool.has_failed(seed) {
                last.push(seed.clone());
            } else {
                endpoints.push(seed.clone());
            }
        }
        if !endpoints.is_empty() {
            let start = self.options.random.below(endpoints.len() as u64) as usize;
            endpoints.rotate_left(start);
        }
        endpoints.append(&mut last);
        endpoints
    }

    /// Whether a response comes from a node that is connected to the controller and does not lag behind this client.
    fn is_up_to_date(&self, metadata: &v1::Metadata) -> bool {
        names_controller(metadata) && self.routes().is_current(metadata)
    }

    /// A seed's host name may resolve to many nodes. If this one is cut off or removed, the next connection tries another.
    fn leave_if_cut_off(&self, endpoint: &str, metadata: &v1::Metadata) {
        let is_name = || endpoint.parse::<SocketAddr>().is_err();
        if !names_controller(metadata) && is_name() && !self.routes().has_endpoint(endpoint) {
            self.pool.switch_address(endpoint);
        }
    }

    /// Fails if a seed or an advertised address leads to another cluster, whichever node later calls would use.
    /// Warns of the first advertised address that does not lead to its node.
    pub(crate) async fn check_endpoints(&self) -> Result<()> {
        let mut endpoints = if self.pool.is_forwarding() { self.seeds.clone() } else { self.endpoints() };
        if endpoints.len() < 2 {
            return Ok(());
        }
        endpoints.sort();
        let checks = endpoints.clone().into_iter().map(|endpoint| self.check_endpoint(endpoint));
        let errors = futures::future::try_join_all(checks).await?;
        let (addresses, routes) = (&self.pool.addresses, self.routes());
        let warning = endpoints.iter().zip(errors).find_map(|(endpoint, error)| {
            // Otherwise the node may just be down.
            let is_wrong = |error: &Error| error.is_wrong_port() || addresses.responds_elsewhere(endpoint);
            let error = error.filter(|error| routes.has_endpoint(endpoint) && is_wrong(error));
            error.map(|error| error.message().to_owned()).or_else(|| addresses.misdirection(endpoint))
        });
        if let Some(warning) = warning {
            tracing::warn!(target: ADDRESS_WARNINGS, "producing and consuming may fail: {warning}");
        }
        Ok(())
    }

    /// Returns the error of a connection that fails soon.
    async fn check_endpoint(&self, endpoint: String) -> Result<Option<Error>> {
        match tokio::time::timeout(CHECK_TIMEOUT, self.pool.connect(&endpoint, Lane::Control)).await {
            Ok(Err(error)) if error.is_wrong_cluster() => Err(error),
            connected => Ok(connected.ok().and_then(Result::err)),
        }
    }

    /// Checks the cluster id of a response. Behind a proxy, it may come from another node than the handshake did.
    fn check_cluster(&self, endpoint: &str, metadata: &v1::Metadata) -> Result<()> {
        match metadata.cluster_id.as_str() {
            "" => Ok(()),
            id => self.pool.cluster.check(endpoint, id),
        }
    }

    /// Asks one node after the other, the next one also when one is slow, until one answers.
    pub(crate) async fn ask(&self) -> Result<()> {
        let mut failed: Option<Error> = None;
        let mut endpoints = self.endpoints().into_iter();
        let selection = self.selection.borrow().clone();
        let mut asked = FuturesUnordered::new();
        let mut has_response = false;
        let hedge_delay = self.pacing.lock().hedge_delay();
        loop {
            let next = endpoints.next();
            let is_last = next.is_none();
            asked.extend(next.map(|endpoint| self.ask_in_time(endpoint, &selection)));
            tokio::select! {
                answer = asked.next() => match answer {
                    Some(Ok(news)) => {
                        let is_current = self.is_up_to_date(&news);
                        self.merge(news, &selection, true);
                        if is_current {
                            return Ok(());
                        }
                        has_response = true;
                    }
                    Some(Err(error)) => failed = failed.into_iter().chain([error]).max_by_key(Error::relevance),
                    None if has_response => return Ok(()),
                    None => return Err(failed.unwrap_or_else(|| Error::invalid("no endpoints were given"))),
                },
                () = tokio::time::sleep(hedge_delay), if !is_last => {}
            }
        }
    }

    async fn ask_in_time(&self, endpoint: String, selection: &Selection) -> Result<v1::Metadata> {
        let started = self.options.clock.monotonic();
        let response =
            tokio::time::timeout(ASK_TIMEOUT, self.get_metadata(&endpoint, selection.to_request())).await;
        // A refused connection fails quickly however slow the other nodes are.
        if !matches!(response, Ok(Err(_))) {
            self.pacing.lock().record_latency(self.options.clock.monotonic().since(started));
        }
        response.unwrap_or_else(|_| Err(self.pool.timed_out(&endpoint, ASK_TIMEOUT)))
    }

    async fn get_metadata(&self, endpoint: &str, request: v1::GetMetadataRequest) -> Result<v1::Metadata> {
        let connection = self.pool.connect(endpoint, Lane::Control).await?;
        let is_named = !request.topics.is_empty();
        let answer = client(&connection).get_metadata(request).await;
        match answer {
            Ok(response) => {
                let metadata = response.into_inner();
                self.check_cluster(endpoint, &metadata)?;
                self.leave_if_cut_off(endpoint, &metadata);
                Ok(metadata)
            }
            Err(status) => {
                self.pool.discard(endpoint, Lane::Control, &connection).await;
                let trouble = connection.trouble().map(|trouble| Error::of_tls(&trouble, "connection ended"));
                let error = trouble.unwrap_or_else(|| Error::from_status(&status));
                let is_about_topic = is_named && error.is_about_access();
                Err(if is_about_topic { error } else { error.context(format!("metadata from {endpoint}")) })
            }
        }
    }

    /// A topic's route; waits a moment for one that was made just now.
    pub(crate) async fn topic(&self, topic: &str) -> Result<Arc<TopicRoute>> {
        self.track(topic);
        let mut routes = self.watch();
        let found = async {
            loop {
                if let Some(route) = routes.borrow_and_update().topic(topic) {
                    return Arc::clone(route);
                }
                self.refresh();
                let _ = tokio::time::timeout(REFRESH_EVERY * 4, routes.changed()).await;
            }
        };
        match tokio::time::timeout(TOPIC_WAIT, found).await {
            Ok(route) => Ok(route),
            Err(_) => Err(self.missing(topic).await),
        }
    }

    /// Why a topic has no route. Only a node with up-to-date metadata can report that it does not exist. The request names
    /// the topic, because other responses omit those that the caller may not describe.
    async fn missing(&self, topic: &str) -> Error {
        let unknown = || {
            let message = format!("topic {topic:?} does not exist");
            Error::fatal(Reason::UnknownTopicOrPartition, message).with("topic", topic)
        };
        if TopicName::new(topic).is_err() {
            return unknown();
        }
        let endpoints = self.endpoints();
        let mut responses = FuturesUnordered::new();
        for endpoint in &endpoints {
            responses.push(self.get_metadata(
                endpoint,
                v1::GetMetadataRequest { topics: vec![topic.to_owned()], selection: None },
            ));
        }
        let mut timeout = std::pin::pin!(tokio::time::sleep(ASK_TIMEOUT));
        let mut refusal = None;
        loop {
            let response = tokio::select! {
                response = responses.next() => response,
                () = &mut timeout => None,
            };
            match response {
                Some(Ok(metadata)) if metadata.topics.iter().any(|route| route.topic == topic) => {}
                Some(Ok(metadata)) if self.is_up_to_date(&metadata) => return unknown(),
                Some(Err(error)) if is_refusal(&error) => refusal = Some(error),
                Some(_) => {}
                None => break,
            }
        }
        refusal.unwrap_or_else(|| {
            let message = format!("cannot look up topic {topic:?}: no node has returned current metadata");
            Error::retriable(Reason::LeaderNotAvailable, message).with("topic", topic)
        })
    }

    /// Runs for as long as the client lives.
    pub(crate) async fn keep(self: Arc<Self>) {
        tokio::join!(self.follow(), self.answer_refreshes(), self.pool.keep_token());
    }

    async fn answer_refreshes(&self) {
        let mut backoff = Backoff::default();
        loop {
            self.wanted.notified().await;
            match self.ask().await {
                Ok(()) => {
                    backoff.reset();
                    tokio::time::sleep(REFRESH_EVERY).await;
                }
                Err(error) => {
                    tracing::debug!(%error, "metadata could not be refreshed");
                    let pause = backoff.pause(&*self.options.random, error.retry_after());
                    tokio::time::sleep(pause.max(REFRESH_EVERY)).await;
                }
            }
        }
    }

    async fn follow(&self) {
        let mut backoff = Backoff::default();
        loop {
            let begun = self.options.clock.monotonic();
            let nodes = self.routes().nodes.clone();
            for endpoint in self.endpoints() {
                match self.follow_paced(&endpoint).await {
                    Ok(()) => backoff.reset(),
                    Err(error) => tracing::debug!(%endpoint, %error, "failed to start the metadata watch"),
                }
                // The remaining endpoints may belong to removed nodes.
                if self.routes().nodes != nodes {
                    break;
                }
            }
            // The pause counts from the round's start: when a long watch ends, leaders are about to change.
            let pause = backoff.pause(&*self.options.random, None).max(REFRESH_EVERY);
            tokio::time::sleep(begun.plus(pause).since(self.options.clock.monotonic())).await;
        }
    }

    /// Follows one node on the lane that [`Pacing`] selects. An error means that not even the first message came.
    async fn follow_paced(&self, endpoint: &str) -> Result<()> {
        let started = self.options.clock.monotonic();
        let (lane, limit) = self.pacing.lock().watch_lane(started);
        let watch = async {
            loop {
                match self.follow_at(endpoint, lane).await {
                    Ok(WatchEnd::Outdated) => {}
                    ended => return ended,
                }
            }
        };
        let ended = match limit {
            Some(limit) => tokio::time::timeout(limit, watch).await.unwrap_or(Ok(WatchEnd::Closed)),
            None => watch.await,
        };
        if !matches!(ended, Ok(WatchEnd::Closed)) {
            self.pacing.lock().record_watch_failure(endpoint, started, self.options.clock.monotonic());
        }
        ended.map(drop)
    }

    /// Follows one node until it goes.
    async fn follow_at(&self, endpoint: &str, lane: Lane) -> Result<WatchEnd> {
        let connection = self.pool.connect(endpoint, lane).await?;
        let mut cluster = client(&connection);
        // The pings of a shared connection would take long to detect a node that hangs.
        let mut selections = self.selection.subscribe();
        let selection = selections.borrow_and_update().clone();
        let watch = tokio::time::timeout(ASK_TIMEOUT, cluster.watch_metadata(selection.to_request()));
        let mut watch = match watch.await.map_err(|_| self.pool.timed_out(endpoint, ASK_TIMEOUT))? {
            Ok(watch) => watch.into_inner(),
            Err(status) => {
                self.pool.discard(endpoint, lane, &connection).await;
                return Err(Error::from_status(&status));
            }
        };
        let mut first = true;
        let mut had_controller = false;
        loop {
            // A node that was removed while it was cut off never sends another update.
            let message = tokio::select! {
                message = watch.message() => message,
                Ok(()) = selections.changed(), if had_controller => return Ok(WatchEnd::Outdated),
                () = tokio::time::sleep(CUT_OFF_WAIT), if !first && !had_controller => return Ok(WatchEnd::Closed),
            };
            match message {
                Ok(Some(news)) => {
                    self.check_cluster(endpoint, &news)?;
                    self.leave_if_cut_off(endpoint, &news);
                    let has_controller = names_controller(&news);
                    // A quarantined or removed node has no metadata, and its watch would never report any.
                    if !has_controller && news.metadata_epoch == 0 {
                        return Err(Error::retriable(Reason::LeaderNotAvailable, "the node has no metadata"));
                    }
                    let was_listed = self.routes().has_endpoint(endpoint);
                    self.merge(news, &selection, std::mem::take(&mut first));
                    let is_removed = was_listed && !self.routes().has_endpoint(endpoint);
                    if is_removed || (had_controller && !has_controller) {
                        return Ok(WatchEnd::Closed);
                    }
                    had_controller = has_controller;
                }
                Ok(None) if !first => return Ok(WatchEnd::Closed),
                Ok(None) => {
                    return Err(Error::outcome_unknown("metadata watch ended before its first response"));
                }
                Err(status) => {
                    self.pool.discard(endpoint, lane, &connection).await;
                    return if first { Err(Error::from_status(&status)) } else { Ok(WatchEnd::Broken) };
                }
            }
        }
    }
}

/// False for a node that is cut off from the cluster, whose routes may be outdated.
fn names_controller(metadata: &v1::Metadata) -> bool {
    metadata.controller_node_id != 0
}

/// Whether the error is caused by the client's credentials or endpoints.
fn is_refusal(error: &Error) -> bool {
    error.is_about_access() || error.is_wrong_cluster()
}

fn client(connection: &crate::connection::Connection) -> ClusterClient<AuthorizedChannel> {
    ClusterClient::new(connection.channel.clone())
        .max_decoding_message_size(crate::connection::DECODE_MAX_BYTES)
}
