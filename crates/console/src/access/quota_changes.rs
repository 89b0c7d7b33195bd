//! The actions that set and remove quotas.

use super::fields::{self, PRINCIPAL};
use super::page::QUOTAS;
use super::warnings;
use crate::action::{Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::Change;
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::remaining;
use flotilla_input::quota::{self, NAMES};
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaLimits};
use flotilla_types::{Reason, shell};
use maud::{Markup, Render, html};

const CLIENT_ID: &str = "client_id";
const PRODUCE: &str = NAMES[0];
const FETCH: &str = NAMES[1];
const REQUESTS: &str = NAMES[2];
/// The hidden field with the initial values of a form that edits a quota, as a query. Unchanged limits are not sent.
const INITIAL: &str = "initial";

pub(super) fn entity_url(path: &'static str, entity: &QuotaEntity) -> Url {
    let parts = [(PRINCIPAL, &entity.principal), (CLIENT_ID, &entity.client_id)];
    parts
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .fold(Url::new(path), |url, (name, value)| url.with(name, value))
}

fn parse_entity(params: &Params) -> Result<QuotaEntity, Error> {
    fields::reject_tokens(params)?;
    let entity = QuotaEntity::new(fields::value(params, PRINCIPAL).trim(), fields::value(params, CLIENT_ID));
    entity.check().map_err(Error::invalid)?;
    Ok(entity)
}

fn command_line(path: &str, entity: &QuotaEntity, limits: Vec<(&'static str, String)>) -> String {
    let all = std::iter::once(("client-id", entity.client_id.clone())).chain(limits);
    let flags: Vec<_> = all
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (format!("--{name}"), value))
        .collect();
    let options: Vec<_> = flags.iter().map(|(flag, value)| (flag.as_str(), Some(value.as_str()))).collect();
    let principal = (!entity.principal.is_empty()).then_some(entity.principal.as_str());
    shell::command(path, principal.as_slice(), &options)
}

pub(super) struct Set(QuotaChange);

impl Set {
    /// The form, with these initial values.
    pub fn url(entity: &QuotaEntity, limits: QuotaLimits) -> Url {
        let options = quota::options(entity, limits).into_iter();
        let url = options.fold(entity_url(Self::PATH, entity), |url, (name, limit)| url.with(name, limit));
        let text = url.to_string();
        url.with(INITIAL, text.split_once('?').unwrap_or_default().1)
    }
}

impl Action for Set {
    const PATH: &'static str = "/console/access/quotas/set";
    const TITLE: &'static str = "Set quota";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;
    const REQUIRES_NAME: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let field = |name: &str, label: &str, hint: &str| {
            ui::field(name, label).value(fields::value(params, name)).hint(hint).render()
        };
        Ok(Some(html! {
            (ui::hidden(INITIAL, fields::value(params, INITIAL)))
            div.fields {
                (field(PRINCIPAL, "Principal", "A name, or * for every principal without its own limit."))
                (field(CLIENT_ID, "Kafka client ID", "Optional. An ID, or * for each one. Needs no principal."))
            }
            div.fields {
                (field(PRODUCE, "Produce", "Bytes per second and node, such as 10MiB."))
                (field(FETCH, "Fetch", "Bytes per second and node, such as 50MiB."))
            }
            (field(REQUESTS, "Requests", "Per second and node. Produced batches, heartbeats and console pages count."))
            p.muted {
                "A limit can also be " code { "inherit" } " or " code { "unlimited" } ". "
                "A blank one is unlimited, or inherited if the quota has a client ID."
            }
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(QUOTAS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let entity = parse_entity(params)?;
        let options = [
            params.optional_with(PRODUCE, quota::bytes)?,
            params.optional_with(FETCH, quota::bytes)?,
            params.optional_with(REQUESTS, quota::requests)?,
        ];
        if options.iter().all(Option::is_none) || quota::limits(&entity, options) == QuotaLimits::default() {
            return Err(Error::invalid("expected at least one limit")
                .with_remedy("Enter a limit, or remove the quota."));
        }
        let initial = Params::default().decode(fields::value(params, INITIAL).as_bytes())?;
        let is_same = |name| initial.text(name) == params.text(name);
        let kept = NAMES.map(|name| is_same(PRINCIPAL) && is_same(CLIENT_ID) && is_same(name));
        Ok(Self(QuotaChange { limits: quota::limits(&entity, options), entity, kept }))
    }

    fn name(&self) -> String {
        self.0.entity.to_string()
    }

    fn command(&self) -> String {
        command_line(
            "quota set",
            &self.0.entity,
            NAMES.into_iter().zip(quota::texts(self.0.limits)).collect(),
        )
    }

    fn change(&self) -> Option<Change> {
        Some(Change::Quota(self.0.clone()))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (QuotaChange { entity, limits, .. }, before) =
            (&self.0, request.broker.access_state(&request.context)?);
        effects::apply(request, Change::Quota(self.0.clone())).await?;
        let mut warnings = remaining::after_quota_change(&before.quotas, entity, *limits);
        if !entity.principal.is_empty() {
            warnings.extend(warnings::principal(request, &before, &entity.principal).await);
        }
        Ok(Outcome { message: format!("Set the quota of {entity}"), warnings, next: Url::new(QUOTAS) })
    }
}

pub(super) struct Remove {
    entity: QuotaEntity,
}

impl Remove {
    /// The removal, and the warnings about it.
    fn plan(&self, request: &Request) -> Result<(Change, Vec<String>), Error> {
        let AccessState { quotas, .. } = request.broker.access_state(&request.context)?;
        if quotas.iter().all(|(name, _)| *name != self.entity) {
            return Err(Error::new(Reason::NotFound, format!("no quota is set for {}", self.entity)));
        }
        let change = Change::Quota(QuotaChange::replacing(self.entity.clone(), QuotaLimits::default()));
        Ok((change, remaining::after_quota_change(&quotas, &self.entity, QuotaLimits::default())))
    }
}

impl Action for Remove {
    const PATH: &'static str = "/console/access/quotas/remove";
    const TITLE: &'static str = "Remove quota";
    const TARGET: &'static [&'static str] = &[PRINCIPAL, CLIENT_ID];
    const IS_DESTRUCTIVE: bool = true;
    const REQUIRES_NAME: bool = false;

    fn back(_: &Params) -> Url {
        Url::new(QUOTAS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { entity: parse_entity(params)? })
    }

    fn name(&self) -> String {
        self.entity.to_string()
    }

    fn command(&self) -> String {
        command_line("quota remove", &self.entity, Vec::new())
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (change, warnings) = self.plan(request)?;
        let (effects, _) = effects::review(request, change).await?;
        Ok(html! { (effects) @for warning in &warnings { p { (ui::text(warning)) } } })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (change, warnings) = self.plan(request)?;
        effects::apply(request, change).await?;
        Ok(Outcome {
            message: format!("Removed the quota of {}", self.entity),
            warnings,
            next: Url::new(QUOTAS),
        })
    }
}
