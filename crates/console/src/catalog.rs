//! The catalog: topics with their owners, schemas and readers.

mod export;
mod list;
mod load;

use crate::route::{Route, Section};
use crate::ui;
use crate::url::Url;

const LIST: &str = "/console/catalog";
/// The search parameter of a [`crate::listing::Listing`].
const SEARCH: &str = "q";

pub(crate) const SECTION: Section = Section {
    label: "Catalog",
    icon: ui::Icon::Catalog,
    key: 'c',
    describes_cluster: false,
    routes: &[
        Route::get(LIST, |request| Box::pin(list::show(request))),
        Route::get(export::PATH, |request| Box::pin(export::download(request))),
    ],
};

pub(crate) fn search_url(text: &str) -> Url {
    Url::new(LIST).with(SEARCH, text)
}
