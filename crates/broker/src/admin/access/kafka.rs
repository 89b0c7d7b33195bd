//! Changes of SCRAM credentials, and of ACLs and quotas in Kafka's terms.

use super::{Admin, Change, Error, ListAccess, Rule};
use crate::context::Context;
use crate::core::AccessPage;
use crate::forward::{Component, RequestError};
use flotilla_machine::controller::Access;
use flotilla_types::access::KafkaOperations;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{FeatureLevel, NodeId, Operations, ResourcePattern};
use std::collections::BTreeMap;
use std::fmt;

/// A credential without its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordInfo {
    /// The principal, which is also the user name.
    pub principal: String,
    /// The hash function.
    pub mechanism: Mechanism,
    /// The number of rounds of PBKDF2.
    pub iterations: u32,
}

/// An ACL with the operations that only Kafka has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaRule {
    /// The native part, whose operations may be empty.
    pub rule: Rule,
    /// The other operations.
    pub kafka_operations: KafkaOperations,
}

impl KafkaRule {
    /// All ACLs, ordered by principal and resource.
    pub(crate) fn all(access: &Access) -> Vec<Self> {
        let mut merged = BTreeMap::<(&String, &ResourcePattern), (Operations, KafkaOperations)>::new();
        for (principal, rules) in access.rules() {
            for (resource, operations) in rules {
                merged.entry((principal, resource)).or_default().0 = *operations;
            }
        }
        for (principal, rules) in access.kafka_rules() {
            for (resource, operations) in rules {
                merged.entry((principal, resource)).or_default().1 = *operations;
            }
        }
        let rules = merged.into_iter().map(|((principal, resource), (operations, kafka_operations))| Self {
            rule: Rule { principal: principal.clone(), resource: resource.clone(), operations },
            kafka_operations,
        });
        rules.collect()
    }

    /// The ACL as the native API lists it; `None` if it allows nothing.
    pub(crate) fn listed(self) -> Option<Rule> {
        let operations = self.rule.operations.and(self.kafka_operations.listed_as());
        (!operations.is_empty()).then_some(Rule { operations, ..self.rule })
    }
}

/// Like a [`Rule`].
impl fmt::Display for KafkaRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<&str> = self.rule.operations.each().map(flotilla_types::Operation::name).collect();
        for (operation, name) in [
            (KafkaOperations::DESCRIBE_CONFIGS, "describe_configs"),
            (KafkaOperations::ALTER_CONFIGS, "alter_configs"),
            (KafkaOperations::IDEMPOTENT_WRITE, "idempotent_write"),
        ] {
            names.extend(self.kafka_operations.intersects(operation).then_some(name));
        }
        write!(f, "{} {} {}", self.rule.principal, names.join(","), self.rule.resource)
    }
}

impl Admin {
    pub async fn set_password(
        &self,
        _context: &Context,
        principal: String,
        mechanism: Mechanism,
        credential: Credential,
    ) -> Result<Vec<NodeId>, Error> {
        self.counted(credential.check(mechanism).map_err(Error::Refused))?;
        let change = Change::SetPassword { principal, mechanism, credential: Some(credential) };
        Ok(self.change_access(change).await?.1)
    }

    pub async fn delete_password(
        &self,
        _context: &Context,
        principal: String,
        mechanism: Mechanism,
    ) -> Result<Vec<NodeId>, Error> {
        self.freshen().await?;
        if self.routes().access.password(&principal, mechanism).is_none() {
            let name = format!("{} of {principal:.255}", mechanism.name());
            return self.counted(Err(Error::NotFound { what: "password", name }));
        }
        Ok(self.change_access(Change::SetPassword { principal, mechanism, credential: None }).await?.1)
    }

    pub async fn list_passwords(
        &self,
        _context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<PasswordInfo>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let selected = routes.access.passwords().iter().filter(|((principal, _), _)| list.wants(principal));
        let passwords = selected.map(|((principal, mechanism), credential)| PasswordInfo {
            principal: principal.clone(),
            mechanism: *mechanism,
            iterations: credential.iterations,
        });
        // A tab sorts before every character of a name.
        Ok(list.page(passwords, |password| format!("{}\t{}", password.principal, password.mechanism.name())))
    }

    pub async fn list_kafka_rules(&self, _context: &Context) -> Result<Vec<KafkaRule>, Error> {
        self.freshen().await?;
        Ok(KafkaRule::all(&self.routes().access))
    }

    /// Does not wait until the other nodes have the change.
    pub(crate) async fn change_kafka_rule(&self, changed: KafkaRule, is_grant: bool) -> Result<(), Error> {
        self.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        let KafkaRule { rule, kafka_operations } = changed;
        let Rule { principal, resource, operations } = rule.clone();
        if !operations.is_empty() {
            self.counted(self.call(if is_grant { Change::Grant(rule) } else { Change::Revoke(rule) }).await)?;
        }
        if kafka_operations != KafkaOperations::NONE {
            let none = KafkaOperations::NONE;
            let (granted, revoked) =
                if is_grant { (kafka_operations, none) } else { (none, kafka_operations) };
            self.counted(self.call(Change::KafkaRule { principal, resource, granted, revoked }).await)?;
        }
        Ok(())
    }

    pub async fn alter_quota(
        &self,
        _context: &Context,
        principal: String,
        produce_bytes: Option<u64>,
        fetch_bytes: Option<u64>,
    ) -> Result<(), Error> {
        self.change_access(Change::AlterQuota { principal, produce_bytes, fetch_bytes }).await.map(drop)
    }
}
