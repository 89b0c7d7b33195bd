//! Checks that a restore point can be restored, by replaying it and reading its chunks.

use super::point::Point;
use super::replay::Source;
use super::{Archiver, Error, PointSummary};
use flotilla_types::{Chunk, Offset, ShardId};
use futures::future::join_all;
use std::time::Duration;

/// A page ends after the step that exceeds this time.
const PAGE_TIME: Duration = Duration::from_secs(2);
/// The shards, and the chunks of one shard, that are read at a time.
const SHARDS_AT_ONCE: usize = 8;
const CHUNKS_AT_ONCE: usize = 4;
const PROBLEMS_MAX: usize = 100;

/// The result of checking some shards of a restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyPage {
    /// The point.
    pub point: PointSummary,
    /// The shards that were checked completely, in this page and earlier ones.
    pub shards_done: u32,
    /// All shards of the point.
    pub shards: u32,
    /// The chunks that this page has checked.
    pub chunks: u64,
    /// The bytes of the entries and the chunks that this page covers.
    pub bytes: u64,
    /// The missing and corrupt objects that this page has found.
    pub problems: Vec<String>,
    /// Empty after the last page.
    pub next_page_token: String,
}

/// The result for one shard.
#[derive(Default)]
struct Checked {
    chunks: u64,
    bytes: u64,
    problems: Vec<String>,
    /// Where the check of its chunks continues.
    rest: Option<Offset>,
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
        let point = self.load_point(objects, number).await?;
        let source = Source { objects, point: &point, pool: &self.core.pool };
        let shards: Vec<ShardId> = point.shards.keys().copied().collect();
        let (mut total, deadline) = (Checked::default(), self.core.clock.monotonic().plus(PAGE_TIME));
        let is_late = || self.core.clock.monotonic() >= deadline;
        while done < shards.len() {
            // The results after an unfinished shard are discarded, which is cheap only without full reads.
            let count = if is_full { 1 } else { SHARDS_AT_ONCE.min(shards.len() - done) };
            let mut checks = Vec::new();
            for shard in &shards[done..done + count] {
                checks.push(check_shard(source, *shard, (std::mem::take(&mut from), is_full), &is_late));
            }
            for checked in join_all(checks).await {
                let Checked { chunks, bytes, problems, rest } = checked?;
                (total.chunks, total.bytes, total.rest) = (total.chunks + chunks, total.bytes + bytes, rest);
                total.problems.extend(problems);
                if rest.is_some() {
                    break;
                }
                done += 1;
            }
            if is_late() || total.problems.len() >= PROBLEMS_MAX {
                break;
            }
        }
        total.problems.truncate(PROBLEMS_MAX);
        let next =
            (done < shards.len()).then(|| format!("{number}-{done}-{}", total.rest.unwrap_or_default()));
        Ok(VerifyPage {
            point: point.summary(),
            shards_done: done as u32,
            shards: shards.len() as u32,
            chunks: total.chunks,
            bytes: total.bytes,
            problems: total.problems,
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

async fn check_shard(
    source: Source<'_>,
    shard: ShardId,
    (from, is_full): (Offset, bool),
    is_late: &(impl Fn() -> bool + Sync),
) -> Result<Checked, Error> {
    let mut checked = Checked::default();
    let replayed = match source.replay(shard, None).await {
        Ok(replayed) => replayed,
        Err(error) if error.is_loss() => return Ok(Checked { problems: vec![error.to_string()], ..checked }),
        Err(error) => return Err(error),
    };
    let Some(replayed) = replayed else { return Ok(checked) };
    checked.bytes = if from == Offset(0) { replayed.bytes } else { 0 };
    let chunks: Vec<Chunk> =
        replayed.state.partition().into_iter().flat_map(|of| of.chunks().iter_from(from)).copied().collect();
    for (step, chunks) in chunks.chunks(CHUNKS_AT_ONCE).enumerate() {
        if step > 0 && is_late() {
            checked.rest = Some(chunks[0].start);
            break;
        }
        let mut checks = Vec::new();
        for chunk in chunks {
            checks.push(check_chunk(source, shard, chunk, is_full));
        }
        for (chunk, result) in chunks.iter().zip(join_all(checks).await) {
            (checked.chunks, checked.bytes) = (checked.chunks + 1, checked.bytes + chunk.bytes);
            match result {
                Err(error) if error.is_loss() => checked.problems.push(error.to_string()),
                result => result?,
            }
        }
    }
    Ok(checked)
}

async fn check_chunk(source: Source<'_>, shard: ShardId, chunk: &Chunk, is_full: bool) -> Result<(), Error> {
    let result = if is_full {
        source.objects.verify_chunk(shard, chunk).await
    } else {
        source.objects.chunk_index(shard, chunk).await.map(drop)
    };
    result.map_err(|error| source.chunk_error(shard, chunk, error.into()))
}
