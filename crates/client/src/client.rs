//! The entry point: one client per cluster, shared by all its producers, consumers and admins.

use crate::admin::{Admin, TopicDescription};
use crate::config::{ConsumerOptions, Options, ProducerOptions};
use crate::connection::Pool;
use crate::consumer::Consumer;
use crate::error::{Error, Result};
use crate::metadata::Metadata;
use crate::outcomes::{Outcomes, SentRecords};
use crate::producer::Producer;
use crate::retry::{Backoff, RETRIES};
use crate::task::Owned;
use crate::token::Authorization;
use crate::traces::Tracing;
use flotilla_tls::ClientTls;
use flotilla_types::{Reason, endpoint};
use std::sync::Arc;
use std::time::Duration;

/// How long the first record of a topic waits for the topic's settings.
const LIMIT_WAIT: Duration = Duration::from_secs(1);

/// A client for one cluster. It manages the connections and the routing metadata, and is cheap to clone. The
/// connections close when all clones and everything created from them have been dropped.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

/// What everything made from a client shares.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) options: Options,
    pub(crate) pool: Arc<Pool>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) tracing: Tracing,
    pub(crate) outcomes: Arc<Outcomes>,
    _keeper: Owned,
}

impl Inner {
    /// A topic with its settings. Producing must not depend on the control plane, so this returns `None` unless a node
    /// responds soon.
    pub(crate) async fn describe_topic(self: &Arc<Self>, topic: &str) -> Option<TopicDescription> {
        tokio::time::timeout(LIMIT_WAIT, Admin::new(Arc::clone(self)).describe_topic(topic)).await.ok()?.ok()
    }
}

impl Client {
    /// Connects to a cluster through any of the given bootstrap endpoints (`host:port`, or
    /// `https://host:port` for TLS). Returns once one of them has provided the cluster metadata. Fails
    /// immediately if an endpoint is malformed, if no endpoint is a client port ([`Error::is_wrong_port`]), or
    /// if the token, the TLS handshake or a certificate is rejected.
    /// Other errors are retried until [`Options::call_timeout`] expires.
    ///
    /// The client follows the cluster as nodes join and leave. It keeps the bootstrap endpoints, and resolves
    /// their names again for each new connection.
    ///
    /// The client is pinned to the first cluster that it reaches. If an endpoint or an advertised address
    /// belongs to a different cluster, now or later, the call fails with [`Error::is_wrong_cluster`] before
    /// the request is sent.
    ///
    /// ```no_run
    /// # async fn example() -> flotilla_client::Result<()> {
    /// use flotilla_client::{Client, Options};
    /// let client = Client::connect(["127.0.0.1:7401", "127.0.0.1:7402"], Options::default()).await?;
    /// println!("connected to cluster {}", client.cluster_id());
    /// # Ok(()) }
    /// ```
    pub async fn connect<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self> {
        Self::open(endpoints.into_iter().map(Into::into).collect(), options.call_timeout, options, false)
            .await
    }

    /// Like [`Client::connect`], but uses only the given endpoints. Their nodes forward records to and from the partition
    /// leaders, so one address is enough behind a forwarded port or a load balancer. This costs a hop, and one batch per
    /// partition is stored at a time.
    pub async fn connect_with_forwarding<E: Into<String>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self> {
        Self::open(endpoints.into_iter().map(Into::into).collect(), options.call_timeout, options, true).await
    }

    /// Like [`Client::connect`] or [`Client::connect_with_forwarding`], but gives up after `timeout`.
    pub async fn open(
        endpoints: Vec<String>,
        timeout: Duration,
        options: Options,
        forwarding: bool,
    ) -> Result<Self> {
        let mut files = options.tls.clone();
        let mut seeds = Vec::new();
        for typed in endpoints {
            let (seed, asks_for_tls) = endpoint::parse(&typed).map_err(Error::invalid)?;
            seeds.push(seed.to_owned());
            if asks_for_tls {
                files.get_or_insert_default();
            }
        }
        if seeds.is_empty() {
            return Err(Error::invalid("no endpoints were given"));
        }
        let tls =
            files.map(ClientTls::open).transpose().map_err(|error| Error::invalid(error.to_string()))?;
        let tracing = Tracing::new(&options)?;
        let authorization = match options.token.clone() {
            Some(token) => Some(Authorization::open(token).await?),
            None => None,
        };
        let pool = Arc::new(
            Pool::new(seeds.clone(), options.clone(), tls, authorization).with_forwarding(forwarding),
        );
        let metadata = Arc::new(Metadata::new(seeds.clone(), Arc::clone(&pool), options.clone()));
        let mut backoff = Backoff::default();
        let mut last = pool.timed_out(&seeds[0], timeout);
        let asked = async {
            while let Err(error) = metadata.ask().await {
                if error.is_wrong_port() {
                    return Err(error.into_invalid());
                }
                if error.is_about_access()
                    || error.is_about_tls()
                    || error.is_wrong_cluster()
                    || error.reason() == Some(Reason::UnsupportedVersion)
                {
                    return Err(error);
                }
                let pause = backoff.pause(&*options.random, error.retry_after());
                tracing::debug!(target: RETRIES, %error, pause_ms = pause.as_millis() as u64, "retrying the connection to the cluster");
                last = error;
                tokio::time::sleep(pause).await;
            }
            Ok(())
        };
        match tokio::time::timeout(timeout, asked).await {
            Ok(asked) => asked?,
            Err(_) if last.is_unreachable() => {
                return Err(last.context(format!("cannot reach any of {}", seeds.join(", "))));
            }
            // Reading metadata has no effect, so its outcome is never unknown.
            Err(_) if last.is_outcome_unknown() => {
                return Err(Error::retriable(Reason::LeaderNotAvailable, last.message()));
            }
            Err(_) => return Err(last),
        }
        metadata.check_endpoints().await?;
        let keeper = Owned::spawn(Arc::clone(&metadata).keep());
        let inner = Inner { options, pool, metadata, tracing, outcomes: Arc::default(), _keeper: keeper };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Returns the cluster ID.
    pub fn cluster_id(&self) -> String {
        self.inner.pool.cluster.id().unwrap_or_default().to_owned()
    }

    /// Returns a topic's partition count from the routing metadata. It waits briefly for a topic that is new.
    pub async fn partition_count(&self, topic: &str) -> Result<u32> {
        Ok(self.inner.metadata.topic(topic).await?.partitions.len() as u32)
    }

    /// Returns the records that this client's producers send outside transactions.
    pub fn sent_records(&self) -> SentRecords {
        SentRecords(Arc::clone(&self.inner.outcomes))
    }

    /// Creates a producer with its own buffer and streams. One producer per process is usually enough.
    pub fn producer(&self, options: ProducerOptions) -> Producer {
        Producer::new(Arc::clone(&self.inner), options)
    }

    /// Creates a consumer with no assigned partitions. See [`Consumer::assign`].
    pub fn consumer(&self, options: ConsumerOptions) -> Consumer {
        Consumer::new(Arc::clone(&self.inner), options)
    }

    /// What everything made from this client shares.
    pub(crate) fn inner(&self) -> Arc<Inner> {
        Arc::clone(&self.inner)
    }

    /// Creates an admin client.
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.inner))
    }
}
