//! Converts between JSON and the values of topics with a schema.
//!
//! A package's `json()` cannot wait, so the schemas of records are fetched before the application receives them. The conversion
//! runs only when it is requested, so an application that parses the stored bytes does not pay for it. A JSON object or array
//! without a schema ID needs no lookup at all.

mod cache;
mod codec;

use crate::failure::{Failure, Result};
use cache::{Cache, Lookup};
use codec::{Stored, Version};
use flotilla_client::{Admin, Client, ConsumedRecord, ProducerRecord};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Clock, TopicName};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long the settings of a topic, the latest version of a subject and a permanent failure are kept.
const LIFETIME: Duration = Duration::from_secs(30);
/// How long records wait for a lookup in a topic that may have no schema. Consuming must not depend on the controller.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Binary values can resemble Confluent's prefix. After this many unknown IDs, a topic causes no further lookups of IDs.
const UNKNOWN_IDS_MAX: u32 = 1_000;
/// The same for a topic without a subject. It can still have schemas, for example in dead letters.
const UNKNOWN_IDS_WITHOUT_SUBJECT_MAX: u32 = 4;

type Found = Result<Arc<Version>>;

/// The schemas that a client has fetched.
pub struct Schemas {
    /// `None` for a topic without a subject.
    topics: Cache<String, Option<Arc<TopicSettings>>>,
    /// By subject.
    latest: Cache<String, Found>,
    by_id: Cache<i32, Found>,
    /// By topic.
    unknown_ids: RwLock<BTreeMap<String, u32>>,
}

/// What the conversion of a record requires.
pub(crate) struct Need {
    topic: TopicName,
    ids: [Option<i32>; 2],
    may_use_latest: bool,
}

impl Schemas {
    pub(crate) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self {
            topics: Cache::new(clock),
            latest: Cache::new(clock),
            by_id: Cache::new(clock),
            unknown_ids: RwLock::default(),
        }
    }

    /// Whether [`Self::to_json`] may have a result. If not, the value is its own JSON text.
    pub fn applies_to(&self, record: &ConsumedRecord) -> bool {
        // The topic's lookup may not have ended, because TypeScript reads ahead.
        stored(record).is_some_and(|value| {
            value.ids().next().is_some()
                || (!value.is_json_container()
                    && !matches!(self.topics.get(record.topic.as_str()), Some(None)))
        })
    }

    /// Converts the value of a record that the client has returned. `None` if it is its own JSON text.
    pub fn to_json<'a>(
        &self,
        topic: &str,
        value: &[u8],
        schema_id: Option<i32>,
        headers: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Option<Result<String, String>> {
        let header = headers.filter(|(name, _)| *name == VALUE_SCHEMA_ID).last().map(|(_, content)| content);
        self.decode(topic, Stored { value, schema_id, header })
    }

    /// See [`Self::to_json`].
    pub fn record_to_json(&self, record: &ConsumedRecord) -> Option<Result<String, String>> {
        self.decode(record.topic.as_str(), stored(record)?)
    }

    fn decode(&self, topic: &str, value: Stored) -> Option<Result<String, String>> {
        let by_id = |id: i32| match self.by_id.get(&id) {
            Some(found) => {
                found.map_err(|failure| format!("cannot read schema id {id}: {}", failure.message))
            }
            None => Err(format!("schema id {id} is unknown")),
        };
        let settings = value.may_use_latest().then(|| self.topics.get(topic)).flatten().flatten();
        let latest = settings
            .as_deref()
            .and_then(|settings| Some((self.latest.get(subject(settings)?)?.ok()?, settings)));
        let decoded = value.decode(by_id, latest.as_ref().map(|(version, settings)| (&**version, *settings)));
        // JSON can have an ID that is not its own, such as in a forwarded header.
        decoded.filter(|result| result.is_ok() || !value.is_json_container())
    }

    /// Whether [`Self::prepare`] would not wait for this record.
    pub(crate) fn is_ready(&self, record: &ConsumedRecord) -> bool {
        let Some(value) = stored(record).filter(|value| value.may_have_schema()) else { return true };
        let topic = record.topic.as_str();
        let Some(settings) = self.topics.get(topic) else { return false };
        let needed = settings.as_deref().filter(|_| value.may_use_latest()).and_then(subject);
        needed.is_none_or(|subject| self.latest.get(subject).is_some())
            && value
                .ids()
                .all(|id| self.by_id.get(&id).is_some() || !self.looks_up_ids(topic, settings.is_some()))
    }

    /// Fetches what [`Self::to_json`] requires. A failure is reported only by the conversion.
    pub(crate) async fn prepare(&self, client: &Client, needs: Vec<Need>) {
        for need in needs {
            // The box keeps these rare requests out of the future of every poll.
            Box::pin(self.fetch(client, need)).await;
        }
    }

    async fn fetch(&self, client: &Client, Need { topic, ids, may_use_latest }: Need) {
        let topic = topic.as_str();
        let lookup = |previous| look_up_topic(client.admin(), topic.to_owned(), previous);
        let settings = self.topics.load(topic, lookup).await.flatten();
        if let Some(subject) = settings.as_deref().filter(|_| may_use_latest).and_then(subject) {
            self.latest
                .load(subject, |previous| look_up_latest(client.admin(), subject.to_owned(), previous))
                .await;
        }
        let has_subject = settings.is_some();
        for id in ids.into_iter().flatten() {
            let is_new = self.by_id.get(&id).is_none();
            if is_new && !self.looks_up_ids(topic, has_subject) {
                continue;
            }
            let limit = if has_subject { Duration::MAX } else { PROBE_TIMEOUT };
            let found = self.by_id.load(&id, |_| look_up_id(client.admin(), id, limit)).await;
            if is_new && matches!(found, Some(Err(_))) {
                *self.unknown_ids.write().entry(topic.to_owned()).or_default() += 1;
            }
        }
    }

    fn looks_up_ids(&self, topic: &str, has_subject: bool) -> bool {
        let limit = if has_subject { UNKNOWN_IDS_MAX } else { UNKNOWN_IDS_WITHOUT_SUBJECT_MAX };
        self.unknown_ids.read().get(topic).is_none_or(|count| *count < limit)
    }

    /// Converts a job from JSON to the latest version of its topic's subject.
    pub(crate) async fn encode(
        &self,
        client: &Client,
        settings: &TopicSettings,
        job: &mut ProducerRecord,
    ) -> Result<()> {
        let Some(subject) = subject(settings) else { return Ok(()) };
        let lookup = |previous| look_up_latest(client.admin(), subject.to_owned(), previous);
        let mut encode = |found: Option<Found>| match found {
            Some(Ok(version)) => version.encode(settings, job),
            // The node can still accept plain JSON.
            Some(Err(failure)) if is_permanent(&failure) => Ok(()),
            Some(Err(failure)) => Err(failure),
            None => Err(Failure::closed("client")),
        };
        let was_known = self.latest.get(subject).is_some();
        match encode(self.latest.load(subject, lookup).await) {
            // The job may be written for a version that is newer than the known one.
            Err(_) if was_known => encode(self.latest.reload(subject, lookup).await),
            result => result,
        }
    }
}

