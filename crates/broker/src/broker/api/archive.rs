//! The archive: its status and restore points, and restores.

use crate::admin::{self, Trim};
use crate::archive::restore::{FinishReport, RestoreTopic, RestoredTopic};
use crate::archive::{self, ArchiveStatus, PointPage, VerifyPage};
use crate::broker::Broker;
use crate::broker::audit::{Fields, values};
use crate::broker::needs::{Need, cluster, manage_cluster};
use crate::context::Context;
use flotilla_types::{Permission, TimestampMs, TopicName};
use std::time::Duration;

/// How long a deletion waits for a restore point. It also leaves half of the caller's time for the deletion.
const DELETION_WAIT: Duration = Duration::from_secs(10);

#[crate::operations]
impl Broker {
    /// Whether the caller may list, verify and restore the restore points.
    #[exempt("it only evaluates the caller's own access")]
    pub fn may_use_archive(&self, context: &Context) -> bool {
        self.core.may_use_archive(context)
    }

    /// Requires `describe` on the cluster. The problems and the restores name topics, so they require `admin`.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn archive_status(&self, context: &Context) -> Result<ArchiveStatus, admin::Error> {
        let mut status = self.archived(self.archiver.status().await)?;
        if !self.may_use_archive(context) {
            let hidden = "the details require admin on the cluster";
            if !status.problems.is_empty() {
                status.problems = vec![format!("problems: {}; {hidden}", status.problems.len())];
            }
            status.warnings.clear();
            status.last_point.iter_mut().for_each(|point| point.problems.clear());
            status.restores.retain(|restore| restore.topic.is_none());
        }
        Ok(status)
    }

    /// Lists restore points, newest first: those below the number `before` and at or before the time `at`.
    #[gate(needs = [self.archive_need(context)])]
    pub async fn list_restore_points(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        (at, before): (Option<TimestampMs>, Option<u64>),
        page_size: u32,
    ) -> Result<PointPage, admin::Error> {
        self.archived(self.archiver.list(topic, (at, before), page_size).await)
    }

    /// Starts a restore point now. Everything that was acknowledged before is in each complete point from the returned
    /// number on, for which the caller polls the status.
    #[gate(needs = manage_cluster(), audit)]
    pub async fn flush_archive(&self, context: &Context) -> Result<u64, admin::Error> {
        self.archived(self.archiver.flush().await)
    }

    /// Waits for a restore point if the caller may delete this topic, and the topic is archived. Returns whether both hold.
    #[exempt("it is a step of `delete_topic`")]
    pub async fn back_up_before_deletion(&self, context: &Context, name: &TopicName) -> bool {
        let is_needed = self.core.objects.is_some()
            && self.core.permit(context, self.needs_to_delete(context, name)).is_ok()
            && self
                .routes()
                .topics
                .get(name)
                .is_some_and(|topic| topic.resolved.archive && !topic.is_read_only());
        if is_needed {
            self.back_up(context, &format!("the deletion of topic {name}")).await;
        }
        is_needed
    }

    /// Waits for a restore point, unless this node knows that the last one has the records.
    pub(super) async fn back_up_before_trim(&self, context: &Context, trims: &[Trim]) {
        let routes = self.routes();
        let lacks_records = |trim: &Trim| {
            let (topic, placed) = routes.find(&trim.topic, trim.partition, None).ok()?;
            let archived = self.core.archived_end(topic, placed.shard).filter(|_| !topic.is_read_only())?;
            let end = trim.before.or_else(|| Some(self.core.led(placed.shard)?.progress().high_watermark));
            Some(end.is_none_or(|end| end > archived))
        };
        if let Some(trim) = trims.iter().find(|trim| lacks_records(trim) == Some(true)) {
            self.back_up(context, &format!("a trim of topic {}", trim.topic)).await;
        }
    }

    async fn back_up(&self, context: &Context, action: &str) {
        let timeout = context.remaining(self.core.clock.monotonic(), 2 * DELETION_WAIT) / 2;
        self.archiver.flush_before(action, timeout).await;
    }

    /// Continues with a bucket that has lost the cluster's last objects, or that another cluster has used.
    #[gate(needs = [self.archive_need(context)], audit)]
    pub async fn adopt_archive(&self, context: &Context) -> Result<(), admin::Error> {
        self.archived(self.archiver.adopt().await)
    }

    /// Makes the cluster read-only. After `grace`, it writes its last restore point, for which the caller polls the status.
    #[gate(needs = [self.archive_need(context)], audit)]
    pub async fn retire_cluster(&self, context: &Context, grace: Duration) -> Result<(), admin::Error> {
        self.archived(self.archiver.retire(grace).await)
    }

    /// Makes a retired cluster writable again. If it has a successor, that requires `force`.
    #[gate(needs = [self.archive_need(context)], audit, new = Fields::new().with("force", force))]
    pub async fn resume_cluster(&self, context: &Context, force: bool) -> Result<(), admin::Error> {
        self.archived(self.archiver.resume(force).await)
    }

    /// Lets a restore point from before a forced recovery expire.
    #[gate(needs = [self.archive_need(context)], audit, about = point)]
    pub async fn release_restore_point(&self, context: &Context, point: u64) -> Result<(), admin::Error> {
        self.archived(self.archiver.release_point(point).await)
    }

    /// Checks a restore point, by default the newest, for a few seconds. Pass the returned token to continue.
    #[gate(needs = [self.archive_need(context)])]
    pub async fn verify_archive(
        &self,
        context: &Context,
        point: Option<u64>,
        is_full: bool,
        page_token: &str,
    ) -> Result<VerifyPage, admin::Error> {
        self.archived(self.archiver.verify(point, is_full, page_token).await)
    }

    /// Creates a read-only topic from a restore point. The status shows when its partitions are readable.
    #[gate(needs = [self.archive_need(context)],
        audit,
        about = format!("{} as {}", request.topic, request.new_name.as_ref().unwrap_or(&request.topic)),
        dry_run = request.dry_run, new = values::restore(request))]
    pub async fn restore_topic(
        &self,
        context: &Context,
        request: &RestoreTopic,
    ) -> Result<RestoredTopic, admin::Error> {
        self.archived(self.archiver.restore_topic(request).await)
    }

    /// Makes a restored topic or cluster writable if its partitions have their replication factors, or with `force` if
    /// they are readable. Otherwise it changes nothing, and the caller repeats it.
    #[gate(needs = [self.archive_need(context)],
        audit, about = topic.map_or("the cluster", TopicName::as_str), dry_run = dry_run,
        new = Fields::new().with("force", force))]
    pub async fn finish_restore(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        force: bool,
        dry_run: bool,
    ) -> Result<FinishReport, admin::Error> {
        let report = self.archived(self.archiver.finish(topic, force, dry_run).await)?;
        if !dry_run && !report.is_finished {
            audit.skip();
        }
        Ok(report)
    }

    /// An anonymous caller never has `Admin`, but may use the archive where authentication is not required.
    fn archive_need(&self, context: &Context) -> Need<'static> {
        cluster(if self.core.sees_all(context) { Permission::Alter } else { Permission::Admin })
    }

    fn archived<T>(&self, result: Result<T, archive::Error>) -> Result<T, admin::Error> {
        self.core.counted(result.map_err(admin::Error::from))
    }
}
