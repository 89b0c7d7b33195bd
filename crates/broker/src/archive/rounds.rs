//! Writes a restore point per interval, on the controller's leader: cut, upload, and then the point itself.
//!
//! The point is written with a create-only request, which fences an outdated leader.

use super::cut::Cut;
use super::damage::Verification;
use super::identity::{CONFLICT, FindObjects, Witness, exist};
use super::point::{self, Point, RemovedTopic, ShardBackup};
use super::upload::{UPLOAD_TIMEOUT, UploadShards, Uploaded};
use super::{Archiver, Error, restrictions, state};
use crate::admin::dead_letters;
use crate::core::objects::Objects;
use flotilla_machine::controller::Access;
use flotilla_store::PutMode;
use flotilla_types::{FeatureLevel, ShardId, Term, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often a node checks whether it leads the controller. After a change of the leader, the first round starts then.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure or a partial point, the next round starts after this time, which doubles up to the interval.
const BACKOFF_MIN: Duration = Duration::from_secs(2);

impl Archiver {
    pub(super) async fn run_rounds(&self) {
        let (clock, interval) = (&self.core.clock, self.core.config.archive.interval);
        // The last point, and the term in which this node wrote it.
        let mut previous: Option<(Term, Point)> = None;
        let (mut due, mut backoff) = (clock.monotonic(), BACKOFF_MIN);
        let mut access: Option<Access> = None;
        loop {
            let wait = due.since(clock.monotonic()).min(CHECK_INTERVAL);
            if tokio::time::timeout(wait, self.point_requested.notified()).await.is_ok() {
                (due, backoff) = (clock.monotonic(), BACKOFF_MIN);
            }
            let started = clock.monotonic();
            let Some(term) = self.core.led(ShardId::CONTROLLER).map(|shard| shard.leadership().term) else {
                (previous, access, due) = (None, None, started.plus(CHECK_INTERVAL));
                continue;
            };
            if Box::pin(self.notice_restrictions(&mut access)).await.unwrap_or(false) {
                due = started;
            }
            if self.last_point().is_some() {
                due = started.plus(CHECK_INTERVAL);
            }
            if started < due {
                continue;
            }
            let known = previous.take().filter(|(of, _)| *of == term).map(|(_, point)| point);
            let mut has_failed = false;
            let resumes = *self.retirement_turn.lock().await;
            let (is_last, mut result) = match Box::pin(self.prepare_last_point()).await {
                Ok(is_last) => (is_last, Box::pin(self.round(known, &mut has_failed)).await),
                Err(error) => (false, Err(error)),
            };
            self.writing.store(0, Ordering::SeqCst);
            if result.is_ok() {
                self.written_in.store(term.get(), Ordering::SeqCst);
            }
            self.record(&result, has_failed).await;
            if let Some(point) = result.as_ref().ok().filter(|point| is_last && point.partial.is_empty())
                && let Err(error) = Box::pin(self.record_last_point(point.number, resumes)).await
            {
                result = Err(error);
                self.record(&result, true).await;
            }
            if let Some(point) = result.as_ref().ok().filter(|point| point.partial.is_empty()) {
                let is_awaited = point.number < self.awaited.load(Ordering::SeqCst);
                (due, backoff) = (if is_awaited { started } else { started.plus(interval) }, BACKOFF_MIN);
            } else {
                // From the end of the round, so that a hanging bucket leaves time for purges.
                (due, backoff) = (clock.monotonic().plus(backoff.min(interval)), interval.min(2 * backoff));
            }
            previous = result.ok().map(|point| (term, point));
        }
    }

    /// Updates `known`, and returns whether access was withdrawn since then. That needs a point at once, because a restore
    /// keeps only the restrictions that the archive has.
    async fn notice_restrictions(&self, known: &mut Option<Access>) -> Result<bool, Error> {
        let changed = self.core.read_controller(|controller| {
            (known.as_ref() != Some(controller.access())).then(|| controller.access().clone())
        })?;
        let Some(current) = changed else { return Ok(false) };
        let now = self.core.clock.wall();
        let is_restricted =
            known.as_ref().is_some_and(|earlier| !restrictions::between(earlier, &current, now).is_empty());
        if is_restricted {
            self.require_new_last_point().await?;
        }
        *known = Some(current);
        Ok(is_restricted)
    }

    /// Sets `has_failed` if the point is partial because a node could not upload.
    async fn round(&self, known: Option<Point>, has_failed: &mut bool) -> Result<Point, Error> {
        self.record_url(false).await?;
        // This also keeps the nodes from pausing while the bucket is down.
        let objects = self.confirmed_objects().await?;
        let (newest, previous) = self.load_newest(objects, known).await?;
        self.core.confirmed_controller().await?;
        // Release 0.2 did not exclude dead-letter topics, and an update may have been interrupted.
        if self.core.read_controller(dead_letters::next_to_exclude)?.is_some()
            && self.core.routes().retirement.is_none()
        {
            let _decision = self.membership.placement_decision.lock().await;
            dead_letters::inherit_exclusions(&self.core).await?;
        }
        let number = newest + 1;
        self.writing.store(number, Ordering::SeqCst);
        let mut cut = self.cut().await?;
        let time = self.core.clock.wall().max(previous.as_ref().map_or(0, |point| point.time));
        let earlier = previous.as_ref().map_or(const { &BTreeMap::new() }, |point| &point.shards);
        cut.exclude_loading(&self.core.read_controller(state::topic_restores)?, earlier);
        let uploaded = self.upload_cut(&cut, (number, time), earlier, has_failed).await?;
        let mut point = self.build_point(cut, (number, time), uploaded, previous.as_ref())?;
        if let Some(previous) = previous {
            self.hold_before_recovery(&previous, &point).await?;
            point.removed = self.removed_topics(previous, &point);
        }
        let anchor = point.shards[&ShardId::CONTROLLER].head.pack;
        self.check_shared(FindObjects { pack: Some(anchor), chunks: Vec::new() }, Witness::IfAnyResponds)
            .await?;
        self.announce(&point).await?;
        point.create(objects).await?;
        // The volume may have been unmounted during the round.
        if !objects.exists(&anchor.key()).await? {
            return Err(Error::OtherBucket { url: objects.url().to_owned() });
        }
        Ok(point)
    }

    /// The highest number that a point has had, or 0.
    pub(super) async fn newest_number(&self, objects: &Objects) -> Result<u64, Error> {
        let recorded = self.core.read_controller(state::progress)?.number();
        Ok(point::numbers(objects, Some(recorded)).await?.pop().unwrap_or(recorded))
    }

    /// Without the newest point, all chains start again.
    async fn load_newest(
        &self,
        objects: &Objects,
        known: Option<Point>,
    ) -> Result<(u64, Option<Point>), Error> {
        let adopted_after = self.core.read_controller(state::progress)?.adopted_after;
        if let Some(point) = known.filter(|point| point.number > adopted_after) {
            return Ok((point.number, Some(point)));
        }
        let newest = self.newest_number(objects).await?;
        let Some(mut point) = Point::load_first(objects, vec![newest]).await? else {
            return Ok((newest, None));
        };
        self.check_writer(objects, &point).await?;
        if newest <= adopted_after {
            point.shards.clear();
        }
        Ok((newest, Some(point)))
    }

    async fn upload_cut(
        &self,
        cut: &Cut,
        (point, time): (u64, TimestampMs),
        earlier: &BTreeMap<ShardId, ShardBackup>,
        has_failed: &mut bool,
    ) -> Result<Uploaded, Error> {
        let verification: Verification = self.setting(&state::VERIFICATION)?;
        let intact =
            |shard: &ShardId| earlier.get(shard).filter(|backup| !verification.affects(backup)).cloned();
        let request = |node| {
            let own = cut.sources.iter().filter(|(_, source)| **source == Ok(node));
            let shards = own.map(|(shard, _)| (*shard, intact(shard))).collect();
            UploadShards { token: cut.token, point, time, shards }
        };
        let requests: Vec<_> = cut.nodes.iter().map(|node| (*node, request(*node))).collect();
        let mut results = BTreeMap::new();
        for (node, result) in
            self.core.gather(self, UPLOAD_TIMEOUT + CHECK_INTERVAL, requests).await.results()
        {
            let checked = match result {
                Ok(uploaded) => self.check_packs(point, &uploaded).await.map(|()| uploaded),
                Err(error) => Err(error.into()),
            };
            results.insert(node, checked);
        }
        let mut all = Uploaded::new();
        for (shard, source) in &cut.sources {
            let uploaded = source.clone().and_then(|node| match results.get_mut(&node) {
                Some(Ok(uploaded)) => {
                    uploaded.remove(shard).unwrap_or_else(|| Err(format!("node {node} omitted it")))
                }
                Some(Err(error)) => {
                    *has_failed = true;
                    Err(format!("node {node}: {error}"))
                }
                None => Err(format!("node {node} did not respond")),
            });
            all.insert(*shard, uploaded);
        }
        Ok(all)
    }

    /// A point names only new packs that its writer can read.
    async fn check_packs(&self, point: u64, uploaded: &Uploaded) -> Result<(), Error> {
        let packs: BTreeSet<_> = uploaded.values().flatten().map(|backup| backup.head.pack).collect();
        let keys: Vec<String> =
            packs.iter().filter(|pack| pack.point == point).map(|pack| pack.key()).collect();
        if exist(self.objects()?, &keys).await?.contains(&false) {
            let own = self.core.info.id;
            return Err(Error::Failed(format!(
                "node {own} cannot find its upload; the nodes must share archive.url"
            )));
        }
        Ok(())
    }

    fn build_point(
        &self,
        cut: Cut,
        (number, time): (u64, TimestampMs),
        uploaded: Uploaded,
        previous: Option<&Point>,
    ) -> Result<Point, Error> {
        let (mut shards, mut partial) = (BTreeMap::new(), BTreeMap::new());
        for (shard, result) in uploaded {
            match result {
                Ok(backup) => drop(shards.insert(shard, backup)),
                // The topics would not match an earlier state of the controller.
                Err(why) if shard == ShardId::CONTROLLER => return Err(Error::Failed(why)),
                Err(why) => {
                    shards
                        .extend(previous.and_then(|point| Some((shard, point.shards.get(&shard)?.clone()))));
                    partial.insert(shard, why);
                }
            }
        }
        let recorded = self.core.read_controller(state::progress)?.last_complete.map(|point| point.number);
        let last_complete = previous.map_or(recorded, |point| point.last_complete);
        // The other shards can have entries of the node's level before the controller is migrated.
        let level = self.core.read_controller(|controller| controller.level().max(FeatureLevel::OLDEST))?;
        Ok(Point {
            level,
            number,
            time,
            topics: cut.topics,
            coordinators: cut.coordinators,
            last_complete: if partial.is_empty() { Some(number) } else { last_complete },
            shards,
            partial,
            removed: Vec::new(),
            id: Some(cut.token.get()),
            origin: self.setting(&state::ORIGIN)?,
            interval_ms: Some(self.core.config.archive.interval.as_millis() as u64),
            damaged: BTreeMap::new(),
        })
    }

    fn removed_topics(&self, previous: Point, point: &Point) -> Vec<RemovedTopic> {
        let ids: BTreeSet<_> = point.archived_topics().map(|topic| topic.id).collect();
        let gone = previous.archived_topics().filter(|topic| !ids.contains(&topic.id));
        let gone: Vec<_> = gone
            .map(|topic| RemovedTopic {
                name: topic.name.clone(),
                last_point: previous.number,
                time: previous.time,
            })
            .collect();
        let retention = self.retention().as_millis() as i64;
        previous
            .removed
            .into_iter()
            .filter(|topic| point.time - topic.time <= retention)
            .chain(gone)
            .collect()
    }

    async fn record(&self, result: &Result<Point, Error>, has_failed: bool) {
        if result.is_err() {
            self.core.metrics.archive_errors.inc();
        }
        // The cluster that has taken over may be the copy, and must not delete this one's chunks.
        if matches!(result, Err(Error::OtherCluster { .. }))
            && self.written_in.load(Ordering::SeqCst) != 0
            && let Ok(objects) = self.objects()
        {
            objects.put(CONFLICT, vec!["\n".into()], PutMode::Overwrite).await.ok();
        }
        self.update_progress(|progress| match result {
            Ok(point) => {
                let summary = point.summary();
                if let Some(first) = summary.problems.first() {
                    tracing::warn!(
                        point = point.number,
                        shards = summary.partial_shards,
                        first,
                        "wrote a partial restore point"
                    );
                } else {
                    progress.last_complete = Some(summary.clone());
                }
                (progress.last, progress.error, progress.is_removal_confirmed) = (Some(summary), None, false);
                progress.anchor = Some(point.shards[&ShardId::CONTROLLER].head.pack);
                progress.failed_rounds =
                    if has_failed { progress.failed_rounds.saturating_add(1) } else { 0 };
            }
            Err(error) => {
                progress.failed_rounds = progress.failed_rounds.saturating_add(1);
                if progress.error.replace(error.to_string()).is_none() {
                    tracing::warn!(%error, "cannot write a restore point; retrying");
                }
            }
        })
        .await;
    }
}