/// What the conversions of these records require, once for each run of similar ones.
pub(crate) fn needs<'a>(records: impl IntoIterator<Item = &'a ConsumedRecord>) -> Vec<Need> {
    let mut needs: Vec<Need> = Vec::new();
    for record in records {
        let Some(value) = stored(record).filter(|value| value.may_have_schema()) else { continue };
        let mut candidates = value.ids();
        let (ids, may_use_latest) = ([candidates.next(), candidates.next()], value.may_use_latest());
        let is_same = |last: &Need| {
            (&last.topic, last.ids, last.may_use_latest) == (&record.topic, ids, may_use_latest)
        };
        if !needs.last().is_some_and(is_same) {
            needs.push(Need { topic: record.topic.clone(), ids, may_use_latest });
        }
    }
    needs
}

impl Stored<'_> {
    fn may_have_schema(self) -> bool {
        !self.is_json_container() || self.ids().next().is_some()
    }

    /// Whether it may be a value of the latest version, without an ID.
    fn may_use_latest(self) -> bool {
        self.schema_id.is_none() && !self.is_json_container()
    }

    /// In Protobuf, these bytes would start a group, which proto3 does not have.
    fn is_json_container(self) -> bool {
        matches!(self.value.first(), Some(b'{' | b'['))
    }
}

fn stored(record: &ConsumedRecord) -> Option<Stored<'_>> {
    let header = record.last_header(VALUE_SCHEMA_ID).map(|content| &content[..]);
    Some(Stored { value: record.value.as_deref()?, schema_id: record.schema_id(), header })
}

fn subject(settings: &TopicSettings) -> Option<&str> {
    settings.schema_subject.as_ref().map(|subject| subject.as_str())
}

#[expect(clippy::option_option, reason = "a cached value that is itself optional")]
fn look_up_topic(
    admin: Admin,
    topic: String,
    previous: Option<Option<Arc<TopicSettings>>>,
) -> Lookup<Option<Arc<TopicSettings>>> {
    Box::pin(async move {
        let settings = match timeout(PROBE_TIMEOUT, admin.describe_topic(&topic)).await {
            Ok(Ok(found)) => found.settings.schema_subject.is_some().then(|| Arc::new(found.settings)),
            _ => previous.flatten(),
        };
        (settings, Some(LIFETIME))
    })
}

fn look_up_latest(admin: Admin, subject: String, previous: Option<Found>) -> Lookup<Found> {
    Box::pin(async move {
        let load = async { Version::load(&admin, admin.schema(&subject, None).await?).await.map(Arc::new) };
        match load.await {
            Err(failure) if !is_permanent(&failure) => {
                (previous.unwrap_or(Err(failure)), Some(Duration::ZERO))
            }
            found => (found, Some(LIFETIME)),
        }
    })
}

/// The definition of an ID never changes.
fn look_up_id(admin: Admin, id: i32, limit: Duration) -> Lookup<Found> {
    Box::pin(async move {
        let load = async { Version::load(&admin, admin.schema_by_id(id).await?).await.map(Arc::new) };
        let found =
            timeout(limit, load).await.unwrap_or_else(|_| Err(Failure::unavailable("no node has responded")));
        let lifetime =
            found.as_ref().err().map(|failure| if is_permanent(failure) { LIFETIME } else { Duration::ZERO });
        (found, lifetime)
    })
}

fn is_permanent(failure: &Failure) -> bool {
    failure.action == "FAIL" && !failure.outcome_unknown
}
