//! Search, sorting and pagination of a table. Their state is in the parameters `q`, `sort` and `page`.

use crate::error::Error;
use crate::request::Request;
use crate::ui::{self, Column};
use maud::{Markup, html};
use std::cmp::Ordering;
use std::num::NonZeroUsize;

const ROWS_PER_PAGE: usize = 100;
const SEARCH: &str = "q";
const SORT: &str = "sort";
const PAGE: &str = "page";

/// The name of a sort key and its ascending order. In a URL, a leading `-` reverses the order.
pub(crate) type SortKey<T> = (&'static str, fn(&T, &T) -> Ordering);

pub(crate) struct Listing<'a, T> {
    request: &'a Request,
    /// Lowercase.
    words: Vec<String>,
    key: SortKey<T>,
    is_descending: bool,
    /// Starts at 1.
    page: usize,
}

impl<'a, T> Listing<'a, T> {
    /// The first key is the default.
    pub fn new(request: &'a Request, keys: &[SortKey<T>]) -> Result<Self, Error> {
        let params = &request.params;
        let sort = params.optional_with(SORT, |text| {
            let name = text.strip_prefix('-').unwrap_or(text);
            keys.iter().find(|key| key.0 == name).map(|key| (*key, name != text)).ok_or_else(|| {
                let names: Vec<&str> = keys.iter().map(|key| key.0).collect();
                format!("expected one of {}", names.join(", "))
            })
        })?;
        let (key, is_descending) = sort.unwrap_or((keys[0], false));
        let words =
            params.text(SEARCH).unwrap_or_default().split_whitespace().map(str::to_lowercase).collect();
        let page = params.optional::<NonZeroUsize>(PAGE)?.map_or(1, NonZeroUsize::get);
        Ok(Self { request, words, key, is_descending, page })
    }

    /// Whether a row's text contains every word of the search, ignoring case.
    pub fn matches(&self, text: impl FnOnce() -> String) -> bool {
        self.words.is_empty() || {
            let text = text().to_lowercase();
            self.words.iter().all(|word| text.contains(word.as_str()))
        }
    }

    /// The search box. Submitting it keeps the order and the parameters in `kept`.
    pub fn search(&self, path: &str, label: &str, kept: &[&str]) -> Markup {
        let params = &self.request.params;
        let controls = html! {
            (ui::search(SEARCH, label, params.text(SEARCH).unwrap_or_default()))
            @for name in kept.iter().copied().chain([SORT]) {
                @if let Some(value) = params.text(name) { (ui::hidden(name, value)) }
            }
        };
        ui::toolbar(path, controls)
    }

    /// Links that set the parameter `name`. Each option is a value and its label, and the first is the default.
    pub fn filter(&self, label: &str, name: &str, options: &[(&str, &str)]) -> Markup {
        let current = self.request.params.text(name).unwrap_or(options[0].0);
        let links: Vec<_> = options
            .iter()
            .map(|&(value, caption)| (caption, self.first_page(name, value), value == current))
            .collect();
        ui::segments(label, &links)
    }

    /// Makes a column sortable. `sort` is the order after the first click, such as `name` or `-size`.
    pub fn sortable(&self, column: Column, sort: &str) -> Column {
        let name = sort.trim_start_matches('-');
        let current = (name == self.key.0).then_some(self.is_descending);
        let next = match current {
            None => sort.to_owned(),
            Some(true) => name.to_owned(),
            Some(false) => format!("-{name}"),
        };
        column.sortable(self.first_page(SORT, &next), current)
    }

    /// Sorts the rows, keeping the order of equal ones. Returns the requested page, or the last one if it is beyond the
    /// end, and the pagination for a panel's footer.
    pub fn page<'r>(&self, mut rows: Vec<&'r T>) -> (Vec<&'r T>, Markup) {
        let compare = self.key.1;
        rows.sort_by(|a, b| if self.is_descending { compare(b, a) } else { compare(a, b) });
        let total = rows.len();
        if total == 0 {
            return (rows, Markup::default());
        }
        let page = self.page.min(total.div_ceil(ROWS_PER_PAGE));
        let (start, end) = ((page - 1) * ROWS_PER_PAGE, total.min(page * ROWS_PER_PAGE));
        let [first, last, all] = [start + 1, end, total].map(|count| ui::number(count as u64));
        let link = |number: usize| self.request.url.clone().with(PAGE, number);
        let (previous, next) = ((page > 1).then(|| link(page - 1)), (end < total).then(|| link(page + 1)));
        (rows[start..end].to_vec(), ui::pagination(format!("{first}–{last} of {all}"), previous, next))
    }

    fn first_page(&self, name: &str, value: &str) -> String {
        self.request.url.clone().without(PAGE).with(name, value).to_string()
    }
}
