//! The verifier: replays a restore point and reads its chunks. Operators, the regular verification, tiering and restores use it.

use super::damage::{Damaged, Finding};
use super::findings::RecordFindings;
use super::point::Point;
use super::replay::{Archive, Source, chunk_error};
use super::{Archiver, Error, PointSummary};
use crate::core::objects::SMALL_CHUNK_BYTES;
use flotilla_store::BucketError;
use flotilla_types::{Chunk, ChunkId, Offset, ShardId};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;

/// A page ends after the step that exceeds this time.
const PAGE_TIME: Duration = Duration::from_secs(2);
/// The shards, and the chunks of one shard, that are read at a time.
pub(super) const SHARDS_AT_ONCE: usize = 8;
const CHUNKS_AT_ONCE: usize = 8;
const PROBLEMS_MAX: usize = 100;

/// The result of checking some shards of a restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyPage {
    pub point: PointSummary,
    /// The shards that were checked completely, in this page and earlier ones.
    pub shards_done: u32,
    /// All shards of the point.
    pub shards: u32,
    /// The chunks that this page has checked.
    pub chunks: u64,
    /// The bytes of the entries, and of the chunks that this page has read completely.
    pub bytes: u64,
    /// The missing and corrupt objects that this page has found.
    pub problems: Vec<String>,
    /// Empty after the last page.
    pub next_page_token: String,
}

/// How much of a shard's chunks is read. Its log is always replayed.
#[derive(Clone, Copy)]
pub(super) enum Depth<'a> {
    /// Lists the chunks, and reads the suspects and the one that `choice` selects.
    Sample {
        choice: u64,
        suspects: &'a BTreeSet<(ShardId, ChunkId)>,
    },
    /// Reads the small chunks, and the indexes of the others.
    Indexes,
    Full,
}

impl Depth<'_> {
    const fn reads_all_of(self, chunk: &Chunk) -> bool {
        !matches!(self, Self::Indexes) || chunk.bytes <= SMALL_CHUNK_BYTES
    }
}

/// The result for some shards.
#[derive(Default)]
pub(super) struct Checked {
    pub chunks: u64,
    pub bytes: u64,
    /// The pieces, listings and chunks that were read.
    pub reads: u64,
    pub findings: Vec<Finding>,
    /// Where the check of the last shard's chunks continues.
    rest: Option<Offset>,
}

impl Checked {
    pub fn add(&mut self, other: Self) {
        self.chunks += other.chunks;
        self.bytes += other.bytes;
        self.reads += other.reads;
        self.findings.extend(other.findings);
        self.rest = other.rest;
    }
}

impl Archiver {
    /// Checks the point `number`, by default the newest. With `is_full`, it reads every byte of the chunks instead of their
    /// indexes.
    pub async fn verify(
        &self,
        number: Option<u64>,
        is_full: bool,
        page_token: &str,
    ) -> Result<VerifyPage, Error> {
        let objects = self.objects()?;
        let (number, mut done, mut from) = match (page_token, number) {
            ("", Some(number)) => (number, 0, Offset(0)),
            ("", None) => (self.newest_number(objects).await?, 0, Offset(0)),
            (token, _) => parse_token(token).ok_or_else(|| {
                crate::core::control::Error::invalid("page_token", token, "expected a token from this call")
            })?,
        };
        let point = match self.load_point(objects, number).await {
            Ok(point) => point,
            Err(error) => {
                self.report_unreadable(number, &error).await;
                return Err(error);
            }
        };
        let (source, depth) =
            (self.archive(objects).at(&point), if is_full { Depth::Full } else { Depth::Indexes });
        let shards: Vec<ShardId> = point.shards.keys().copied().collect();
        let (mut total, deadline) = (Checked::default(), self.core.clock.monotonic().plus(PAGE_TIME));
        let is_late = || self.core.clock.monotonic() >= deadline;
        while done < shards.len() {
            // The results after an unfinished shard are discarded, which is cheap only without full reads.
            let count = if is_full { 1 } else { SHARDS_AT_ONCE.min(shards.len() - done) };
            let mut checks = Vec::new();
            for shard in &shards[done..done + count] {
                checks.push(source.check_shard(*shard, (std::mem::take(&mut from), depth), &is_late));
            }
            for checked in join_all(checks).await {
                total.add(checked?);
                if total.rest.is_some() {
                    break;
                }
                done += 1;
            }
            if is_late() || total.findings.len() >= PROBLEMS_MAX {
                break;
            }
        }
        let mut problems: Vec<String> =
            total.findings.iter().take(PROBLEMS_MAX).map(|found| found.why.clone()).collect();
        let verified = (done >= shards.len() && point.partial.is_empty()).then(|| point.summary());
        if let Err(error) = self.report(RecordFindings { findings: total.findings, is_full, verified }).await
            && let Some(first) = problems.first_mut()
        {
            *first += &format!(" (the repair has not started: {error})");
        }
        let next =
            (done < shards.len()).then(|| format!("{number}-{done}-{}", total.rest.unwrap_or_default()));
        Ok(VerifyPage {
            point: point.summary(),
            shards_done: done as u32,
            shards: shards.len() as u32,
            chunks: total.chunks,
            bytes: total.bytes,
            problems,
            next_page_token: next.unwrap_or_default(),
        })
    }

