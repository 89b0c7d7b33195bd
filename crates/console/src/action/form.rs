//! The page with an action's form.

use super::effects::are_unconfirmed;
use super::erased::{AnyAction, Definition};
use super::{CONFIRM, REVIEWED, fingerprint};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui::{self, Page, Tone};
use crate::url::Url;
use maud::{Markup, html};

/// `error` is the reason why the last submission failed.
pub(super) async fn page(
    definition: Definition,
    request: &Request,
    needs_review: bool,
    error: Option<&Error>,
) -> Result<Page, Error> {
    let fields = (definition.fields)(request).await.map_err(Error::for_read)?;
    // Without fields, the user cannot correct an error in this form.
    let action = match (definition.parse)(&request.params) {
        Err(error) if fields.is_none() => return Err(error),
        parsed => parsed.ok(),
    };
    let (mut effects, mut error_shown) = (None, error.cloned());
    let has_new_effects = error.is_some_and(are_unconfirmed);
    if let Some(action) = action.as_ref().filter(|of| needs_review || has_new_effects || of.is_destructive())
    {
        match action.dry_run(request).await.map_err(Error::for_read) {
            Ok(markup) => effects = Some(markup),
            Err(error) if fields.is_none() => return Err(error),
            Err(error) => error_shown = error_shown.or(Some(error)),
        }
    }
    // A link must not fill in the confirmation, and new effects need a new one.
    let typed = error.filter(|_| !has_new_effects).and(request.params.text(CONFIRM)).unwrap_or_default();
    let content = html! {
        @if let Some(error) = error_shown { div role="alert" { (error) } }
        (fields.unwrap_or_default())
        @if let (Some(action), Some(effects)) = (&action, &effects) {
            div.form data-dry-run { (confirmation(definition, &**action, effects, typed)) }
        }
        (buttons(definition, &request.params, effects.is_some()))
    };
    let form = ui::form(&target(definition, &request.params).to_string(), content);
    let panel = match action {
        Some(action) => ui::panel(&action.name(), form).footer(ui::command(&action.command())),
        None => ui::panel(
            definition.target.first().and_then(|name| request.params.text(name)).unwrap_or("Details"),
            form,
        ),
    };
    Ok(Page::new(definition.title, html! { div.action { (panel) } }))
}

fn confirmation(definition: Definition, action: &dyn AnyAction, effects: &Markup, typed: &str) -> Markup {
    let tone = if definition.requires_name { Tone::Warning } else { Tone::Info };
    let hint = html! { "Type " code { (ui::text(&action.name())) } " to confirm." };
    html! {
        (ui::notice(tone, "Dry run", effects))
        (ui::hidden(REVIEWED, &fingerprint(action)))
        @if definition.requires_name { (ui::field(CONFIRM, "Confirmation").value(typed).hint(hint).required().autofocus()) }
    }
}

fn buttons(definition: Definition, params: &Params, has_dry_run: bool) -> Markup {
    let label = if definition.is_destructive { "Show dry run" } else { definition.title };
    html! {
        div.inline {
            @if has_dry_run {
                button.button.danger[definition.requires_name].primary[!definition.requires_name] type="submit" data-edited-label=(label) {
                    (definition.title)
                }
            } @else {
                (ui::submit(label))
            }
            (ui::link_button("Back", &(definition.back)(params).to_string()))
        }
    }
}

fn target(definition: Definition, params: &Params) -> Url {
    let present = definition.target.iter().filter_map(|name| Some((name, params.text(name)?)));
    present.fold(Url::new(definition.path), |url, (name, value)| url.with(name, value))
}
