//! Selects the cluster and the restore point to restore.

use super::PLAN_RETRY_TIME;
use crate::archive::Error;
use crate::archive::point::{self, Point};
use crate::archive::replay::Archive;
use crate::archive::succession::Directory;
use crate::core::objects::{Objects, clusters_in};
use flotilla_store::Bucket;
use flotilla_types::format::rfc3339;
use flotilla_types::plural::counted;
use flotilla_types::{ClusterId, ShardId, TimestampMs};
use std::sync::Arc;

/// The most points that a search for a usable one reads.
const SEARCHED_MAX: usize = 100;

/// A search from the newest point backward.
pub(super) struct Search<'a> {
    archive: Archive<'a>,
    /// The remaining candidates, in ascending order.
    numbers: Vec<u64>,
    accepts_loss: bool,
    /// Why later points were skipped.
    pub skipped: Vec<String>,
}

impl<'a> Search<'a> {
    /// With `accepts_loss`, the search skips the points whose own object or controller is lost.
    pub async fn new(
        archive: Archive<'a>,
        mut numbers: Vec<u64>,
        at: Option<TimestampMs>,
        accepts_loss: bool,
    ) -> Result<Self, Error> {
        if let Some(at) = at {
            numbers.truncate(point::count_until(archive.objects, &numbers, at).await?);
        }
        Ok(Self { archive, numbers, accepts_loss, skipped: Vec::new() })
    }

    /// The next point for which `accept` returns `Ok`. A rejection names the highest number to try.
    pub async fn next(
        &mut self,
        accept: &(dyn Fn(&Point) -> Result<(), Option<u64>> + Sync),
    ) -> Result<Option<Point>, Error> {
        for _ in 0..SEARCHED_MAX {
            let Some(number) = self.numbers.pop() else { break };
            let mut loaded = Point::load(self.archive.objects, number).await;
            if let Ok(point) = &loaded {
                if let Err(next) = accept(point) {
                    self.numbers.retain(|number| Some(*number) <= next);
                    continue;
                }
                if self.accepts_loss {
                    loaded = self.archive.at(point).replay(ShardId::CONTROLLER).await.and(loaded);
                }
            }
            let Err(error) = loaded else { return loaded.map(Some) };
            let Some(damaged) = error.damaged_point().filter(|_| self.accepts_loss) else {
                return Err(with_remedies(self.archive.objects, number, error).await);
            };
            self.skipped.push(format!("restore point {number} is unusable: {error}"));
            self.numbers.retain(|number| *number < damaged);
        }
        Ok(None)
    }
}

/// Adds the ways around a lost object to its error, including the newest complete point that does not use it.
pub(super) async fn with_remedies(objects: &Objects, failed: u64, error: Error) -> Error {
    if !error.is_loss() {
        return error;
    }
    let message = format!(
        "{error}; a restore with --accept-data-loss saves the rest, and with --dry-run lists the losses"
    );
    let Some(damaged) = error.damaged_point() else { return Error::Refused(message) };
    let mut numbers = point::numbers(objects, None).await.unwrap_or_default();
    numbers.retain(|number| *number < damaged.min(failed));
    for number in numbers.into_iter().rev().take(SEARCHED_MAX) {
        if let Ok(point) = Point::load(objects, number).await
            && point.partial.is_empty()
        {
            return Error::Refused(format!(
                "{message}; the newest earlier point without this object is {number}: pass --at {}",
                rfc3339(point.time)
            ));
        }
    }
    Error::Refused(message)
}

/// Returns the cluster's objects, and the numbers of its points. Ignores the directories without points, which standbys and
/// interrupted restores have, and those of rehearsals. The first request is not repeated, so that a wrong endpoint fails at once.
pub(super) async fn find_cluster(
    bucket: &Arc<dyn Bucket>,
    wanted: Option<ClusterId>,
) -> Result<(Objects, Vec<u64>), Error> {
    let mut ids = clusters_in(&**bucket).await?;
    ids.sort_by_key(|id| Some(*id) != wanted);
    let (url, mut found, mut choices) = (bucket.url(), Vec::new(), Vec::new());
    for &id in &ids {
        let objects = Objects::new(Arc::clone(bucket), id).retrying_for(PLAN_RETRY_TIME);
        let numbers = point::numbers(&objects, None).await?;
        if wanted.map_or(ids.len() == 1, |wanted| wanted == id) {
            return Ok((objects, numbers));
        }
        found.extend((!numbers.is_empty()).then_some((objects, numbers)));
    }
    if wanted.is_none() {
        let mut candidates = Vec::new();
        for (index, (objects, _)) in found.iter().enumerate() {
            if found.len() == 1 || !Directory(objects.clone()).is_rehearsal().await? {
                candidates.push(index);
            }
        }
        if let [only] = candidates[..] {
            return Ok(found.remove(only));
        }
    }
    for (objects, numbers) in &found {
        let newest = Point::load(objects, numbers[numbers.len() - 1]).await;
        let description = newest.map_or_else(|error| error.to_string(), |point| describe(&point));
        let successor = Directory(objects.clone()).successor().await.ok().flatten();
        let successor = successor.map_or(String::new(), |of| format!(", replaced by {}", of.cluster));
        choices.push(format!("{} ({description}{successor})", objects.cluster()));
    }
    let choices = choices.join(", ");
    Err(match wanted {
        _ if found.is_empty() => {
            Error::NoPoint(format!("{url} has no archive; pass the archive.url of the cluster"))
        }
        Some(wanted) => {
            Error::NoPoint(format!("{url} has no archive of cluster {wanted}, only of {choices}"))
        }
        None => Error::Refused(format!(
            "{url} has the archives of several clusters; pass --cluster with one of {choices}"
        )),
    })
}

fn describe(point: &Point) -> String {
    let topics = counted(point.archived_topics().count(), "topic");
    let offsets: Option<u64> =
        point.archived_topics().map(|topic| point.summary_for(topic).topic_offsets).sum();
    let offsets = offsets.map_or(String::new(), |count| format!(", {}", counted(count, "offset")));
    let origin = point.origin.map_or(String::new(), |origin| format!(", restored from {origin}"));
    format!("point {} of {}, {topics}{offsets}{origin}", point.number, rfc3339(point.time))
}
