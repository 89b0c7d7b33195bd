//! The section `quotas`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Object, Result, Section, invalid};
use super::state::Security;
use flotilla_export::yaml::document::{Node, NodeId};
use flotilla_input::access::principals::reject_token;
use flotilla_input::quota;
use flotilla_types::quota::{QuotaEntity, QuotaEntry, QuotaLimits};

pub(super) struct Quota {
    at: NodeId,
    entity: QuotaEntity,
    limits: QuotaLimits,
}

impl Quota {
    pub(super) fn parse(node: &Node) -> Result<Self> {
        let object = Object::new(node, &["principal", "client_id", "produce", "fetch", "requests"])?;
        let entity =
            QuotaEntity { principal: object.text("principal")?, client_id: object.text("client_id")? };
        let checked = reject_token(&entity.principal)
            .and(reject_token(&entity.client_id))
            .and_then(|()| entity.check());
        checked.map_err(|why| invalid(node.id, why))?;
        let options = [
            object.optional("produce", quota::bytes)?,
            object.optional("fetch", quota::bytes)?,
            object.optional("requests", quota::requests)?,
        ];
        let limits = quota::limits(&entity, options);
        if options.iter().all(Option::is_none) || limits == QuotaLimits::default() {
            return Err(invalid(node.id, "the quota has no limit; set `produce`, `fetch` or `requests`"));
        }
        Ok(Self { at: node.id, entity, limits })
    }

    pub(super) fn name(&self) -> String {
        self.entity.to_string()
    }
}

fn with_limits(fields: Fields, entity: &QuotaEntity, limits: QuotaLimits) -> Fields {
    let options = quota::options(entity, limits).into_iter();
    options.fold(fields, |fields, (name, text)| fields.with_setting(name, Some(text)))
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

pub(super) fn plan(security: &Security, section: &Section<Quota>, plan: &mut Plan) {
    for declared @ Quota { at, entity, limits } in &section.items {
        let fields = |limits| with_limits(Fields::default(), entity, limits);
        let before =
            security.quotas.iter().find(|(other, _)| other == entity).map(|(_, limits)| fields(*limits));
        if plan.differs("quota", &declared.name(), before, fields(*limits)) {
            plan.steps.push((*at, Step::SetQuota(entity.clone(), *limits)));
        }
    }
    for (entity, _) in &security.quotas {
        if section.items.iter().all(|quota| quota.entity != *entity)
            && plan.deletes("quota", &entity.to_string())
        {
            plan.steps.push((section.at, Step::SetQuota(entity.clone(), QuotaLimits::default())));
        }
    }
}
