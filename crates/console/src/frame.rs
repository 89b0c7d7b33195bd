//! The data that the layout displays around a page.

use crate::url::Url;
use flotilla_types::NodeId;

pub(crate) struct Frame {
    /// The node that serves the console.
    pub node: NodeId,
    /// Empty unless the request is authenticated.
    pub navigation: Vec<NavigationEntry>,
    /// The principal. `None` for an anonymous user.
    pub user: Option<String>,
    pub can_sign_in: bool,
    pub can_sign_out: bool,
    pub is_read_only: bool,
    pub theme: Theme,
    /// The page to return to after signing in or choosing a theme.
    pub url: Url,
    pub notice: Option<Notice>,
}

pub(crate) struct NavigationEntry {
    pub label: &'static str,
    pub icon: &'static str,
    pub path: &'static str,
    pub is_current: bool,
}

/// The result of an action, displayed once on the next page.
pub(crate) struct Notice {
    pub message: String,
    pub warnings: Vec<String>,
    /// The equivalent `flotilla` command.
    pub command: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Theme {
    System,
    Light,
    Dark,
}

impl Theme {
    pub const ALL: [Self; 3] = [Self::System, Self::Light, Self::Dark];

    pub fn name(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Light => "light",
            Self::Dark => "dark",
        }
    }
}
