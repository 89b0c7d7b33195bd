//! Pagination of lists that are ordered by name. A page token is the last name of the previous page.

const PAGE_DEFAULT: u32 = 100;
pub(crate) const PAGE_MAX: u32 = 1000;

/// The size of a page. A request for 0 items gets the default.
pub(crate) fn page_size(requested: u32) -> u32 {
    if requested == 0 { PAGE_DEFAULT } else { requested.min(PAGE_MAX) }
}

/// Merges one page of each shard, with whether that shard has more items. Returns a page and its `next_page_token`.
/// Request a full page from each shard, because one shard may contain all of the first items.
pub(crate) fn merge_pages<T>(
    pages: impl Iterator<Item = (Vec<T>, bool)>,
    size: u32,
    name: impl Fn(&T) -> &str,
) -> (Vec<T>, String) {
    let (pages, more): (Vec<Vec<T>>, Vec<bool>) = pages.unzip();
    let mut items: Vec<T> = pages.into_iter().flatten().collect();
    items.sort_by(|a, b| name(a).cmp(name(b)));
    let more = more.contains(&true) || items.len() > size as usize;
    items.truncate(size as usize);
    let token = items.last().filter(|_| more).map(|last| name(last).to_owned());
    (items, token.unwrap_or_default())
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessPage<T> {
    /// The items, ordered by id.
    pub items: Vec<T>,
    /// The token for the next page. Empty on the last page.
    pub next_page_token: String,
}
