//! Whether a caller has a permission.

use super::Core;
use crate::access::{Obstacle, allowed_by, denied_by};
use crate::context::{Context, ShownToken};
use flotilla_types::{Operation, Permission, Principal, Resource, ResourceClass};

impl Core {
    /// Whether the caller has a permission. For a prefix, it must have it on every name with that prefix.
    pub(crate) fn may(&self, context: &Context, permission: Permission, resource: &Resource<'_>) -> bool {
        match &context.principal {
            Principal::Named(name) => allowed_by(&self.routes.load(), name, permission, resource).is_some(),
            _ => self.may_without_acls(context, permission),
        }
    }

    /// Whether the caller has a permission on at least one resource of a class, which need not exist.
    pub(crate) fn may_any(&self, context: &Context, permission: Permission, class: ResourceClass) -> bool {
        let Principal::Named(name) = &context.principal else {
            return self.may_without_acls(context, permission);
        };
        self.routes.load().acls_of(name).allows_any(permission, class)
    }

    /// Explains a permission that the caller lacks.
    pub(crate) fn obstacle(
        &self,
        context: &Context,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Obstacle {
        let Principal::Named(name) = &context.principal else { return Obstacle::NoAcl };
        let routes = self.routes.load();
        let acls = routes.acls_of(name);
        let has_base = || match permission {
            Permission::AlterConfigs | Permission::AlterShareOffsets => {
                self.may(context, Permission::Alter, &resource)
            }
            Permission::DescribeConfigs => self.may(context, Permission::Describe, &resource),
            _ => false,
        };
        if acls.denying(permission, resource).is_some() {
            Obstacle::Deny
        } else if acls.allowing(permission, resource).next().is_some() {
            Obstacle::Source
        } else if has_base() {
            Obstacle::Partial
        } else {
            Obstacle::NoAcl
        }
    }

    /// Whether a deny ACL applies. Check it wherever access to one resource is derived from access to another.
    pub(crate) fn is_denied(
        &self,
        context: &Context,
        permission: Permission,
        resource: &Resource<'_>,
    ) -> bool {
        let Principal::Named(name) = &context.principal else { return false };
        denied_by(&self.routes.load(), name, permission, resource).is_some()
    }

    /// As in Kafka, `kafka:describe` on the cluster lists all groups and replicas, regardless of their own ACLs.
    pub(crate) fn may_list(&self, context: &Context, resource: &Resource<'_>) -> bool {
        let on_cluster = |permission| self.may(context, permission, &Resource::CLUSTER);
        // The native `admin` includes `DescribeAccess`, but a deny overrides it.
        self.may(context, Permission::Describe, resource)
            || (on_cluster(Permission::DescribeAccess) && !on_cluster(Permission::Admin))
    }

    /// Whether the caller sees all resources, regardless of ACLs.
    pub(crate) fn sees_all(&self, context: &Context) -> bool {
        match context.principal {
            Principal::Administrator => true,
            Principal::Anonymous => !self.requires_auth || context.token == Some(ShownToken::OpenListener),
            Principal::Named(_) => false,
        }
    }

    /// An anonymous caller never manages access.
    fn may_without_acls(&self, context: &Context, permission: Permission) -> bool {
        let manages_access =
            permission.operation() == Operation::Admin && permission != Permission::ClusterAction;
        context.principal == Principal::Administrator || (self.sees_all(context) && !manages_access)
    }
}
