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
use flotilla_input::rate;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{Quota, Reason, shell};
use maud::{Markup, Render, html};

const PRODUCE: &str = "produce";
const FETCH: &str = "fetch";
const REQUESTS: &str = "requests";

/// The name of each field and option, and its value unless it is unlimited.
pub(super) fn limits(quota: Quota) -> [(&'static str, Option<String>); 3] {
    let bytes = |limit: u64| (limit > 0).then(|| ByteSize(limit).to_string());
    [
        (PRODUCE, bytes(quota.produce_bytes)),
        (FETCH, bytes(quota.fetch_bytes)),
        (REQUESTS, (quota.requests > 0).then(|| quota.requests.to_string())),
    ]
}

pub(super) struct Set {
    principal: String,
    quota: Quota,
}

impl Set {
    /// The form, with these initial values.
    pub fn url(principal: &str, quota: Quota) -> Url {
        let present = limits(quota).into_iter().filter_map(|(name, limit)| Some((name, limit?)));
        present
            .fold(Url::new(Self::PATH), |url, (name, limit)| url.with(name, limit))
            .with(PRINCIPAL, principal)
    }
}

impl Action for Set {
    const PATH: &'static str = "/console/access/quotas/set";
    const TITLE: &'static str = "Set quota";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let limit = |name: &str, label: &str, hint: &str| {
            ui::field(name, label)
                .value(fields::value(params, name))
                .placeholder("Unlimited")
                .hint(hint)
                .render()
        };
        Ok(Some(html! {
            (fields::principal_field(params, "A name, or * for every principal without its own quota."))
            div.fields {
                (limit(PRODUCE, "Produce", "Bytes per second and node, such as 10MiB."))
                (limit(FETCH, "Fetch", "Bytes per second and node, such as 50MiB."))
            }
            (limit(REQUESTS, "Requests", "Per second and node. Produced batches, heartbeats and console pages count."))
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(QUOTAS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let principal = fields::parse_principal(params)?;
        let quota = Quota {
            produce_bytes: params.optional_with(PRODUCE, parse_bytes)?.unwrap_or(0),
            fetch_bytes: params.optional_with(FETCH, parse_bytes)?.unwrap_or(0),
            requests: params.optional_with(REQUESTS, rate::requests)?.map_or(0, u64::from),
        };
        if quota == Quota::default() {
            return Err(Error::invalid("expected at least one limit")
                .with_remedy("Enter a limit, or remove the quota."));
        }
        Ok(Self { principal, quota })
    }

    fn name(&self) -> String {
        self.principal.clone()
    }

    fn command(&self) -> String {
        let flags = limits(self.quota).map(|(name, limit)| (format!("--{name}"), limit));
        let options: Vec<_> = flags
            .iter()
            .map(|(flag, limit)| (flag.as_str(), limit.as_deref()))
            .filter(|(_, limit)| limit.is_some())
            .collect();
        shell::command("quota set", &[&self.principal], &options)
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let before = request.broker.access_state(&request.context)?;
        request.broker.set_quota(&request.context, self.principal.clone(), self.quota).await?;
        let mut warnings = remaining::after_quota_change(&before.quotas, &self.principal, Some(self.quota));
        warnings.extend(warnings::principal(request, &before, &self.principal).await);
        Ok(Outcome {
            message: format!("Set the quota of {}", self.principal),
            warnings,
            next: Url::new(QUOTAS),
        })
    }
}

fn parse_bytes(text: &str) -> Result<u64, String> {
    match rate::bytes(text)? {
        0 => Err("expected a size greater than 0, or a blank field for no limit".to_owned()),
        bytes => Ok(bytes),
    }
}

pub(super) struct Remove {
    principal: String,
}

impl Remove {
    /// The quota, and the warnings about its removal.
    fn plan(&self, request: &Request) -> Result<(Quota, Vec<String>), Error> {
        let AccessState { quotas, .. } = request.broker.access_state(&request.context)?;
        let Some((_, quota)) = quotas.iter().find(|(name, _)| *name == self.principal) else {
            return Err(Error::new(
                Reason::NotFound,
                format!("no quota is set for principal {}", self.principal),
            ));
        };
        Ok((*quota, remaining::after_quota_change(&quotas, &self.principal, None)))
    }
}

impl Action for Remove {
    const PATH: &'static str = "/console/access/quotas/remove";
    const TITLE: &'static str = "Remove quota";
    const TARGET: &'static [&'static str] = &[PRINCIPAL];
    const IS_DESTRUCTIVE: bool = true;
    const REQUIRES_NAME: bool = false;

    fn back(_: &Params) -> Url {
        Url::new(QUOTAS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self { principal: fields::parse_principal(params)? })
    }

    fn name(&self) -> String {
        self.principal.clone()
    }

    fn command(&self) -> String {
        shell::command("quota remove", &[&self.principal], &[])
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (quota, warnings) = self.plan(request)?;
        let removed: Vec<String> = limits(quota)
            .into_iter()
            .filter_map(|(name, limit)| Some(format!("{name} {}/s", limit?)))
            .collect();
        Ok(html! {
            p { "These limits are removed: " (removed.join(", ")) "." }
            @for warning in &warnings { p { (ui::text(warning)) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (_, warnings) = self.plan(request)?;
        request.broker.set_quota(&request.context, self.principal.clone(), Quota::default()).await?;
        Ok(Outcome {
            message: format!("Removed the quota of {}", self.principal),
            warnings,
            next: Url::new(QUOTAS),
        })
    }
}
