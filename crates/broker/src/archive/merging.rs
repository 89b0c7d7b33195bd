//! Selects the small remote chunks of a partition that are replaced with one, so that reads and restores of a slow topic need few
//! requests at any age.
//!
//! The number of such chunks, and of the uploads of each record, grows only logarithmically.

use flotilla_types::Chunk;
use flotilla_types::topic::ResolvedSettings;

/// The number of chunks in one merge.
const CHUNKS_MIN: usize = 8;
const CHUNKS_MAX: usize = 128;
/// A chunk of this size already fills a request.
const BYTES_MAX: u64 = 4 << 20;
/// Remote chunks expire as a whole, so a merged one covers at most this share of its topic's retention.
const CHUNKS_PER_RETENTION: u32 = 10;

/// The limits on a merged chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    bytes: u64,
    span_ms: i64,
}

impl Limits {
    pub fn new(settings: &ResolvedSettings, chunk_bytes: u64) -> Self {
        let share =
            settings.retention_bytes.map_or(u64::MAX, |bytes| bytes / u64::from(CHUNKS_PER_RETENTION));
        Self {
            bytes: BYTES_MAX.min(chunk_bytes).min(share),
            span_ms: settings
                .retention
                .map_or(i64::MAX, |keep| (keep / CHUNKS_PER_RETENTION).as_millis() as i64),
        }
    }

    /// The first run of adjacent chunks that is worth merging. None of them has more than half of its size, so a record is
    /// uploaded again only when its chunk doubles.
    pub fn select(self, chunks: &[Chunk]) -> Option<&[Chunk]> {
        let mut runs = (0..chunks.len()).map(|first| self.fitting(&chunks[first..]));
        runs.find(|run| {
            let bytes: u64 = run.iter().map(|chunk| chunk.bytes).sum();
            run.len() >= CHUNKS_MIN && run.iter().all(|chunk| 2 * chunk.bytes <= bytes)
        })
    }

    /// The longest prefix within the limits. It ends at a gap, and at a reset of the log time.
    fn fitting(self, chunks: &[Chunk]) -> &[Chunk] {
        let (mut bytes, mut end, mut times) = (0, chunks[0].start, None);
        let fits = |chunk: &&Chunk| {
            bytes += chunk.bytes;
            if chunk.records > 0 {
                let (first, last) = times.unwrap_or((chunk.first_append_time, i64::MIN));
                times = Some((first, chunk.last_append_time));
                if chunk.first_append_time < last
                    || chunk.last_append_time.saturating_sub(first) > self.span_ms
                {
                    return false;
                }
            }
            bytes <= self.bytes && chunk.start == std::mem::replace(&mut end, chunk.end)
        };
        &chunks[..chunks.iter().take(CHUNKS_MAX).take_while(fits).count()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Offset;

    /// Seals 2,000 chunks of 1,000 bytes, one per millisecond, and merges after each.
    #[test]
    fn chunks_stay_few_and_within_the_limits_and_are_rewritten_rarely() {
        for (bytes, span_ms, most) in
            [(BYTES_MAX, i64::MAX, 16), (100_000, i64::MAX, 40), (BYTES_MAX, 17, 130)]
        {
            let (mut chunks, mut rewritten) = (Vec::new(), 0);
            for number in 0..2000 {
                chunks.push(Chunk {
                    start: Offset(number),
                    end: Offset(number + 1),
                    first_append_time: number as i64,
                    last_append_time: number as i64,
                    bytes: 1000,
                    records: 1,
                    ..Chunk::default()
                });
                while let Some(run) = (Limits { bytes, span_ms }).select(&chunks) {
                    let (Chunk { end, last_append_time, .. }, count) = (run[run.len() - 1], run.len());
                    let merged =
                        Chunk { end, last_append_time, bytes: run.iter().map(|of| of.bytes).sum(), ..run[0] };
                    assert!(merged.bytes <= bytes && last_append_time - merged.first_append_time <= span_ms);
                    rewritten += merged.bytes;
                    let first = chunks.partition_point(|chunk| chunk.start < merged.start);
                    chunks.splice(first..first + count, [merged]);
                }
            }
            assert!(
                chunks.len() <= most && rewritten <= 6 * 2_000_000,
                "{} chunks, {rewritten} bytes",
                chunks.len()
            );
        }
    }
}
