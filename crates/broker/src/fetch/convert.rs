//! Converts the batches of a page to the format of their reader. Size limits apply to the converted batches.

use super::read::Page;
use super::source::ReadRequest;
use super::tail::Converted;
use super::{Error, FetchedBatch, Reader};
use flotilla_types::{BatchFormat, ShardId};
use std::sync::Arc;

impl Reader {
    /// Returns as much of the page in `format` as fits `range`. Batches that have this format are not copied.
    pub(super) async fn convert(
        &self,
        page: Page,
        range: ReadRequest,
        format: BatchFormat,
    ) -> Result<Page, Error> {
        if page.batches.iter().all(|batch| batch.header.format() == format) {
            return Ok(page);
        }
        let bytes: usize = page.batches.iter().map(FetchedBatch::weight).sum();
        if bytes < self.config.check_inline_bytes.get()
            && !page.batches.iter().any(FetchedBatch::is_compressed)
        {
            return convert_page(&self.tail.converted, page, range, format);
        }
        let tail = Arc::clone(&self.tail);
        let converted = self.pool.run(move || convert_page(&tail.converted, page, range, format)).await;
        converted.map_err(|full| Error::Overloaded(full.0))?
    }
}

fn convert_page(
    cache: &Converted,
    mut page: Page,
    range: ReadRequest,
    format: BatchFormat,
) -> Result<Page, Error> {
    let mut bytes = 0;
    for batch in std::mem::take(&mut page.batches) {
        let pieces: Arc<[FetchedBatch]> = if batch.header.format() == format {
            Arc::from([batch])
        } else {
            convert_cached(cache, range.shard, &batch)?
        };
        for piece in pieces.iter().filter(|piece| piece.end_offset() > range.from) {
            bytes += piece.weight();
            if bytes > range.room && !(range.one_fits && page.batches.is_empty()) {
                page.end = piece.base_offset.max(range.from);
                return Ok(page);
            }
            page.batches.push(piece.clone());
        }
    }
    Ok(page)
}

fn convert_cached(
    cache: &Converted,
    shard: ShardId,
    batch: &FetchedBatch,
) -> Result<Arc<[FetchedBatch]>, Error> {
    if let Some(pieces) = cache.get(shard, batch) {
        return Ok(pieces);
    }
    let converted = batch.convert();
    let pieces: Arc<[FetchedBatch]> = converted
        .map_err(|error| Error::Corrupt { shard, at: batch.base_offset, why: error.to_string() })?
        .into();
    cache.insert(shard, batch, Arc::clone(&pieces));
    Ok(pieces)
}
