//! The output of a handler.

use crate::ui::Page;
use crate::url::Url;

pub(crate) enum Response {
    /// Content for the layout.
    Page(Box<Page>),
    /// A redirect with status 303.
    Redirect(Url),
    /// A file that the browser saves and never displays.
    Download { name: String, bytes: Vec<u8> },
}

impl From<Page> for Response {
    fn from(page: Page) -> Self {
        Self::Page(Box::new(page))
    }
}
