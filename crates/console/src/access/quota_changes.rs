//! The actions that set and remove quotas.

use super::fields::{self, PRINCIPAL};
use super::page::QUOTAS;
use super::warnings;
use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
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

pub(super) struct Set {
    entity: QuotaEntity,
    limits: QuotaLimits,
}

impl Set {
    /// The form, with these initial values.
    pub fn url(entity: &QuotaEntity, limits: QuotaLimits) -> Url {
        quota::options(entity, limits)
            .into_iter()
            .fold(entity_url(Self::PATH, entity), |url, (name, limit)| url.with(name, limit))
    }
}

impl Action for Set {
    const PATH: &'static str = "/console/access/quotas/set";
    const TITLE: &'static str = "Set quota";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let field = |name: &str, label: &str, hint: &str| {
            ui::field(name, label).value(fields::value(params, name)).hint(hint).render()
        };
        Ok(Some(html! {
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
        Ok(Self { limits: quota::limits(&entity, options), entity })
    }

    fn name(&self) -> String {
        self.entity.to_string()
    }

    fn command(&self) -> String {
        command_line("quota set", &self.entity, quota::options(&self.entity, self.limits))
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let before = request.broker.access_state(&request.context)?;
        let change = QuotaChange::replacing(self.entity.clone(), self.limits);
        request.broker.change_quota(&request.context, change, false).await?;
        let mut warnings = remaining::after_quota_change(&before.quotas, &self.entity, self.limits);
        if !self.entity.principal.is_empty() {
            warnings.extend(warnings::principal(request, &before, &self.entity.principal).await);
        }
        Ok(Outcome { message: format!("Set the quota of {}", self.entity), warnings, next: Url::new(QUOTAS) })
    }
}

pub(super) struct Remove {
    entity: QuotaEntity,
}

impl Remove {
    /// The quota, and the warnings about its removal.
    fn plan(&self, request: &Request) -> Result<(QuotaLimits, Vec<String>), Error> {
        let AccessState { quotas, .. } = request.broker.access_state(&request.context)?;
        let Some((_, quota)) = quotas.iter().find(|(name, _)| *name == self.entity) else {
            return Err(Error::new(Reason::NotFound, format!("no quota is set for {}", self.entity)));
        };
        Ok((*quota, remaining::after_quota_change(&quotas, &self.entity, QuotaLimits::default())))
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
        let (limits, warnings) = self.plan(request)?;
        let removed: Vec<String> = quota::options(&self.entity, limits)
            .iter()
            .map(|(name, limit)| format!("{name} {limit}"))
            .collect();
        Ok(html! {
            p { "These limits per second are removed: " (removed.join(", ")) "." }
            @for warning in &warnings { p { (ui::text(warning)) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (_, warnings) = self.plan(request)?;
        let change = QuotaChange::replacing(self.entity.clone(), QuotaLimits::default());
        request.broker.change_quota(&request.context, change, false).await?;
        Ok(Outcome {
            message: format!("Removed the quota of {}", self.entity),
            warnings,
            next: Url::new(QUOTAS),
        })
    }
}
