//! The administration of ACLs. The native calls require only `Admin`, which no ACL of Kafka's tools can deny.

use crate::admin::{self, AccessPage, ListAccess, Rule};
use crate::broker::Broker;
use crate::broker::audit::{Fields, Line};
use crate::broker::needs::cluster;
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect, Verdict};
use flotilla_types::effect::EffectKind;
use flotilla_types::{NodeId, Permission, ResourcePattern};
use std::collections::BTreeMap;

#[crate::operations]
impl Broker {
    /// Adds operations to an ACL, and returns its native operations.
    #[gate(needs = [cluster(Permission::Admin)], audit, about = rule.to_string(),
        old = fields(self.allowed_operations(&rule)),
        new = fields(self.allowed_operations(&rule).and(rule.operations.into())))]
    pub async fn grant(&self, context: &Context, rule: Rule) -> Result<Rule, admin::Error> {
        self.admin.grant(rule).await
    }

    /// Removes operations and the similar ones of Kafka from an ACL. Returns the nodes that could not be notified.
    #[gate(needs = [cluster(Permission::Admin)], audit, about = rule.to_string(),
        old = fields(self.allowed_operations(&rule)),
        new = fields(self.allowed_operations(&rule).without(AclOperations::from(rule.operations).with_similar())))]
    pub async fn revoke(&self, context: &Context, rule: Rule) -> Result<Vec<NodeId>, admin::Error> {
        self.admin.revoke(context, rule).await
    }

    /// Applies all changes in one commit, or none. Returns the nodes that could not be notified.
    #[gate(needs = [cluster(Permission::Admin)], audit, lines = self.acl_lines(&changes))]
    pub async fn change_acls(
        &self,
        context: &Context,
        changes: AclChanges,
    ) -> Result<Vec<NodeId>, admin::Error> {
        if context.consent.concerns(Reach::Named) {
            self.admin.check_acls(context, &changes).await?;
            self.core.freshen().await?;
            context.review(self.lifted_denies(&changes), false).map_err(admin::Error::remote)?;
        }
        if context.consent.is_dry_run() {
            return Ok(Vec::new());
        }
        self.admin.change_acls(context, changes).await
    }

    /// Like [`Broker::change_acls`], for Kafka's tools. Call [`Broker::await_propagation`] afterwards.
    #[gate(needs = kafka_permissions(&changes).map(cluster), audit, lines = self.acl_lines(&changes))]
    pub async fn change_kafka_acls(
        &self,
        context: &Context,
        changes: AclChanges,
    ) -> Result<(), admin::Error> {
        self.admin.commit_acls(context, changes).await.map(drop)
    }

    /// Lists the ACLs that allow, with the most similar native operations.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub async fn list_rules(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<Rule>, admin::Error> {
        self.admin.list_rules(list).await
    }

    /// Lists ACLs as they are stored.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub async fn list_acls(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<Acl>, admin::Error> {
        self.admin.list_acls(list).await
    }

    /// Lists all ACLs for Kafka's tools, which either show them or select those to delete.
    #[gate(needs = [cluster(if is_for_deletion { Permission::AlterAccess } else { Permission::DescribeAccess })])]
    pub async fn list_kafka_acls(
        &self,
        context: &Context,
        is_for_deletion: bool,
    ) -> Result<Vec<Acl>, admin::Error> {
        self.admin.all_acls().await
    }

    /// Finds the ACL that allows or denies a permission.
    #[gate(needs = [cluster(Permission::Admin)])]
    pub async fn check_access(
        &self,
        context: &Context,
        principal: String,
        permission: Permission,
        resource: ResourcePattern,
    ) -> Result<Verdict, admin::Error> {
        self.admin.check_access(&principal, permission, &resource).await
    }

    fn allowed_operations(&self, rule: &Rule) -> AclOperations {
        self.core.routes().access.acls().operations(&rule.principal, &rule.resource, Effect::Allow)
    }

    fn lifted_denies(&self, changes: &AclChanges) -> Vec<Planned> {
        let (routes, mut lifted) = (self.core.routes(), BTreeMap::<_, Acl>::new());
        for (acl, is_added) in changes.each().filter(|(acl, _)| acl.effect == Effect::Deny) {
            let stored = routes.access.acls().operations(&acl.principal, &acl.resource, Effect::Deny);
            let Acl { operations, .. } =
                lifted.entry(acl.key()).or_insert_with(|| acl.with(stored.without(stored)));
            *operations = match is_added {
                true => operations.without(acl.operations),
                false => operations.and(acl.operations.within(stored)),
            };
        }
        let effect = |Acl { principal, resource, operations, .. }: Acl| {
            let message = format!("stop denying {principal} {operations} on {resource}");
            Planned::new(EffectKind::Protection, &principal, &message.clone(), Reach::Named, message)
        };
        lifted.into_values().filter(|acl| !acl.operations.is_empty()).map(effect).collect()
    }

    fn acl_lines(&self, changes: &AclChanges) -> Vec<Line> {
        let (routes, mut lines) = (self.core.routes(), Vec::new());
        let mut edited = BTreeMap::<(&str, &ResourcePattern, Effect), AclOperations>::new();
        for (acl, is_added) in changes.each() {
            let stored = || routes.access.acls().operations(&acl.principal, &acl.resource, acl.effect);
            let old = edited.get(&acl.key()).copied().unwrap_or_else(stored);
            let (call, new) = match acl.effect {
                _ if !is_added => ("revoke", old.without(acl.operations)),
                Effect::Allow => ("grant", old.and(acl.operations)),
                Effect::Deny => ("deny", old.and(acl.operations)),
            };
            edited.insert(acl.key(), new);
            lines.push(Line { call, about: Some(acl.to_string()), old: fields(old), new: fields(new) });
        }
        lines
    }
}

/// Changing native operations also requires `Admin`, so that a Kafka administrator can neither obtain nor remove it.
fn kafka_permissions(changes: &AclChanges) -> impl Iterator<Item = Permission> + use<> {
    let has_native = changes.each().any(|(acl, _)| !acl.operations.native().is_empty());
    std::iter::once(Permission::AlterAccess).chain(has_native.then_some(Permission::Admin))
}

fn fields(operations: AclOperations) -> Fields {
    Fields::new().with("operations", operations)
}
