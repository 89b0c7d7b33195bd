//! Warnings for callers without a library, which would otherwise query them itself.

use crate::broker::Broker;
use crate::broker::needs;
use crate::context::{Context, TRACE_MAX_BYTES};
use crate::produce::NewRecord;
use crate::queue::Pull;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::topic::warnings::without_queue_group;
use flotilla_types::{GroupId, Monotonic, Permission, TopicName};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

const TTL: Duration = Duration::from_secs(10);
/// A lookup that takes longer causes no warning.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
const ENTRIES_MAX: usize = 4096;

/// A topic, and one of its queue groups or any.
type Key = (TopicName, Option<GroupId>);

/// Recent lookups of queue groups, so that a busy caller does not cause one per request.
#[derive(Default)]
pub(crate) struct KnownGroups(Mutex<HashMap<Key, (Monotonic, bool)>>);

#[crate::operations("they complete the responses of `send_records` and `pull`")]
impl Broker {
    /// The warnings about records that were sent.
    pub async fn send_warnings(
        &self,
        context: &Context,
        name: &TopicName,
        records: &[NewRecord],
    ) -> Vec<String> {
        let [_, dropped] = context.trace_headers(records.len(), self.core.config.store_baggage);
        let mut warnings = self.delay_warnings(name, records).await;
        warnings.extend(dropped.iter().map(|(header, value)| {
            let (bytes, count, limit) = (value.len(), records.len(), ByteSize(TRACE_MAX_BYTES as u64));
            format!("{header} was not stored: {count} copies of {bytes} bytes exceed {limit}; send fewer records in each request")
        }));
        warnings
    }

    async fn delay_warnings(&self, name: &TopicName, records: &[NewRecord]) -> Vec<String> {
        let has_times = records.iter().any(|record| record.deliver_at.or(record.expire_at).is_some());
        let is_ignored = has_times && !self.has_queue_group(name, None).await;
        Vec::from_iter(is_ignored.then(|| without_queue_group(name.as_str())))
    }

    /// The warnings about a pull. Call it first, because a pull creates its group.
    #[crate::boxed]
    pub(crate) async fn pull_warnings(&self, context: &Context, pull: &Pull) -> Vec<String> {
        let Pull { group, topic, .. } = pull;
        let may_read = |(permission, resource)| self.core.may(context, permission, &resource);
        let is_permitted = [needs::group(Permission::Read, group), needs::topic(Permission::Read, topic)]
            .into_iter()
            .all(may_read);
        if !is_permitted || self.has_queue_group(topic, Some(group)).await {
            return Vec::new();
        }
        vec![format!(
            "queue group {group} did not exist for topic {topic}, and was created: it receives all stored records, \
             including those that other groups have processed"
        )]
    }

    async fn has_queue_group(&self, topic: &TopicName, group: Option<&GroupId>) -> bool {
        let (routes, now) = (self.core.routes(), self.core.clock.monotonic());
        let Some(route) = routes.topics.get(topic) else { return true };
        let is_wanted = |found: &GroupId| group.is_none_or(|group| group == found);
        let is_local = self.core.read_controller(|state| {
            state.queue_groups().of_topic(route.id).any(|(found, _)| is_wanted(found))
        });
        let is_local = is_local.unwrap_or(false);
        let key = (topic.clone(), group.cloned());
        if let Some(exists) = is_local.then_some(true).or_else(|| self.known_groups.get_or_assume(&key, now))
        {
            return exists;
        }
        let listed =
            tokio::time::timeout(LOOKUP_TIMEOUT, self.queue_groups_for(&Context::administrator(), topic))
                .await;
        let Ok(Ok(listed)) = listed else { return true };
        let exists = listed.iter().any(|found| is_wanted(&found.group) && found.topics.contains(topic));
        self.known_groups.0.lock().insert(key, (now, exists || group.is_some()));
        exists
    }
}

impl KnownGroups {
    /// Returns `None` if the caller has to look the group up. Until then, it counts as existing.
    fn get_or_assume(&self, key: &Key, now: Monotonic) -> Option<bool> {
        let mut known = self.0.lock();
        let recent = known.get(key).filter(|(at, _)| now.since(*at) < TTL).map(|(_, exists)| *exists);
        if recent.is_none() {
            if known.len() >= ENTRIES_MAX {
                known.clear();
            }
            known.insert(key.clone(), (now, true));
        }
        recent
    }
}
