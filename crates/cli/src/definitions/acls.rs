//! The section `acls`, together with the ACLs that `workers` and `senders` stand for.

use super::grants::Grants;
use super::plan::{Fields, Plan};
use super::reader::{Keys, Object, Result, Section, invalid, parsed, refused};
use super::state::{Caller, Security};
use flotilla_client::Admin;
use flotilla_client::admin::Change;
use flotilla_export::yaml::document::{Line, Node};
use flotilla_input::access::principals::reject_token;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect};
use flotilla_types::{Permission, ResourceClass, ResourcePattern};
use std::collections::{BTreeMap, BTreeSet};

const EFFECTS: [(&str, Effect); 2] = [("allow", Effect::Allow), ("deny", Effect::Deny)];

/// The operations that are allowed and denied.
type Lists = [AclOperations; 2];
/// By principal and resource.
type Rules = BTreeMap<(String, ResourcePattern), Lists>;

pub(super) struct Rule {
    at: Line,
    key: (String, ResourcePattern),
    operations: Lists,
    given: Keys,
}

impl Rule {
    pub(super) fn parse(node: &Node) -> Result<Self> {
        let object = Object::new(node, &["principal", "resource", "allow", "deny"])?;
        let principal: String = object.required("principal", str::parse)?;
        reject_token(&principal).map_err(|why| invalid(node.at, why))?;
        let (key, mut operations) =
            ((principal, object.required("resource", str::parse)?), [AclOperations::default(); 2]);
        for ((name, _), all) in EFFECTS.into_iter().zip(&mut operations) {
            for operation in object.list(name)? {
                *all = all.and(parsed("operation", operation, str::parse)?);
            }
        }
        if object.node("allow").or(object.node("deny")).is_none() {
            return Err(invalid(node.at, "the ACL has no operations; list them under `allow` or `deny`"));
        }
        acls(&key, operations).try_for_each(|acl| acl.check()).map_err(|why| invalid(node.at, why))?;
        Ok(Self { at: node.at, key, operations, given: object.given() })
    }

    pub(super) fn name(&self) -> String {
        name_of(&self.key)
    }

    /// Replaces the lists of `base` that the rule has.
    fn merge(&self, base: Lists) -> Lists {
        [0, 1]
            .map(|list| if self.given.contains(EFFECTS[list].0) { self.operations[list] } else { base[list] })
    }
}

fn name_of((principal, resource): &(String, ResourcePattern)) -> String {
    format!("{principal} {resource}")
}

fn acls(key: &(String, ResourcePattern), operations: Lists) -> impl Iterator<Item = Acl> {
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

fn with_operations(fields: Fields, [allowed, denied]: Lists) -> Fields {
    fields.with("allow", allowed.names()).with("deny", denied.names())
}

pub(super) fn export(security: &Security) -> Vec<Fields> {
    let fields = |((principal, resource), operations)| {
        with_operations(Fields::default().with("principal", principal).with("resource", resource), operations)
    };
    rules(security).into_iter().map(fields).collect()
}

/// Plans one commit, which must be the last step because it may restrict the caller. Without the section, the grants only
/// add operations, because the other ACLs may belong to another file.
pub(super) async fn plan(
    admin: &Admin,
    security: &Security,
    (section, grants): (Option<&Section<Rule>>, &Grants),
    plan: &mut Plan,
) -> Result<()> {
    let (before, mut all, mut effects) = (rules(security), AclChanges::default(), Vec::new());
    let mut after = before.clone();
    let listed = section.map_or(&[][..], |section| &section.items);
    let start = section.map(|section| section.at).or(grants.first_line()).unwrap_or_default();
    let mut seen = BTreeSet::new();
    let keys = listed.iter().map(|rule| &rule.key).chain(grants.allowed.keys()).chain(before.keys());
    for key in keys.filter(|key| seen.insert(*key)) {
        let (rule, grant) = (listed.iter().find(|rule| rule.key == *key), grants.allowed.get(key));
        let old = before.get(key).copied().unwrap_or_default();
        let merge = |base: Option<&Lists>| {
            let base = if section.is_some() { base.copied().unwrap_or_default() } else { old };
            let [allowed, denied] = rule.map_or(base, |rule| rule.merge(base));
            [grant.map_or(allowed, |(_, granted)| allowed.and(*granted)), denied]
        };
        let new = if rule.is_none() && grant.is_none() {
            if section.is_none() && plan.prunes && grants.resources.contains(&key.1) && !old[0].is_empty() {
                let why = "because the file has no section `acls`; `acls: []` prunes all undeclared ACLs";
                plan.warnings.push(format!("ACL {} is not pruned, {why}", name_of(key)));
            }
            if section.is_some() && plan.deletes("acl", &name_of(key)) { Lists::default() } else { old }
        } else if before.contains_key(key) || merge(None) != old {
            let fields = |operations: &Lists| with_operations(Fields::default(), *operations);
            plan.declare_with(("acl", &name_of(key)), before.get(key), merge, fields).0
        } else {
            old
        };
        if new != old {
            let only = |a: Lists, b: Lists| acls(key, [a[0].without(b[0]), a[1].without(b[1])]).collect();
            // A dry run of each entry attributes the effects to it.
            let own = AclChanges { add: only(new, old), remove: only(old, new) };
            all.add.extend(own.add.clone());
            all.remove.extend(own.remove.clone());
            let at = rule.map(|rule| rule.at).or(grant.map(|(at, _)| *at)).unwrap_or(start);
            effects.extend(plan.dry_run(admin, &Change::Acls(own)).await.map_err(refused(at))?);
            after.insert(key.clone(), new);
        }
    }
    let is_demoted =
        |principal: &str| is_administrator(&before, principal) && !is_administrator(&after, principal);
    match &security.caller {
        Caller::Principal(name) if is_demoted(name) => {
            let own = listed
                .iter()
                .find(|rule| rule.key.0 == *name && rule.key.1.class() == ResourceClass::Cluster);
            let why = format!("this would remove your own admin permission, as principal {name}");
            let remedy = "declare it, or apply the file as another administrator";
            return Err(invalid(own.map_or(start, |rule| rule.at), format!("{why}; {remedy}")));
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
    if all != AclChanges::default() {
        plan.push(start, Change::Acls(all), &effects);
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
