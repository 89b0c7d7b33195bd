//! The section `acls`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Object, Result, Section, invalid, parsed};
use super::state::{Caller, Security};
use flotilla_export::yaml::document::{Node, NodeId};
use flotilla_input::access::principals::reject_token;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect};
use flotilla_types::{Permission, ResourceClass, ResourcePattern};
use std::collections::BTreeMap;

const EFFECTS: [(&str, Effect); 2] = [("allow", Effect::Allow), ("deny", Effect::Deny)];

/// The operations that are allowed and denied, by principal and resource.
type Rules = BTreeMap<(String, ResourcePattern), [AclOperations; 2]>;

pub(super) struct Rule {
    at: NodeId,
    key: (String, ResourcePattern),
    operations: [AclOperations; 2],
}

impl Rule {
    pub(super) fn parse(node: &Node) -> Result<Self> {
        let object = Object::new(node, &["principal", "resource", "allow", "deny"])?;
        let principal: String = object.required("principal", str::parse)?;
        reject_token(&principal).map_err(|why| invalid(node.id, why))?;
        let (key, mut operations) =
            ((principal, object.required("resource", str::parse)?), [AclOperations::default(); 2]);
        for ((name, _), all) in EFFECTS.into_iter().zip(&mut operations) {
            for operation in object.list(name)? {
                *all = all.and(parsed("operation", operation, str::parse)?);
            }
        }
        if acls(&key, operations).next().is_none() {
            return Err(invalid(node.id, "the ACL has no operations; list them under `allow` or `deny`"));
        }
        acls(&key, operations).try_for_each(|acl| acl.check()).map_err(|why| invalid(node.id, why))?;
        Ok(Self { at: node.id, key, operations })
    }

    pub(super) fn name(&self) -> String {
        name_of(&self.key)
    }
}

fn name_of((principal, resource): &(String, ResourcePattern)) -> String {
    format!("{principal} {resource}")
}

fn acls(key: &(String, ResourcePattern), operations: [AclOperations; 2]) -> impl Iterator<Item = Acl> {
    let each = EFFECTS.into_iter().zip(operations).filter(|(_, operations)| !operations.is_empty());
    each.map(|((_, effect), operations)| Acl {
        principal: key.0.clone(),
        resource: key.1.clone(),
        effect,
        operations,
    })
}

fn rules(security: &Security) -> Rules {
    let mut rules = Rules::new();
    for acl in &security.acls {
        let both = rules.entry((acl.principal.clone(), acl.resource.clone())).or_default();
        both[usize::from(acl.effect == Effect::Deny)] = acl.operations;
    }
    rules
}

fn with_operations(fields: Fields, [allowed, denied]: [AclOperations; 2]) -> Fields {
    fields.with("allow", allowed.names()).with("deny", denied.names())
}

pub(super) fn export(security: &Security) -> Vec<Fields> {
    let fields = |((principal, resource), operations)| {
        with_operations(Fields::default().with("principal", principal).with("resource", resource), operations)
    };
    rules(security).into_iter().map(fields).collect()
}

/// Plans one commit, which must be the last step because it may restrict the caller.
pub(super) fn plan(security: &Security, section: &Section<Rule>, plan: &mut Plan) -> Result<()> {
    let (before, mut changes) = (rules(security), AclChanges::default());
    let mut after = before.clone();
    let fields = |operations| with_operations(Fields::default(), operations);
    for rule in &section.items {
        let old = after.insert(rule.key.clone(), rule.operations);
        plan.differs("acl", &rule.name(), old.map(fields), fields(rule.operations));
    }
    after.retain(|key, _| {
        section.items.iter().any(|rule| rule.key == *key) || !plan.deletes("acl", &name_of(key))
    });
    for (from, to, list) in [(&before, &after, &mut changes.remove), (&after, &before, &mut changes.add)] {
        for (key, [allowed, denied]) in from {
            let other = to.get(key).copied().unwrap_or_default();
            list.extend(acls(key, [allowed.without(other[0]), denied.without(other[1])]));
        }
    }
    let is_demoted =
        |principal: &str| is_administrator(&before, principal) && !is_administrator(&after, principal);
    match &security.caller {
        Caller::Principal(name) if is_demoted(name) => {
            let own = section
                .items
                .iter()
                .find(|rule| rule.key.0 == *name && rule.key.1.class() == ResourceClass::Cluster);
            let why = format!("this would remove your own admin permission, as principal {name}");
            let remedy = "declare it, or apply the file as another administrator";
            return Err(invalid(own.map_or(section.at, |rule| rule.at), format!("{why}; {remedy}")));
        }
        Caller::Unknown => {
            let mut principals: Vec<&String> =
                before.keys().chain(after.keys()).map(|(name, _)| name).collect();
            principals.sort();
            principals.dedup();
            plan.warnings.extend(principals.into_iter().filter(|name| is_demoted(name)).map(|name| {
                format!("principal {name} loses admin on the cluster; if that is you, you cannot undo this")
            }));
        }
        _ => {}
    }
    if changes != AclChanges::default() {
        plan.steps.push((section.at, Step::ChangeAcls(changes)));
    }
    Ok(())
}

fn is_administrator(rules: &Rules, principal: &str) -> bool {
    let own = rules.iter().filter(|((name, resource), _)| {
        resource.class() == ResourceClass::Cluster && [principal, "*"].contains(&name.as_str())
    });
    own.clone().any(|(_, [allowed, _])| allowed.granted(ResourceClass::Cluster).has(Permission::Admin))
        && !own
            .into_iter()
            .any(|(_, [_, denied])| denied.denied(ResourceClass::Cluster).has(Permission::Admin))
}
