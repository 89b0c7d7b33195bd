//! What a request can require. Every operation of an ACL, native or Kafka's, stands for a set of these.

use super::{Operation, ResourceClass};
use std::fmt;
use std::str::FromStr;

/// A permission on a resource. No permission implies another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Permission {
    /// Read records, or join a group.
    Read,
    /// Write records, or use a transactional id.
    Write,
    /// Create a topic. On the cluster, create any topic.
    Create,
    /// Delete the resource, or its records or offsets. On the cluster, delete any topic.
    Delete,
    /// Change partitions, offsets and placement.
    Alter,
    /// See that the resource exists, and read its state.
    Describe,
    /// Read settings.
    DescribeConfigs,
    /// Change settings.
    AlterConfigs,
    /// On a group: move it with Kafka's API for share groups.
    AlterShareOffsets,
    /// On the cluster: obtain a producer id without `Write` on a topic.
    IdempotentWrite,
    /// On the cluster: send the requests that Kafka reserves for brokers.
    ClusterAction,
    /// On the cluster: list ACLs, the users of passwords, and the names of all groups and replicas.
    DescribeAccess,
    /// On the cluster: change passwords, and ACLs with Kafka's operations.
    AlterAccess,
    /// On the cluster: list quotas.
    DescribeQuotas,
    /// On the cluster: change quotas.
    AlterQuotas,
    /// On the cluster: manage tokens, ACLs with native operations, and the archive.
    Admin,
}

impl Permission {
    /// Every permission. `Admin` is the last.
    pub const ALL: &[Self] = &[
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::AlterShareOffsets,
        Self::IdempotentWrite,
        Self::ClusterAction,
        Self::DescribeAccess,
        Self::AlterAccess,
        Self::DescribeQuotas,
        Self::AlterQuotas,
        Self::Admin,
    ];

    /// The name used in text, such as `alter_configs`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DescribeConfigs => "describe_configs",
            Self::AlterConfigs => "alter_configs",
            Self::AlterShareOffsets => "alter_share_offsets",
            Self::IdempotentWrite => "idempotent_write",
            Self::ClusterAction => "cluster_action",
            Self::DescribeAccess => "describe_access",
            Self::AlterAccess => "alter_access",
            Self::DescribeQuotas => "describe_quotas",
            Self::AlterQuotas => "alter_quotas",
            _ => self.operation().name(),
        }
    }

    /// The native operation that a denial names.
    pub const fn operation(self) -> Operation {
        match self {
            Self::Read => Operation::Read,
            Self::Write | Self::IdempotentWrite => Operation::Write,
            Self::Create => Operation::Create,
            Self::Delete => Operation::Delete,
            Self::Alter | Self::AlterConfigs | Self::AlterShareOffsets => Operation::Alter,
            Self::Describe | Self::DescribeConfigs => Operation::Describe,
            Self::ClusterAction
            | Self::DescribeAccess
            | Self::AlterAccess
            | Self::DescribeQuotas
            | Self::AlterQuotas
            | Self::Admin => Operation::Admin,
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Permission {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.iter().copied().find(|known| known.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let text: String = text.chars().take(40).collect();
            format!(
                "{text:?} is not a valid operation, expected {}",
                Permissions::of(Self::ALL).names().join(", ")
            )
        })
    }
}

/// A set of permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Permissions(u32);

impl Permissions {
    /// The set of these permissions.
    pub const fn of(permissions: &[Permission]) -> Self {
        match permissions {
            [] => Self(0),
            [first, rest @ ..] => Self(Self::of(rest).0 | (1 << *first as u32)),
        }
    }

    /// The permissions that requests require on a class of resource.
    pub const fn required_on(class: ResourceClass) -> Self {
        use Permission::{
            Alter, AlterConfigs, AlterShareOffsets, Create, Delete, Describe, DescribeConfigs, Read, Write,
        };
        match class {
            ResourceClass::Cluster => {
                Self::of(Permission::ALL).without(Self::of(&[Read, Write, AlterShareOffsets]))
            }
            ResourceClass::Group => {
                Self::of(&[Read, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, AlterShareOffsets])
            }
            ResourceClass::Subject => Self::of(&[Read, Write, Delete, Alter, Describe]),
            ResourceClass::Topic => {
                Self::of(&[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs])
            }
            ResourceClass::TransactionalId => Self::of(&[Write, Alter, Describe]),
        }
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set contains a permission.
    pub const fn has(self, permission: Permission) -> bool {
        self.0 & (1 << permission as u32) != 0
    }

    /// The union of both sets.
    pub const fn and(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// The intersection of both sets.
    pub const fn within(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    /// This set without the permissions in `others`.
    pub const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// The names of the permissions.
    pub fn names(self) -> Vec<&'static str> {
        Permission::ALL.iter().copied().filter(|one| self.has(*one)).map(Permission::name).collect()
    }
}
