//! The operations that an ACL can list, and the permissions for which each stands.
//!
//! A stored `alter` may come from either API. Giving it Kafka's meaning would stop native programs, and on the cluster it
//! would gain the management of ACLs. Native operations therefore keep their meaning, and Kafka's have their own names. The
//! native ACL calls require only `admin`, which Kafka's operations can neither allow nor deny, so an administrator can undo
//! any change that was made with Kafka's tools.

use super::Permission::{
    Alter, AlterAccess, AlterConfigs, AlterQuotas, AlterShareOffsets, ClusterAction, Create, Delete,
    Describe, DescribeAccess, DescribeConfigs, DescribeQuotas, IdempotentWrite, Read, Write,
};
use super::{KafkaOperations, Operation, Operations, Permission, Permissions, ResourceClass};
use std::fmt;
use std::str::FromStr;

struct Definition {
    name: &'static str,
    /// The number under which Kafka's tools show it.
    kafka_code: i8,
    /// The native operation whose revocation also revokes it.
    native: Operation,
    /// What it allows or denies.
    own: Permissions,
    /// What it also allows, but does not deny.
    implied: Permissions,
}

const VIEW: &[Permission] = &[Describe, DescribeConfigs];
const ALL_BUT_ADMIN: &[Permission] = Permission::ALL.split_at(Permission::ALL.len() - 1).0;

/// The positions are stored.
const TABLE: &[Definition] = &[
    define("read", 3, Operation::Read, &[Read], VIEW),
    define("write", 4, Operation::Write, &[Write], &[Describe, DescribeConfigs, IdempotentWrite]),
    define("create", 5, Operation::Create, &[Create], VIEW),
    define("delete", 6, Operation::Delete, &[Delete], VIEW),
    define(
        "alter",
        7,
        Operation::Alter,
        &[Alter, AlterConfigs],
        &[Describe, DescribeConfigs, AlterShareOffsets],
    ),
    define("describe", 8, Operation::Describe, VIEW, &[]),
    define("admin", 2, Operation::Admin, Permission::ALL, &[]),
    define("legacy:describe_configs", 10, Operation::Describe, &[DescribeConfigs], VIEW),
    define("legacy:alter_configs", 11, Operation::Alter, &[AlterConfigs], VIEW),
    define("legacy:idempotent_write", 12, Operation::Write, &[IdempotentWrite], &[]),
    define("kafka:all", 2, Operation::Admin, ALL_BUT_ADMIN, &[]),
    define("kafka:read", 3, Operation::Read, &[Read], &[Describe, DescribeAccess, AlterShareOffsets]),
    define("kafka:write", 4, Operation::Write, &[Write], &[Describe, DescribeAccess]),
    define("kafka:create", 5, Operation::Create, &[Create], &[]),
    define("kafka:delete", 6, Operation::Delete, &[Delete], &[Describe, DescribeAccess]),
    define("kafka:alter", 7, Operation::Alter, &[Alter, AlterAccess], &[Describe, DescribeAccess]),
    define("kafka:describe", 8, Operation::Describe, &[Describe, DescribeAccess], &[]),
    define("kafka:cluster_action", 9, Operation::Admin, &[ClusterAction], &[]),
    define("kafka:describe_configs", 10, Operation::Describe, &[DescribeConfigs, DescribeQuotas], &[]),
    define(
        "kafka:alter_configs",
        11,
        Operation::Alter,
        &[AlterConfigs, AlterQuotas],
        &[DescribeConfigs, DescribeQuotas],
    ),
    define("kafka:idempotent_write", 12, Operation::Write, &[IdempotentWrite], &[]),
    define("kafka:two_phase_commit", 15, Operation::Write, &[], &[]),
];
const LEGACY_START: usize = 7;
const KAFKA_START: usize = 10;

const fn define(
    name: &'static str,
    kafka_code: i8,
    native: Operation,
    own: &[Permission],
    implied: &[Permission],
) -> Definition {
    Definition { name, kafka_code, native, own: Permissions::of(own), implied: Permissions::of(implied) }
}

/// An operation of an ACL: a native one such as `read`, or one with Kafka's meaning such as `kafka:read`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct AclOperation(usize);

impl AclOperation {
    /// The name used in text.
    pub const fn name(self) -> &'static str {
        TABLE[self.0].name
    }

    /// The number of the operation in Kafka's protocol.
    pub const fn kafka_code(self) -> i8 {
        TABLE[self.0].kafka_code
    }

    /// The most similar native operation.
    pub const fn native(self) -> Operation {
        TABLE[self.0].native
    }

    /// Whether a request can require it on this class of resource.
    pub fn applies_to(self, class: ResourceClass) -> bool {
        if TABLE[self.0].own.is_empty() {
            // Two-phase commit is not implemented, but its ACLs can be copied.
            return class == ResourceClass::TransactionalId;
        }
        !self.own(class).within(Permissions::required_on(class)).is_empty()
    }

    fn own(self, class: ResourceClass) -> Permissions {
        // Only Kafka's operations on the cluster create and delete topics.
        let is_void = class == ResourceClass::Cluster
            && AclOperations::NATIVE.has(self)
            && matches!(self.native(), Operation::Create | Operation::Delete);
        if is_void { Permissions::default() } else { TABLE[self.0].own }
    }

    fn allowed(self, class: ResourceClass) -> Permissions {
        self.own(class).and(TABLE[self.0].implied)
    }
}

