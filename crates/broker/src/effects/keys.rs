//! Refuses the changes that would leave the records of a key in two partitions while a promise depends on that.

use super::survey::Cut;
use crate::admin::{self, UpdateTopic};
use crate::forward::RequestError;
use crate::produce::keys::KeyPlacement;
use crate::queue::QueueManager;
use flotilla_types::effect::Count;
use flotilla_types::topic::KeyHash;
use flotilla_types::{Failure, GroupId, Reason, TopicName};

impl QueueManager {
    /// Fails if a group has stored jobs whose keys belong to other partitions. `hash` replaces that of the topic.
    #[crate::boxed]
    pub(crate) async fn check_stored_keys<'a>(
        &'a self,
        group: &'a GroupId,
        name: &'a TopicName,
        hash: Option<KeyHash>,
    ) -> Result<(), Failure> {
        let Some(route) = self.routes().topics.get(name).cloned() else { return Ok(()) };
        let (hash, partitions) = (hash.unwrap_or(route.resolved.partitioner), route.partitions.len() as u32);
        let Some(topic) = self.topic_state(name).ok().filter(|_| partitions > 1 && hash != KeyHash::Any)
        else {
            return Ok(());
        };
        let cut_of = |partition| {
            Some(Cut::Misplaced {
                group: group.clone(),
                placement: KeyPlacement { hash, partitions, partition },
            })
        };
        if matches!(self.survey(&topic, &cut_of).await.records, Count::Exact(1..)) {
            let message = format!(
                "topic {name} has records in other partitions than {} selects for their keys, so queue {group} could not keep \
                 each key in order or unique; let it settle them first, or declare the partitioner of their producers with \
                 `flotilla topic update {name} --partitioner NAME`: murmur2, crc32 (librdkafka's default) or any",
                hash.name()
            );
            return Err(Failure::new(Reason::InvalidArgument, message));
        }
        Ok(())
    }

    /// Checks another partitioner, and further partitions of a compacted topic.
    #[crate::boxed]
    pub(crate) async fn check_key_changes<'a>(&'a self, update: &'a UpdateTopic) -> Result<(), admin::Error> {
        let Ok(topic) = self.topic_state(&update.name) else { return Ok(()) };
        let (config, _) = update.result(&topic.config, &topic.labels);
        if config.partitioner != topic.config.partitioner {
            for (group, _) in topic.groups.iter().filter(|(_, record)| record.definition.depends_on_keys()) {
                let hash = config.partitioner.unwrap_or_default();
                self.check_stored_keys(group, &topic.name, Some(hash)).await.map_err(admin::Error::remote)?;
            }
        }
        let before = self.routes().topics.get(&topic.name).map_or(0, |route| route.partitions.len() as u32);
        let after = update.new_partition_count().filter(|after| *after > before && config.is_compacted());
        // With `any`, the producers keep their keys in place.
        if let Some(after) = after.filter(|_| config.partitioner != Some(KeyHash::Any))
            && self.survey_topic(&topic, Cut::Before(None)).await.records.number() != Some(0)
        {
            let expected = format!(
                "expected {before} while compacted topic {} has records, because a key that moves would keep its old value; \
                 copy the records to a new topic, or set its partitioner to any if its producers keep each key in its partition",
                topic.name
            );
            return Err(admin::Error::invalid("partition_count", after, expected));
        }
        Ok(())
    }
}
