//! The section `quotas`.

use super::plan::{Fields, Plan};
use super::reader::{Keys, Object, Result, Section, invalid};
use super::state::Security;
use flotilla_client::Admin;
use flotilla_client::admin::Change;
use flotilla_export::yaml::document::{Line, Node};
use flotilla_input::access::principals::reject_token;
use flotilla_input::quota;
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaEntry, QuotaLimits};

pub(super) struct Quota {
    at: Line,
    entity: QuotaEntity,
    limits: QuotaLimits,
    given: Keys,
}

impl Quota {
    pub(super) fn parse(node: &Node) -> Result<Self> {
        let object = Object::new(node, &["principal", "client_id", "produce", "fetch", "requests"])?;
        let entity =
            QuotaEntity { principal: object.text("principal")?, client_id: object.text("client_id")? };
        let checked = reject_token(&entity.principal)
            .and(reject_token(&entity.client_id))
            .and_then(|()| entity.check());
        checked.map_err(|why| invalid(node.at, why))?;
        let options = [
            object.optional("produce", quota::bytes)?,
            object.optional("fetch", quota::bytes)?,
            object.optional("requests", quota::requests)?,
        ];
        if options.iter().all(Option::is_none) {
            return Err(invalid(node.at, "the quota has no limit; set `produce`, `fetch` or `requests`"));
        }
        Ok(Self { at: node.at, limits: quota::limits(&entity, options), entity, given: object.given() })
    }

    pub(super) fn name(&self) -> String {
        self.entity.to_string()
    }
}

fn with_limits(fields: Fields, entity: &QuotaEntity, limits: QuotaLimits) -> Fields {
    let explicit = quota::options(entity, limits);
    quota::NAMES.into_iter().zip(quota::texts(limits)).fold(fields, |fields, (name, text)| {
        fields.with_setting(name, Some(&text), explicit.iter().all(|(other, _)| *other != name))
    })
}

pub(super) fn export(security: &Security) -> Vec<Fields> {
    let fields = |(entity, limits): &QuotaEntry| {
        let [principal, client_id] =
            [&entity.principal, &entity.client_id].map(|name| (!name.is_empty()).then_some(name));
        with_limits(
            Fields::default().with("principal", principal).with("client_id", client_id),
            entity,
            *limits,
        )
    };
    security.quotas.iter().map(fields).collect()
}

pub(super) async fn plan(
    admin: &Admin,
    security: &Security,
    section: &Section<Quota>,
    plan: &mut Plan,
) -> Result<()> {
    let change = |entity: &QuotaEntity, limits, kept| {
        Change::Quota(QuotaChange { entity: entity.clone(), limits, kept })
    };
    for declared @ Quota { at, entity, limits, given } in &section.items {
        let fields = |limits| with_limits(Fields::default(), entity, limits);
        let before = security.quotas.iter().find(|(other, _)| other == entity).map(|(_, old)| fields(*old));
        let exists = before.is_some();
        // The cluster does not store a quota that inherits all limits.
        if (exists || *limits != QuotaLimits::default())
            && let Some(changed) = plan.declare(("quota", &declared.name()), before, (fields(*limits), given))
        {
            let kept = quota::NAMES.map(|name| exists && !changed.contains(&name));
            plan.request(admin, *at, change(entity, *limits, kept)).await?;
        }
    }
    for (entity, _) in &security.quotas {
        if section.items.iter().all(|quota| quota.entity != *entity)
            && plan.deletes("quota", &entity.to_string())
        {
            plan.request(admin, section.at, change(entity, QuotaLimits::default(), [false; 3])).await?;
        }
    }
    Ok(())
}
