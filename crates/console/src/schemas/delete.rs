//! The action that deletes one version of a subject, or all of them.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::subject_page::{self, DETAIL, LIST, SUBJECT, VERSION};
use crate::url::Url;
use crate::{group_page, ui};
use flotilla_broker::admin;
use flotilla_broker::schemas::DeleteSchema;
use flotilla_types::plural::counted;
use flotilla_types::{SchemaVersion, SubjectName, shell};
use http::StatusCode;
use maud::{Markup, html};
use std::collections::BTreeSet;

const PERMANENT: &str = "permanent";
/// The hidden field with the versions of the dry run.
const PLANNED: &str = "planned";

pub(super) struct Delete(DeleteSchema);

impl Delete {
    pub fn url(subject: &SubjectName, is_permanent: bool) -> Url {
        let url = subject_page::url(Self::PATH, subject);
        if is_permanent { url.with(PERMANENT, true) } else { url }
    }

    fn effects(&self, request: &Request) -> Result<Markup, Error> {
        let registry = subject_page::registry(request)?;
        let versions = registry.plan_deletion(&self.0).map_err(|error| {
            let is_blocked = matches!(error, admin::Error::Refused(_));
            let error = Error::from(error);
            if is_blocked { error.with_status(StatusCode::CONFLICT) } else { error }
        })?;
        let (info, history) = (registry.describe(&self.0.subject)?, registry.history(&self.0.subject)?);
        let remaining =
            history.into_iter().rfind(|(number, is_deleted)| !is_deleted && !versions.contains(number));
        let latest = remaining.map_or_else(|| "none".to_owned(), |(number, _)| number.to_string());
        Ok(html! {
            (ui::properties(html! {
                (ui::property("Versions to delete", list(&versions)))
                (ui::property("Latest version afterwards", latest))
                @if !info.topics.is_empty() { (ui::property("Affected topics", group_page::topic_links(request, info.topics.iter()))) }
            }))
            (ui::hidden(PLANNED, &list(&versions)))
        })
    }
}

impl Action for Delete {
    const PATH: &'static str = "/console/schemas/delete";
    const TITLE: &'static str = "Delete schema";
    const TARGET: &'static [&'static str] = &[SUBJECT, VERSION, PERMANENT];
    const IS_DESTRUCTIVE: bool = true;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(Self::parse(&request.params).map(|Self(delete)| {
            let consequence = if delete.permanent {
                "After a permanent deletion, the version's records can no longer be decoded. This cannot be undone."
            } else {
                "After a soft deletion, producers can no longer use the version, but its records can still be decoded."
            };
            Some(html! { p { (consequence) } })
        }))
    }

    fn back(params: &Params) -> Url {
        subject_page::back(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self(DeleteSchema {
            subject: params.required(SUBJECT)?,
            version: subject_page::version(params, VERSION)?,
            permanent: params.optional(PERMANENT)?.unwrap_or(false),
        }))
    }

    fn name(&self) -> String {
        let subject = &self.0.subject;
        self.0.version.map_or_else(|| subject.to_string(), |version| format!("{subject}@{version}"))
    }

    fn command(&self) -> String {
        shell::command(
            "schema delete",
            &[&self.name()],
            self.0.permanent.then_some(("--permanent", None)).as_slice(),
        )
    }

    fn dry_run(&self, request: &Request) -> impl Future<Output = Result<Markup, Error>> + Send {
        std::future::ready(self.effects(request))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let Request { broker, context, params, .. } = request;
        let DeleteSchema { subject, permanent, .. } = &self.0;
        let versions = list(&broker.view_registry(context).await?.plan_deletion(&self.0)?);
        if params.text(PLANNED) != Some(versions.as_str()) {
            let message = format!("the versions of {subject} have changed since the dry run");
            return Err(Error::invalid(message).with_remedy("Review the new dry run and confirm again."));
        }
        let deleted = broker.delete_schema(context, self.0.clone()).await?;
        let verb = if *permanent { "Permanently deleted" } else { "Soft-deleted" };
        let message = format!("{verb} {} of {subject}", counted(deleted.len(), "version"));
        let exists = subject_page::registry(request).is_ok_and(|registry| registry.describe(subject).is_ok());
        let next = if exists { subject_page::url(DETAIL, subject) } else { Url::new(LIST) };
        Ok(Outcome { message, warnings: Vec::new(), next })
    }
}

fn list(versions: &BTreeSet<SchemaVersion>) -> String {
    versions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
