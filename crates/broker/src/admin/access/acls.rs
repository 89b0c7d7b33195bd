//! Changes, lists and checks ACLs.

use super::anonymous::has_anonymous_user;
use super::{Admin, Change, Error, ListAccess};
use crate::access::{allowed_by, denied_by};
use crate::context::Context;
use crate::core::AccessPage;
use crate::forward::Component;
use crate::schemas::Readers;
use flotilla_machine::controller::{EVERYBODY, RULES_MAX};
use flotilla_types::access::{Acl, AclChanges, Effect, Verdict};
use flotilla_types::principal::{ANONYMOUS, KAFKA_ANONYMOUS};
use flotilla_types::{
    LogIndex, NodeId, Operation, Operations, Permission, Principal, Resource, ResourceClass, ResourcePattern,
    SubjectName,
};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of changes in one commit. Kafka's tools send one for each operation of an ACL.
pub const ACL_CHANGES_MAX: usize = 4 * RULES_MAX;

/// An ACL as the calls that know only native operations and no deny see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// A name, or `*` for all principals.
    pub principal: String,
    /// The resources that it applies to.
    pub resource: ResourcePattern,
    /// The allowed operations.
    pub operations: Operations,
}

impl Rule {
    /// The rule with the most similar native operations; `None` for a deny, and if there are none.
    pub fn listing(acl: &Acl) -> Option<Self> {
        let operations = acl.operations.listed_as();
        (acl.effect == Effect::Allow && !operations.is_empty()).then(|| Self {
            principal: acl.principal.clone(),
            resource: acl.resource.clone(),
            operations,
        })
    }

    /// See [`Acl::id`].
    pub fn id(&self) -> String {
        Acl::from(self.clone()).id()
    }

    /// Parses an id. The result has all operations.
    pub fn from_id(id: &str) -> Option<Self> {
        let (resource, principal) = id.split_once('/')?;
        Some(Self {
            principal: principal.to_owned(),
            resource: percent_decode_str(resource).decode_utf8().ok()?.parse().ok()?,
            operations: Operation::ALL.into_iter().collect(),
        })
    }
}

impl From<Rule> for Acl {
    fn from(Rule { principal, resource, operations }: Rule) -> Self {
        Self { principal, resource, effect: Effect::Allow, operations: operations.into() }
    }
}

/// `billing read,write topic:orders.*`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.principal, self.operations, self.resource)
    }
}

impl Admin {
    pub async fn grant(&self, rule: Rule) -> Result<Rule, Error> {
        if rule.principal == KAFKA_ANONYMOUS {
            self.check_anonymous_acls().await?;
        }
        let (changed, _) = self.change_access(Change::Grant(rule.clone())).await?;
        Ok(Rule { operations: changed.operations, ..rule })
    }

    /// Also revokes the operations that are listed under these names.
    pub async fn revoke(&self, context: &Context, rule: Rule) -> Result<Vec<NodeId>, Error> {
        let acl = Acl::from(rule);
        self.change_acls(context, AclChanges::removing(vec![acl.with(acl.operations.with_similar())])).await
    }

    pub async fn change_acls(&self, context: &Context, changes: AclChanges) -> Result<Vec<NodeId>, Error> {
        let version = self.commit_acls(context, changes).await?;
        Ok(self.spread_access(version).await)
    }

    pub async fn check_acls(&self, context: &Context, changes: &AclChanges) -> Result<(), Error> {
        self.counted(check(context, changes).map_err(Error::Refused))?;
        if changes.add.iter().any(|acl| acl.principal == KAFKA_ANONYMOUS) {
            self.check_anonymous_acls().await?;
        }
        Ok(())
    }

    /// Returns the controller's version, without waiting until the other nodes have it.
    pub async fn commit_acls(&self, context: &Context, changes: AclChanges) -> Result<LogIndex, Error> {
        self.check_acls(context, &changes).await?;
        Ok(self.counted(self.call(Change::Acls(changes)).await)?.version)
    }

    pub async fn list_rules(&self, list: ListAccess) -> Result<AccessPage<Rule>, Error> {
        let acls = self.sorted_acls(&list).await?;
        Ok(list.page(acls.iter().filter_map(Rule::listing), Rule::id))
    }

    pub async fn list_acls(&self, list: ListAccess) -> Result<AccessPage<Acl>, Error> {
        Ok(list.page(self.sorted_acls(&list).await?.into_iter(), Acl::id))
    }

    pub async fn all_acls(&self) -> Result<Vec<Acl>, Error> {
        self.freshen().await?;
        Ok(self.routes().access.acls().all().into_iter().cloned().collect())
    }

    pub async fn check_access(
        &self,
        principal: &str,
        permission: Permission,
        resource: &ResourcePattern,
    ) -> Result<Verdict, Error> {
        self.freshen().await?;
        let (routes, target) = (self.routes(), resource.resource());
        let means_no_credential = principal == KAFKA_ANONYMOUS && !has_anonymous_user(&routes);
        let principal = if means_no_credential { ANONYMOUS } else { principal };
        if let Some(acl) = denied_by(&routes, principal, permission, &target) {
            return Ok(Verdict::Denied(acl.clone()));
        }
        let find = |(permission, resource): (Permission, Resource<'_>)| {
            allowed_by(&routes, principal, permission, &resource)
        };
        let is_implied = resource.class() == ResourceClass::Subject
            && [Permission::Read, Permission::Describe].contains(&permission)
            && denied_by(&routes, principal, Permission::Read, &target).is_none();
        let subject = SubjectName::new(resource.name()).ok().filter(|_| is_implied);
        let found = find((permission, target))
            .or_else(|| Readers::new(&routes).grants(subject.as_ref()?).into_iter().find_map(find));
        Ok(found.cloned().map_or(Verdict::NoAcl, Verdict::Allowed))
    }

    async fn sorted_acls(&self, list: &ListAccess) -> Result<Vec<Acl>, Error> {
        let mut acls = self.all_acls().await?;
        acls.retain(|acl| list.wants(&acl.principal));
        acls.sort_by_cached_key(Acl::id);
        Ok(acls)
    }
}

fn check(context: &Context, changes: &AclChanges) -> Result<(), String> {
    let count = changes.remove.len() + changes.add.len();
    if count > ACL_CHANGES_MAX {
        return Err(format!(
            "the request changes {count} ACLs, expected at most {ACL_CHANGES_MAX}; split it"
        ));
    }
    for acl in &changes.add {
        acl.check()?;
        let is_own = matches!(&context.principal, Principal::Named(name) if acl.principal == **name || acl.principal == EVERYBODY);
        if is_own && acl.effect == Effect::Deny && acl.covers_everything() {
            return Err(format!(
                "the ACL `{acl}` would lock you out; to create it anyway, use a token in auth.admin_token_file"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
