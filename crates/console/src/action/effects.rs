//! The steps of every [`Change`]: the node's dry run, the list of its effects, and the confirmation of exactly those.

use crate::error::Error;
use crate::request::Request;
use crate::ui;
use flotilla_broker::{Change, ChangeResult};
use flotilla_types::effect::{Confirm, Effect, UNCONFIRMED};
use http::StatusCode;
use maud::{Markup, html};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The hidden field with the IDs of the displayed effects, percent-encoded and comma-separated.
pub(super) const EFFECTS: &str = "effects";

/// The effects for a form, and the result that the change would have.
pub(crate) async fn review(request: &Request, change: Change) -> Result<(Markup, ChangeResult), Error> {
    let changed = request.broker.change(&request.context, change, Confirm::DryRun).await?;
    let encode = |effect: &Effect| utf8_percent_encode(&effect.id, NON_ALPHANUMERIC).to_string();
    let ids: Vec<String> = changed.effects.iter().map(encode).collect();
    let effects = html! {
        @if ids.is_empty() {
            p { "This deletes no data now." }
        } @else {
            p { "This will:" }
            ul { @for effect in &changed.effects { li data-effect=(effect.kind.name()) { (ui::text(&effect.message)) } } }
        }
        (ui::hidden(EFFECTS, &ids.join(",")))
    };
    Ok((effects, changed.result))
}

/// Makes the change, unless it has an effect that the submitted form did not display.
pub(crate) async fn apply(request: &Request, change: Change) -> Result<ChangeResult, Error> {
    let ids = request.params.text(EFFECTS).into_iter().flat_map(|ids| ids.split(','));
    let ids = ids.map(|id| percent_decode_str(id).decode_utf8_lossy().into_owned()).collect();
    match request.broker.change(&request.context, change, Confirm::Effects(ids)).await.map_err(Error::from) {
        Err(mut error) if are_unconfirmed(&error) => {
            "the effects have changed since the dry run".clone_into(&mut error.failure.message);
            Err(error
                .with_status(StatusCode::CONFLICT)
                .with_remedy("Nothing was changed. Review the new effects."))
        }
        changed => Ok(changed?.result),
    }
}

/// An error counts as none, because [`apply`] reports it too, and that attempt is audited.
pub(super) async fn exist(request: &Request, change: Change) -> bool {
    let changed = request.broker.change(&request.context, change, Confirm::DryRun).await;
    changed.is_ok_and(|changed| !changed.effects.is_empty())
}

pub(super) fn are_unconfirmed(error: &Error) -> bool {
    error.failure.metadata.iter().any(|(key, _)| *key == UNCONFIRMED)
}
