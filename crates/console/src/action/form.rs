//! The page with an action's form.

use super::{Action, CONFIRM, REVIEWED, fingerprint};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui::{self, Page, Tone};
use crate::url::Url;
use maud::{Markup, html};

/// `error` is the reason why the last submission failed.
pub(super) async fn page<A: Action>(request: &Request, error: Option<&Error>) -> Result<Page, Error> {
    let fields = A::fields(request).await.map_err(Error::for_read)?;
    // Without fields, the user cannot correct an error in this form.
    let action = match A::parse(&request.params) {
        Err(error) if fields.is_none() => return Err(error),
        parsed => parsed.ok(),
    };
    let (mut effects, mut error_shown) = (None, error.cloned());
    if let Some(action) = action.as_ref().filter(|action| action.is_destructive()) {
        match action.dry_run(request).await.map_err(Error::for_read) {
            Ok(markup) => effects = Some(markup),
            Err(error) if fields.is_none() => return Err(error),
            Err(error) => error_shown = error_shown.or(Some(error)),
        }
    }
    // A link must not fill in the confirmation.
    let typed = error.and(request.params.text(CONFIRM)).unwrap_or_default();
    let content = html! {
        @if let Some(error) = error_shown { div role="alert" { (error) } }
        (fields.unwrap_or_default())
        @if let (Some(action), Some(effects)) = (&action, &effects) {
            div.form data-dry-run { (confirmation(action, effects, typed)) }
        }
        (buttons::<A>(&request.params, effects.is_some()))
    };
    let form = ui::form(&target::<A>(&request.params).to_string(), content);
    let panel = match action {
        Some(action) => ui::panel(&action.name(), form).footer(ui::command(&action.command())),
        None => {
            ui::panel(A::TARGET.first().and_then(|name| request.params.text(name)).unwrap_or("Details"), form)
        }
    };
    Ok(Page::new(A::TITLE, html! { div.action { (panel) } }))
}

fn confirmation<A: Action>(action: &A, effects: &Markup, typed: &str) -> Markup {
    let tone = if A::REQUIRES_NAME { Tone::Warning } else { Tone::Info };
    let hint = html! { "Type " code { (ui::text(&action.name())) } " to confirm." };
    html! {
        (ui::notice(tone, "Dry run", effects))
        (ui::hidden(REVIEWED, &fingerprint(action)))
        @if A::REQUIRES_NAME { (ui::field(CONFIRM, "Confirmation").value(typed).hint(hint).required().autofocus()) }
    }
}

fn buttons<A: Action>(params: &Params, has_dry_run: bool) -> Markup {
    let label = if A::IS_DESTRUCTIVE { "Show dry run" } else { A::TITLE };
    html! {
        div.inline {
            @if has_dry_run {
                button.button.danger[A::REQUIRES_NAME].primary[!A::REQUIRES_NAME] type="submit" data-edited-label=(label) {
                    (A::TITLE)
                }
            } @else {
                (ui::submit(label))
            }
            (ui::link_button("Back", &A::back(params).to_string()))
        }
    }
}

fn target<A: Action>(params: &Params) -> Url {
    let present = A::TARGET.iter().filter_map(|name| Some((name, params.text(name)?)));
    present.fold(Url::new(A::PATH), |url, (name, value)| url.with(name, value))
}
