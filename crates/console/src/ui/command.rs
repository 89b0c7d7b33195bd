//! A `flotilla` command that the user can copy.

use maud::{Markup, html};

use super::icon::Icon;
use super::text::text;

/// `line` must already be quoted for a shell. The button copies it exactly, including its unsafe characters.
pub(crate) fn command(line: &str) -> Markup {
    html! {
        div.command {
            code { (text(line)) }
            button.icon-button.needs-script type="button" data-copy=(line) title="Copy command" {
                (Icon::Copy) (Icon::Check)
            }
        }
    }
}