    pub(super) async fn load_point(
        &self,
        objects: &crate::core::objects::Objects,
        number: u64,
    ) -> Result<Point, Error> {
        match Point::load(objects, number).await {
            Err(Error::Bucket(error)) if error.cause == flotilla_store::bucket::Cause::NotFound => {
                Err(Error::NoPoint(match number {
                    0 => "the archive has no restore point yet; run `flotilla archive flush`".to_owned(),
                    _ => format!(
                        "restore point {number} does not exist ({}); `flotilla archive list` shows the points",
                        error.url
                    ),
                }))
            }
            result => result,
        }
    }
}

fn parse_token(token: &str) -> Option<(u64, usize, Offset)> {
    let (point, rest) = token.split_once('-')?;
    let (done, from) = rest.split_once('-')?;
    Some((point.parse().ok()?, done.parse().ok()?, Offset(from.parse().ok()?)))
}

impl Source<'_> {
    /// Checks whole shards concurrently.
    pub async fn check_shards(self, shards: &[ShardId], depth: Depth<'_>) -> Result<Vec<Checked>, Error> {
        let mut checks = Vec::new();
        for shard in shards {
            checks.push(self.check_shard(*shard, (Offset(0), depth), &|| false));
        }
        join_all(checks).await.into_iter().collect()
    }

    async fn check_shard(
        self,
        shard: ShardId,
        (from, depth): (Offset, Depth<'_>),
        is_late: &(dyn Fn() -> bool + Sync),
    ) -> Result<Checked, Error> {
        let mut checked = Checked::default();
        let replayed = match self.replay(shard).await {
            Ok(replayed) => replayed,
            Err(error) => {
                let Some(point) = error.damaged_point() else { return Err(error) };
                return Ok(Checked { findings: vec![Finding::new(Damaged::Log(point), &error)], ..checked });
            }
        };
        let Some(replayed) = replayed else { return Ok(checked) };
        (checked.reads, checked.bytes) =
            (replayed.pieces, if from == Offset(0) { replayed.bytes } else { 0 });
        let mut chunks: Vec<Chunk> = replayed
            .state
            .partition()
            .into_iter()
            .flat_map(|of| of.chunks().iter_from(from))
            .copied()
            .collect();
        drop(replayed);
        if let Depth::Sample { choice, suspects } = depth
            && chunks.len() > 1
        {
            let chosen = chunks[(choice % chunks.len() as u64) as usize].id;
            let stored = self.archive.objects.list_chunks(shard).await?;
            chunks.retain(|&Chunk { id, .. }| {
                id == chosen || !stored.contains(&id) || suspects.contains(&(shard, id))
            });
            checked.reads += 1;
        }
        for (step, chunks) in chunks.chunks(CHUNKS_AT_ONCE).enumerate() {
            if step > 0 && is_late() {
                checked.rest = Some(chunks[0].start);
                break;
            }
            checked.chunks += chunks.len() as u64;
            checked.reads += chunks.len() as u64;
            checked.bytes +=
                chunks.iter().filter(|chunk| depth.reads_all_of(chunk)).map(|chunk| chunk.bytes).sum::<u64>();
            for (chunk, error) in self.archive.damaged_chunks(shard, chunks, depth).await? {
                let error = chunk_error(&self.point.shard_name(shard), &chunk, error);
                checked.findings.push(Finding::new(Damaged::Chunk(shard, chunk.id), &error));
            }
        }
        Ok(checked)
    }
}

impl Archive<'_> {
    /// Reads the chunks concurrently, and returns those that are missing or corrupt.
    pub async fn damaged_chunks(
        self,
        shard: ShardId,
        chunks: &[Chunk],
        depth: Depth<'_>,
    ) -> Result<Vec<(Chunk, BucketError)>, BucketError> {
        let (mut checks, mut damaged) = (Vec::new(), Vec::new());
        for chunk in chunks {
            checks.push(async move {
                if !depth.reads_all_of(chunk) {
                    return self.objects.chunk_index(shard, chunk).await.map(drop);
                }
                self.objects.verify_chunk(shard, chunk, self.budget).await
            });
        }
        for (chunk, result) in chunks.iter().zip(join_all(checks).await) {
            match result {
                Err(error) if error.is_loss() => damaged.push((*chunk, error)),
                result => result?,
            }
        }
        Ok(damaged)
    }
}
