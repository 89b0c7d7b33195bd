//! Writes a restore point per interval, on the controller's leader: cut, upload, and then the point itself.

use super::cut::Cut;
use super::point::{self, Point, RemovedTopic};
use super::state::{self, Progress};
use super::upload::{UPLOAD_TIMEOUT, UploadShards};
use super::{Archiver, Error};
use crate::core::control::ControllerLeader;
use crate::core::control::reports::GetReport;
use crate::core::objects::Objects;
use crate::forward::{Retry, Wire, declare_request};
use flotilla_types::{FeatureLevel, ShardId, Term, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often a node checks whether it leads the controller. After a change of the leader, the first round starts then.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure or a partial point, the next round starts after this time, which doubles up to the interval.
const BACKOFF_MIN: Duration = Duration::from_secs(2);

/// Starts a round. Returns the lowest number of a point that has everything that was acknowledged before.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RequestPoint;

declare_request! {
    type RequestPoint;
    wire: Wire::new("RequestPoint", "PointNumber"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |_, archiver: &Archiver| -> u64 {
        let term = archiver.core.confirmed_controller().await?.leadership().term;
        let objects = archiver.objects()?;
        // Until this leader has written a point, the next one may have an earlier leader's cut.
        let is_first = archiver.written_in.load(Ordering::SeqCst) != term.get();
        let writing = archiver.writing.load(Ordering::SeqCst);
        let number = writing.max(archiver.newest_number(objects).await? + u64::from(is_first)) + 1;
        archiver.awaited.fetch_max(number, Ordering::SeqCst);
        archiver.point_requested.notify_one();
        Ok(number)
    }
}

impl Archiver {
    pub(super) async fn run_rounds(&self) {
        let (clock, interval) = (&self.core.clock, self.core.config.archive.interval);
        // The last point, and the term in which this node wrote it.
        let mut previous: Option<(Term, Point)> = None;
        let (mut due, mut backoff) = (clock.monotonic(), BACKOFF_MIN);
        loop {
            let wait = due.since(clock.monotonic()).min(CHECK_INTERVAL);
            if tokio::time::timeout(wait, self.point_requested.notified()).await.is_ok() {
                due = clock.monotonic();
            }
            let started = clock.monotonic();
            let controller =
                self.core.led(ShardId::CONTROLLER).filter(|_| self.core.has_level(FeatureLevel::V0_2));
            let Some(term) = controller.map(|shard| shard.leadership().term) else {
                (previous, due) = (None, started.plus(CHECK_INTERVAL));
                continue;
            };
            if started < due {
                continue;
            }
            let known = previous.take().filter(|(of, _)| *of == term).map(|(_, point)| point);
            let result = Box::pin(self.round(known)).await;
            self.writing.store(0, Ordering::SeqCst);
            if result.is_ok() {
                self.written_in.store(term.get(), Ordering::SeqCst);
            }
            self.record(&result).await;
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

    async fn round(&self, known: Option<Point>) -> Result<Point, Error> {
        self.record_url().await?;
        let objects = self.cluster_objects()?;
        // After a failure, this also keeps the nodes from pausing while the bucket is down.
        let (newest, previous) = match known {
            Some(point) => (point.number, Some(point)),
            None => self.load_newest(objects).await?,
        };
        self.core.confirmed_controller().await?;
        let number = newest + 1;
        self.writing.store(number, Ordering::SeqCst);
        let cut = self.cut().await?;
        let time = self.core.clock.wall().max(previous.as_ref().map_or(0, |point| point.time));
        let point = self.upload_cut(cut, number, time, previous).await?;
        point.create(objects).await?;
        Ok(point)
    }

    /// Records this node's URL as the cluster's. Another URL is replaced only when all members have the new one.
    async fn record_url(&self) -> Result<(), Error> {
        let (core, objects) = (&self.core, self.objects()?);
        let own = objects.url();
        core.confirmed_controller().await?;
        match core.read_controller(state::url)? {
            Some(recorded) if recorded == own => return Ok(()),
            Some(_) => {
                let request = GetReport { shards: Some(BTreeSet::new()) };
                let reports = core.gather_all(&**core, core.peers.timeout, request).await.complete()?;
                if reports.iter().any(|report| report.archive_url.as_deref() != Some(own)) {
                    return Ok(());
                }
            }
            // After the loss of all disks, `--init` can create an empty cluster with the same id. Its sweeps would delete
            // the backup.
            None if !point::numbers(objects, None).await?.is_empty() => {
                return Err(Error::Refused(format!(
                    "{own} has restore points of an earlier cluster with the id {}; restore them with \
                     `flotilla-server restore`, or set another archive.url",
                    objects.cluster()
                )));
            }
            None => {}
        }
        // Numbers continue, because a request for a point waits for one.
        let last = core.read_controller(state::progress)?.last;
        let progress = Progress { since: core.clock.wall(), last, ..Progress::default() };
        state::set(core, state::PROGRESS, Some(state::encode(&progress))).await?;
        state::set(core, state::URL, Some(own.to_owned())).await?;
        tracing::info!(url = own, "the cluster archives to this URL from now on");
        // The other nodes refuse to upload until they have the setting.
        core.spread(core.version()).await;
        Ok(())
    }

    /// The highest number that a point has had, or 0.
    pub(super) async fn newest_number(&self, objects: &Objects) -> Result<u64, Error> {
        let recorded = self.core.read_controller(state::progress)?.last.map(|point| point.number);
        Ok(point::numbers(objects, recorded).await?.pop().or(recorded).unwrap_or(0))
    }

    /// Without the newest point, all chains start again.
    async fn load_newest(&self, objects: &Objects) -> Result<(u64, Option<Point>), Error> {
        let newest = self.newest_number(objects).await?;
        if newest == 0 {
            return Ok((0, None));
        }
        match Point::load(objects, newest).await {
            Ok(point) => Ok((newest, Some(point))),
            Err(error) if error.is_loss() => {
                tracing::warn!(%error, "cannot read the last restore point; the next one is uploaded in full");
                Ok((newest, None))
            }
            Err(error) => Err(error),
        }
    }

    async fn upload_cut(
        &self,
        cut: Cut,
        number: u64,
        time: TimestampMs,
        previous: Option<Point>,
    ) -> Result<Point, Error> {
        let Cut { token, topics, coordinators, sources, nodes } = cut;
        let earlier = |shard: &ShardId| previous.as_ref().and_then(|point| point.shards.get(shard)).cloned();
        let request = |node| {
            let own = sources.iter().filter(|(_, source)| **source == Ok(node));
            UploadShards {
                token,
                point: number,
                time,
                shards: own.map(|(shard, _)| (*shard, earlier(shard))).collect(),
            }
        };
        let requests: Vec<_> = nodes.into_iter().map(|node| (node, request(node))).collect();
        let results = self.core.gather(self, UPLOAD_TIMEOUT + CHECK_INTERVAL, requests).await.results();
        let mut results: BTreeMap<_, _> = results.into_iter().collect();
        let (mut shards, mut partial) = (BTreeMap::new(), BTreeMap::new());
        for (shard, source) in sources {
            let uploaded = source.and_then(|node| match results.get_mut(&node) {
                Some(Ok(uploaded)) => {
                    uploaded.remove(&shard).unwrap_or_else(|| Err(format!("node {node} omitted it")))
                }
                Some(Err(error)) => Err(format!("node {node}: {error}")),
                None => Err(format!("node {node} did not respond")),
            });
            match uploaded {
                Ok(backup) => drop(shards.insert(shard, backup)),
                // The topics would not match an earlier state of the controller.
                Err(why) if shard == ShardId::CONTROLLER => return Err(Error::Failed(why)),
                Err(why) => {
                    shards.extend(earlier(&shard).map(|backup| (shard, backup)));
                    partial.insert(shard, why);
                }
            }
        }
        let recorded = self.core.read_controller(state::progress)?.last_complete.map(|point| point.number);
        let last_complete = previous.as_ref().map_or(recorded, |point| point.last_complete);
        let mut point = Point {
            level: self.core.read_controller(flotilla_machine::controller::Controller::level)?,
            number,
            time,
            topics,
            coordinators,
            last_complete: if partial.is_empty() { Some(number) } else { last_complete },
            shards,
            partial,
            removed: Vec::new(),
        };
        if let Some(previous) = previous {
            point.removed = self.removed_topics(previous, &point);
        }
        Ok(point)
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
        let retention = self.core.config.archive.retention.as_millis() as i64;
        previous
            .removed
            .into_iter()
            .filter(|topic| point.time - topic.time <= retention)
            .chain(gone)
            .collect()
    }

    async fn record(&self, result: &Result<Point, Error>) {
        if result.is_err() {
            self.core.metrics.archive_errors.inc();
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
                (progress.last, progress.error) = (Some(summary), None);
            }
            Err(error) => {
                if progress.error.replace(error.to_string()).is_none() {
                    tracing::warn!(%error, "cannot write a restore point; retrying");
                }
            }
        })
        .await;
    }

    /// A lost update is repeated by the next round or sweep.
    pub(super) async fn update_progress(&self, update: impl FnOnce(&mut Progress)) {
        let _turn = self.progress_turn.lock().await;
        let Ok(before) = self.core.read_controller(state::progress) else { return };
        let mut progress = before.clone();
        update(&mut progress);
        if progress != before
            && let Err(error) = state::set(&self.core, state::PROGRESS, Some(state::encode(&progress))).await
        {
            tracing::debug!(%error, "cannot record the archive's progress");
        }
    }
}
