//! Changes to the cluster. Every action is a form that shows the equivalent command, runs with the user's permissions and is
//! audited. If it is destructive, or the node reports effects, it also shows a dry run and requires the resource's name.
//!
//! The confirmation form contains a hash of the command, so a user who edits a field gets a new dry run first. The result is
//! stored on the node and referenced by a cookie, so a link cannot forge it.

pub(crate) mod effects;
mod erased;
mod form;

pub(crate) use erased::Definition;

use crate::audit::ActionEntry;
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Page, Tone};
use crate::url::Url;
use flotilla_broker::Change;
use flotilla_types::{Reason, Token, TokenId};
use http::StatusCode;
use maud::{Markup, Render, html};
use xxhash_rust::xxh3::xxh3_64;

/// The field in which the user types the resource's name.
const CONFIRM: &str = "confirm";
/// The hidden field that identifies the command whose dry run was displayed.
const REVIEWED: &str = "reviewed";
/// The hidden field that identifies the warnings of that dry run.
const WARNED: &str = "warned";

/// A validated request for a change.
pub(crate) trait Action: Sized + Send + Sync + 'static {
    /// The path of the form and of its submission.
    const PATH: &'static str;
    /// The heading and the label of the button.
    const TITLE: &'static str;
    /// The query parameters that identify the resource. Other parameters are initial values of fields.
    const TARGET: &'static [&'static str];
    const IS_DESTRUCTIVE: bool;
    /// Whether the user confirms a dry run by typing the name. Otherwise, submitting the form again is enough.
    const REQUIRES_NAME: bool = true;

    /// The editable fields, if any, with their values from `request.params`.
    fn fields(_request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(Ok(None))
    }

    /// The page to return to without submitting.
    fn back(params: &Params) -> Url;

    fn parse(params: &Params) -> Result<Self, Error>;

    /// The resource's name, for the confirmation and the audit log.
    fn name(&self) -> String;

    /// The equivalent command, from [`flotilla_types::shell::command`]. It must include every field.
    fn command(&self) -> String;

    /// What the dry run depends on. Overridden if the command can omit a field.
    fn reviewed_input(&self) -> String {
        self.command()
    }

    /// Overridden by an action that is destructive only with certain values.
    fn is_destructive(&self) -> bool {
        Self::IS_DESTRUCTIVE
    }

    /// The change that the node makes. If it has effects, the user confirms them even if the action is not destructive.
    fn change(&self) -> Option<Change> {
        None
    }

    /// Describes the action without making it. By default, these are the effects of [`Action::change`].
    fn dry_run(&self, request: &Request) -> impl Future<Output = Result<Markup, Error>> + Send {
        async move {
            let Some(change) = self.change() else { return Ok(Markup::default()) };
            Ok(effects::review(request, change).await?.0)
        }
    }

    fn run(&self, request: &Request) -> impl Future<Output = Result<Outcome, Error>> + Send;

    /// The token that a successful run has created.
    fn issued(&self) -> Option<IssuedToken> {
        None
    }
}

/// A secret, which appears only in the action's notice.
pub(crate) struct IssuedToken {
    pub token: Token,
    pub replaces: Option<TokenId>,
}

pub(crate) struct Outcome {
    pub message: String,
    pub warnings: Vec<String>,
    /// The page that displays the message.
    pub next: Url,
}

/// The result of an action, displayed once.
pub(crate) struct Notice {
    pub outcome: Outcome,
    pub issued: Option<IssuedToken>,
    command: String,
}

impl Render for Notice {
    fn render(&self) -> Markup {
        let Outcome { message, warnings, .. } = &self.outcome;
        let tone = if warnings.is_empty() { Tone::Good } else { Tone::Warning };
        let body = html! {
            @if let Some(issued) = &self.issued {
                p { "Copy the token now. The cluster stores only its hash, so it cannot be shown again." }
                div data-secret { (ui::code("New token", issued.token.reveal())) }
            }
            @for warning in warnings { p { (ui::text(warning)) } }
            (ui::command(&self.command))
        };
        html! { div data-outcome role="status" { (ui::notice(tone, message, body)) } }
    }
}

pub(crate) enum Submission {
    Completed(Notice),
    /// The form, with a dry run that the user has not seen yet.
    NeedsReview(Page),
    /// The form, with the submitted values.
    Failed(Page, Error),
}

pub(crate) fn require_writable(request: &Request) -> Result<(), Error> {
    if request.is_read_only {
        let message =
            "the console is read-only for anonymous users, because listen.web is not a loopback address";
        return Err(Error::new(Reason::PermissionDenied, message)
            .with_remedy("Enable authentication and sign in, or use the flotilla command."));
    }
    Ok(())
}

/// Warnings for a dry run that depend on the cluster's state. See [`require_warned`].
pub(crate) fn warned(warnings: &Markup) -> Markup {
    html! { (warnings) (ui::hidden(WARNED, &hash(&warnings.0))) }
}

/// Fails if the action now has warnings that its dry run did not show.
pub(crate) fn require_warned(request: &Request, warnings: &Markup) -> Result<(), Error> {
    if warnings.0.is_empty() || request.params.text(WARNED) == Some(hash(&warnings.0).as_str()) {
        return Ok(());
    }
    Err(Error::invalid("the cluster has changed since the dry run")
        .with_status(StatusCode::CONFLICT)
        .with_remedy("Nothing was changed. Review the new warnings."))
}

pub(crate) async fn show(definition: Definition, request: &Request) -> Result<Response, Error> {
    require_writable(request)?;
    Ok(form::page(definition, request, false, None).await?.into())
}

pub(crate) async fn submit(definition: Definition, request: &Request) -> Result<Submission, Error> {
    let mut needs_review = false;
    let result = match (definition.parse)(&request.params) {
        Ok(action) => {
            // Submitted IDs must come from the dry run of this input.
            needs_review = action.is_destructive() || request.params.text(effects::EFFECTS).is_some();
            if let Some(change) = action.change().filter(|_| !needs_review) {
                needs_review = effects::exist(request, change).await;
            }
            if needs_review && request.params.text(REVIEWED) != Some(fingerprint(&*action).as_str()) {
                return form::page(definition, request, true, None).await.map(Submission::NeedsReview);
            }
            run(definition, &*action, request, needs_review).await
        }
        Err(error) => Err(error),
    };
    match result {
        Ok(notice) => Ok(Submission::Completed(notice)),
        Err(error) => match form::page(definition, request, needs_review, Some(&error)).await {
            Ok(page) => Ok(Submission::Failed(page, error)),
            Err(_) => Err(error),
        },
    }
}

async fn run(
    definition: Definition,
    action: &dyn erased::AnyAction,
    request: &Request,
    is_reviewed: bool,
) -> Result<Notice, Error> {
    let (name, typed) = (action.name(), request.params.text(CONFIRM).unwrap_or_default());
    if definition.requires_name && is_reviewed && typed.trim() != name.trim() {
        return Err(Error::invalid(format!("the confirmation is {typed:?}, expected {name:?}")));
    }
    let entry = ActionEntry::start(&request.context, definition.path, name);
    let result = action.run(request).await;
    // A failed action may have been applied in part.
    request.broker.invalidate_group_lags();
    entry.finish(result.as_ref().err());
    Ok(Notice { outcome: result?, issued: action.issued(), command: action.command() })
}

fn fingerprint(action: &dyn erased::AnyAction) -> String {
    hash(&action.reviewed_input())
}

fn hash(text: &str) -> String {
    format!("{:016x}", xxh3_64(text.as_bytes()))
}