impl From<Operation> for AclOperation {
    fn from(operation: Operation) -> Self {
        Self(operation as usize)
    }
}

impl fmt::Display for AclOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for AclOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for AclOperation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        AclOperations::ALL.each().find(|known| known.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let text: String = text.chars().take(40).collect();
            let known = AclOperations::ALL.without(AclOperations::LEGACY).names().join(", ");
            format!("{text:?} is not a valid operation, expected {known}")
        })
    }
}

/// A set of [`AclOperation`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AclOperations(u32);

impl AclOperations {
    /// Every operation.
    pub const ALL: Self = Self((1 << TABLE.len()) - 1);
    /// The operations of [`Operation`].
    pub const NATIVE: Self = Self((1 << LEGACY_START) - 1);
    /// The operations without a native equivalent that release 0.2.0 stored for Kafka's tools.
    pub const LEGACY: Self = Self((1 << KAFKA_START) - 1).without(Self::NATIVE);
    /// The operations with Kafka's meaning.
    pub const KAFKA: Self = Self::ALL.without(Self::NATIVE).without(Self::LEGACY);

    /// The set as a bit mask, for serialization.
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// The inverse of [`AclOperations::bits`]; `None` if unknown bits are set.
    pub const fn from_bits(bits: u32) -> Option<Self> {
        if bits <= Self::ALL.0 { Some(Self(bits)) } else { None }
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set contains this exact operation.
    pub fn has(self, operation: impl Into<AclOperation>) -> bool {
        self.0 & (1 << operation.into().0) != 0
    }

    /// The union of both sets.
    pub const fn and(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// The intersection of both sets.
    pub const fn within(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    /// This set without the operations in `others`.
    pub const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Iterates over the operations in the set.
    pub fn each(self) -> impl Iterator<Item = AclOperation> {
        (0..TABLE.len()).map(AclOperation).filter(move |operation| self.has(*operation))
    }

    /// The names of the operations.
    pub fn names(self) -> Vec<&'static str> {
        self.each().map(AclOperation::name).collect()
    }

    /// What an ACL with this set allows on a class of resource.
    pub fn granted(self, class: ResourceClass) -> Permissions {
        self.each().fold(Permissions::default(), |all, operation| all.and(operation.allowed(class)))
    }

    /// What a deny ACL with this set denies on a class of resource.
    pub fn denied(self, class: ResourceClass) -> Permissions {
        self.each().fold(Permissions::default(), |all, operation| all.and(operation.own(class)))
    }

    /// The operations of this set that Kafka's tools show under a number.
    pub fn with_kafka_code(self, code: i8) -> Self {
        self.each().filter(|operation| operation.kafka_code() == code).collect()
    }

    /// Adds the operations that are revoked together with the native ones of this set: `kafka:read` with `read`.
    pub fn with_similar(self) -> Self {
        self.and(Self::ALL.each().filter(|operation| self.has(operation.native())).collect())
    }

    /// The set as it is listed to clients that know only native operations. It omits operations such as
    /// `kafka:idempotent_write`, which resemble none.
    pub fn listed_as(self) -> Operations {
        let unlisted = Permissions::of(&[IdempotentWrite, ClusterAction]);
        let listed = self.each().filter(|operation| !TABLE[operation.0].own.without(unlisted).is_empty());
        listed.map(AclOperation::native).collect()
    }

    /// The native operations in the set.
    pub const fn native(self) -> Operations {
        Operations(self.within(Self::NATIVE).0 as u8)
    }

    /// The legacy operations in the set.
    pub const fn legacy(self) -> KafkaOperations {
        KafkaOperations((self.within(Self::LEGACY).0 >> LEGACY_START) as u8)
    }
}

impl From<Operations> for AclOperations {
    fn from(operations: Operations) -> Self {
        Self(operations.bits().into())
    }
}

impl From<KafkaOperations> for AclOperations {
    fn from(operations: KafkaOperations) -> Self {
        Self(u32::from(operations.0) << LEGACY_START).within(Self::LEGACY)
    }
}

impl FromIterator<AclOperation> for AclOperations {
    fn from_iter<I: IntoIterator<Item = AclOperation>>(operations: I) -> Self {
        operations.into_iter().fold(Self(0), |all, operation| Self(all.0 | (1 << operation.0)))
    }
}

/// `read,kafka:write`.
impl fmt::Display for AclOperations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(","))
    }
}

impl FromStr for AclOperations {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty())
            .map(str::parse::<AclOperation>)
            .collect()
    }
}

impl TryFrom<String> for AclOperations {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<AclOperations> for String {
    fn from(operations: AclOperations) -> Self {
        operations.to_string()
    }
}
