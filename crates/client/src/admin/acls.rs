//! ACLs. These calls require the `admin` permission on the cluster.
//!
//! The calls are methods of [`Admin`].

use super::access::{filter, nodes};
use super::{Admin, PAGE_SIZE, admin};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::v1;
use flotilla_proto::v1::acl::ResourceType;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect, Verdict};
use flotilla_types::{NodeId, Operation, Operations, Permission, Reason, ResourceClass, ResourcePattern};

/// An ACL that allows native operations. [`Acl`] can also express a deny, and operations with Kafka's meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRule {
    /// The principal, or `*` for all authenticated principals.
    pub principal: String,
    /// The resources that the ACL applies to.
    pub resource: ResourcePattern,
    /// The allowed operations.
    pub operations: Operations,
}

/// The result of [`Admin::acls`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AclList {
    /// The ACLs, ordered by [`Acl::id`].
    pub acls: Vec<Acl>,
}

impl AccessRule {
    fn from_wire(wire: &v1::Acl) -> Result<Self> {
        Self::try_from(from_wire(wire)?).map_err(|_| unsupported(wire))
    }
}

impl From<AccessRule> for Acl {
    fn from(AccessRule { principal, resource, operations }: AccessRule) -> Self {
        Self { principal, resource, effect: Effect::Allow, operations: operations.into() }
    }
}

/// Returns the ACL as the error if it denies, or has an operation that is not native.
impl TryFrom<Acl> for AccessRule {
    type Error = Acl;

    fn try_from(acl: Acl) -> std::result::Result<Self, Acl> {
        if acl.effect == Effect::Deny || !acl.operations.without(AclOperations::NATIVE).is_empty() {
            return Err(acl);
        }
        Ok(Self { principal: acl.principal, resource: acl.resource, operations: acl.operations.native() })
    }
}

impl Admin {
    /// Grants operations to a principal. Returns the resulting ACL, including previously granted operations.
    pub async fn grant(&self, rule: &AccessRule) -> Result<AccessRule> {
        let request = v1::CreateAclRequest { acl: Some(to_wire(&rule.clone().into())) };
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).create_acl(request).await }
        });
        AccessRule::from_wire(&response.await?)
    }

    /// Revokes operations from a principal; `read` also revokes `kafka:read`. Returns the nodes that could not be
    /// notified. Those nodes apply the old ACL until they are reachable again.
    pub async fn revoke(&self, rule: &AccessRule) -> Result<Vec<NodeId>> {
        let acls = self.acl_pages(Some(&rule.principal), true).await?;
        let revoked = to_wire(&rule.clone().into());
        let is_meant = |acl: &v1::Acl| {
            !acl.deny && acl.resource_type == revoked.resource_type && acl.resource == revoked.resource
        };
        let Some(acl) = acls.into_iter().find(is_meant) else {
            let message = format!("{} has no ACL for {}", rule.principal, rule.resource);
            return Err(Error::fatal(Reason::NotFound, message).with("resource", "access rule"));
        };
        let request = v1::DeleteAclRequest { acl_id: acl.acl_id, operations: revoked.operations };
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).delete_acl(request).await }
        });
        Ok(nodes(&response.await?.unreached_node_ids))
    }

    /// Applies all changes in one commit, or none. Returns the nodes that could not be notified.
    pub async fn change_acls(&self, changes: &AclChanges) -> Result<Vec<NodeId>> {
        let request = changes_to_wire(changes);
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).change_acls(request).await }
        });
        Ok(nodes(&response.await?.unreached_node_ids))
    }

    /// Lists all ACLs, or those of one principal.
    pub async fn acls(&self, principal: Option<&str>) -> Result<AclList> {
        let acls = self.acl_pages(principal, true).await?;
        Ok(AclList { acls: acls.iter().map(from_wire).collect::<Result<Vec<Acl>>>()? })
    }

    /// Like [`Admin::acls`], but omits deny ACLs, and replaces Kafka's operations with the most similar native ones.
    pub async fn access_rules(&self, principal: Option<&str>) -> Result<Vec<AccessRule>> {
        self.acl_pages(principal, false).await?.iter().map(AccessRule::from_wire).collect()
    }

    /// Returns the ACL that allows or denies the principal a permission.
    pub async fn check_permission(
        &self,
        principal: &str,
        permission: Permission,
        resource: &ResourcePattern,
    ) -> Result<Verdict> {
        let response = self.check_named(principal, permission.name(), resource).await?;
        Ok(match response.deciding_acl.or(response.acl) {
            Some(acl) if response.allowed => Verdict::Allowed(from_wire(&acl)?),
            Some(acl) => Verdict::Denied(from_wire(&acl)?),
            None => Verdict::NoAcl,
        })
    }

    /// Returns an ACL that allows the principal to perform the operation, or `None` if the operation is
    /// denied.
    pub async fn check_access(
        &self,
        principal: &str,
        operation: Operation,
        resource: &ResourcePattern,
    ) -> Result<Option<AccessRule>> {
        let response = self.check_named(principal, operation.name(), resource).await?;
        response.acl.as_ref().map(AccessRule::from_wire).transpose()
    }

    async fn check_named(
        &self,
        principal: &str,
        operation: &str,
        resource: &ResourcePattern,
    ) -> Result<v1::CheckAccessResponse> {
        let request = v1::CheckAccessRequest {
            principal: principal.to_owned(),
            resource_type: kind_to_wire(resource.class()).into(),
            resource: resource.name().to_owned(),
            operation: operation.to_owned(),
        };
        let response = anywhere(&self.client, Repeat::Freely, |channel| {
            let request = request.clone();
            async move { admin(channel).check_access(request).await }
        });
        response.await
    }

    async fn acl_pages(&self, principal: Option<&str>, exact: bool) -> Result<Vec<v1::Acl>> {
        let (mut acls, mut page_token) = (Vec::new(), String::new());
        loop {
            let request =
                v1::ListAclsRequest { page_size: PAGE_SIZE, page_token, filter: filter(principal), exact };
            let response = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_acls(request).await }
            });
            let page = response.await?;
            acls.extend(page.acls);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(acls);
            }
        }
    }
}

