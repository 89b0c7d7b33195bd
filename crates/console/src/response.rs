//! The output of a handler.

use crate::url::Url;
use http::StatusCode;
use maud::Markup;

/// What a handler returns.
pub enum Response {
    /// Content for the layout.
    Page(Page),
    /// HTML without the layout, which the script inserts into a page.
    Fragment(Markup),
    /// A redirect with status 303.
    Redirect(Url),
    /// A file that the browser saves and never displays.
    Download {
        /// The suggested file name.
        name: String,
        /// The content.
        bytes: Vec<u8>,
    },
}

/// The main content of a document.
pub struct Page {
    pub(crate) title: String,
    pub(crate) body: Markup,
    pub(crate) status: StatusCode,
}

impl Page {
    /// A page with status 200. `title` names the browser tab, and `body` contains the heading.
    pub fn new(title: impl Into<String>, body: Markup) -> Self {
        Self { title: title.into(), body, status: StatusCode::OK }
    }
}

impl From<Page> for Response {
    fn from(page: Page) -> Self {
        Self::Page(page)
    }
}
