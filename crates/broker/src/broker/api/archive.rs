//! The archive: its status and restore points, and restores.

use crate::admin;
use crate::archive::restore::{FinishReport, RestoreTopic, RestoredTopic};
use crate::archive::{self, ArchiveStatus, PointPage, VerifyPage};
use crate::broker::needs::cluster;
use crate::broker::{Broker, audit};
use crate::context::Context;
use flotilla_types::{Operation, Resource, TimestampMs, TopicName};
use futures::future::BoxFuture;
use std::time::Duration;

/// How long a deletion waits for a restore point. It also leaves half of the caller's time for the deletion.
const DELETION_WAIT: Duration = Duration::from_secs(10);

impl Broker {
    /// Whether the caller may list, verify and restore the restore points.
    pub fn may_use_archive(&self, context: &Context) -> bool {
        self.core.may_use_archive(context)
    }

    /// Requires `describe` on the cluster. The problems and the restores name topics, so they require `admin`.
    #[crate::boxed]
    pub async fn archive_status(&self, context: &Context) -> Result<ArchiveStatus, admin::Error> {
        let mut status =
            self.on_archive(context, Operation::Describe, Box::pin(self.archiver.status())).await?;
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
    #[crate::boxed]
    pub async fn list_restore_points(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        (at, before): (Option<TimestampMs>, Option<u64>),
        page_size: u32,
    ) -> Result<PointPage, admin::Error> {
        self.on_archive(
            context,
            Operation::Admin,
            Box::pin(self.archiver.list(topic, (at, before), page_size)),
        )
        .await
    }

    /// Starts a restore point now. Everything that was acknowledged before is in each complete point from the returned
    /// number on, for which the caller polls the status.
    #[crate::boxed]
    pub async fn flush_archive(&self, context: &Context) -> Result<u64, admin::Error> {
        let result = self.on_archive(context, Operation::Alter, Box::pin(self.archiver.flush())).await;
        if let Some(entry) = audit::Entry::new(context, "flush_archive", [cluster(Operation::Alter)]) {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    /// Waits for a restore point if the caller may delete this topic, and the topic is archived. Returns whether both hold.
    #[crate::boxed]
    pub async fn back_up_before_deletion(&self, context: &Context, name: &TopicName) -> bool {
        let is_needed = self.core.objects.is_some()
            && self.core.may(context, Operation::Delete, &Resource::topic(name.as_str()))
            && self
                .routes()
                .topics
                .get(name)
                .is_some_and(|topic| topic.resolved.archive && !topic.is_restoring);
        if is_needed {
            let timeout = context.remaining(self.core.clock.monotonic(), 2 * DELETION_WAIT) / 2;
            self.archiver.flush_before(&format!("the deletion of topic {name}"), timeout).await;
        }
        is_needed
    }

    /// Continues with a bucket that has lost the cluster's last objects, or that another cluster has used.
    #[crate::boxed]
    pub async fn adopt_archive(&self, context: &Context) -> Result<(), admin::Error> {
        let result = self.on_archive(context, Operation::Admin, Box::pin(self.archiver.adopt())).await;
        if let Some(entry) = audit::Entry::new(context, "adopt_archive", [cluster(Operation::Admin)]) {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    /// Lets a restore point from before a forced recovery expire.
    #[crate::boxed]
    pub async fn release_restore_point(&self, context: &Context, point: u64) -> Result<(), admin::Error> {
        let result =
            self.on_archive(context, Operation::Admin, Box::pin(self.archiver.release_point(point))).await;
        if let Some(entry) = audit::Entry::new(context, "release_restore_point", [cluster(Operation::Admin)])
        {
            entry.about(point.to_string()).log(context, result.as_ref().err());
        }
        result
    }

    /// Checks a restore point, by default the newest, for a few seconds. Pass the returned token to continue.
    #[crate::boxed]
    pub async fn verify_archive(
        &self,
        context: &Context,
        point: Option<u64>,
        is_full: bool,
        page_token: &str,
    ) -> Result<VerifyPage, admin::Error> {
        self.on_archive(context, Operation::Admin, Box::pin(self.archiver.verify(point, is_full, page_token)))
            .await
    }

    /// Creates a read-only topic from a restore point. The status shows when its partitions are readable.
    #[crate::boxed]
    pub async fn restore_topic(
        &self,
        context: &Context,
        request: &RestoreTopic,
    ) -> Result<RestoredTopic, admin::Error> {
        let result =
            self.on_archive(context, Operation::Admin, Box::pin(self.archiver.restore_topic(request))).await;
        if let Some(entry) = audit::Entry::new(context, "restore_topic", [cluster(Operation::Admin)]) {
            let name = request.new_name.as_ref().unwrap_or(&request.topic);
            let about = format!("{} as {name}", request.topic);
            entry.about(about).dry_run(request.dry_run).log(context, result.as_ref().err());
        }
        result
    }

    /// Makes a restored topic or cluster writable if its partitions have their replication factors, or with `force` if
    /// they are readable. Otherwise it changes nothing, and the caller repeats it.
    #[crate::boxed]
    pub async fn finish_restore(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        force: bool,
        dry_run: bool,
    ) -> Result<FinishReport, admin::Error> {
        let result = self
            .on_archive(context, Operation::Admin, Box::pin(self.archiver.finish(topic, force, dry_run)))
            .await;
        let is_poll = !dry_run && result.as_ref().is_ok_and(|report| !report.is_finished);
        if !is_poll
            && let Some(entry) = audit::Entry::new(context, "finish_restore", [cluster(Operation::Admin)])
        {
            let about = topic.map_or("the cluster", TopicName::as_str);
            entry.about(about).dry_run(dry_run).log(context, result.as_ref().err());
        }
        result
    }

    async fn on_archive<T>(
        &self,
        context: &Context,
        operation: Operation,
        call: BoxFuture<'_, Result<T, archive::Error>>,
    ) -> Result<T, admin::Error> {
        if !self.may_use_archive(context) {
            self.core.permit(context, [cluster(operation)])?;
        }
        self.core.counted(call.await.map_err(admin::Error::from))
    }
}