pub(super) fn changes_to_wire(changes: &AclChanges) -> v1::ChangeAclsRequest {
    v1::ChangeAclsRequest {
        remove: changes.remove.iter().map(to_wire).collect(),
        add: changes.add.iter().map(to_wire).collect(),
    }
}

fn to_wire(acl: &Acl) -> v1::Acl {
    v1::Acl {
        acl_id: String::new(),
        principal: acl.principal.clone(),
        resource_type: kind_to_wire(acl.resource.class()).into(),
        resource: acl.resource.name().to_owned(),
        operations: acl.operations.names().into_iter().map(str::to_owned).collect(),
        deny: acl.effect == Effect::Deny,
    }
}

/// Fails instead of omitting what this version does not know.
fn from_wire(wire: &v1::Acl) -> Result<Acl> {
    let kind = ResourceClass::ALL.into_iter().find(|kind| wire.resource_type() == kind_to_wire(*kind));
    let resource = kind.and_then(|kind| ResourcePattern::of(kind, &wire.resource).ok());
    let operations = wire.operations.join(",").parse::<AclOperations>().ok();
    let (resource, operations) = resource.zip(operations).ok_or_else(|| unsupported(wire))?;
    let effect = if wire.deny { Effect::Deny } else { Effect::Allow };
    Ok(Acl { principal: wire.principal.clone(), resource, effect, operations })
}

fn unsupported(wire: &v1::Acl) -> Error {
    let message =
        format!("ACL {:?} is not supported by this client version; upgrade the client", wire.acl_id);
    Error::fatal(Reason::UnsupportedVersion, message)
}

fn kind_to_wire(kind: ResourceClass) -> ResourceType {
    match kind {
        ResourceClass::Cluster => ResourceType::Cluster,
        ResourceClass::Group => ResourceType::Group,
        ResourceClass::Subject => ResourceType::Subject,
        ResourceClass::Topic => ResourceType::Topic,
        ResourceClass::TransactionalId => ResourceType::TransactionalId,
    }
}
