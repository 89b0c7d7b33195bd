//! The state that only Kafka clients use: SCRAM credentials, and ACL operations that the native API lacks.

use super::super::outcome::{Outcome, Refusal};
use super::{Access, EVERYBODY, RULES_MAX, check_principal, parse_rule_id, rule_id};
use crate::encoding::{Bad, Field, Reader, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::access::KafkaOperations;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{ChangeSet, ResourcePattern};
use std::collections::BTreeMap;

/// The maximum number of credentials. A principal has one for each mechanism.
pub const PASSWORDS_MAX: usize = 20_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KafkaAccess {
    passwords: BTreeMap<(String, Mechanism), Credential>,
    /// By principal. No map or set is empty.
    rules: BTreeMap<String, BTreeMap<ResourcePattern, KafkaOperations>>,
}

fields!(Credential { salt, iterations, stored_key, server_key });

impl Field for Mechanism {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::from_number(u8::take(reader)?.into()).ok_or(Bad("a SCRAM mechanism unknown to this build"))
    }
}

impl Field for KafkaOperations {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.0);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        u8::take(reader).map(Self)
    }
}

impl Access {
    pub fn passwords(&self) -> &BTreeMap<(String, Mechanism), Credential> {
        &self.kafka.passwords
    }

    pub fn password(&self, principal: &str, mechanism: Mechanism) -> Option<&Credential> {
        self.kafka.passwords.get(&(principal.to_owned(), mechanism))
    }

    /// By principal. They apply in addition to [`Access::rules`].
    pub fn kafka_rules(&self) -> &BTreeMap<String, BTreeMap<ResourcePattern, KafkaOperations>> {
        &self.kafka.rules
    }

    pub fn kafka_rule(&self, principal: &str, resource: &ResourcePattern) -> KafkaOperations {
        self.kafka.rules.get(principal).and_then(|rules| rules.get(resource)).copied().unwrap_or_default()
    }

    pub(in crate::controller) fn set_password(
        &mut self,
        principal: &str,
        mechanism: Mechanism,
        credential: Option<&Credential>,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        check_principal(principal)?;
        let (passwords, key) = (&mut self.kafka.passwords, (principal.to_owned(), mechanism));
        match credential {
            _ if passwords.get(&key) == credential => {}
            Some(_) if passwords.len() >= PASSWORDS_MAX && !passwords.contains_key(&key) => {
                return Err(Refusal::LimitReached { what: "passwords", limit: PASSWORDS_MAX as u64 });
            }
            Some(credential) => {
                row::put(changes, RowKind::Password, &password_id(&key), credential);
                passwords.insert(key, credential.clone());
            }
            None => {
                row::delete(changes, RowKind::Password, &password_id(&key));
                passwords.remove(&key);
            }
        }
        Ok(Outcome::AccessSet)
    }

    pub(in crate::controller) fn change_kafka_rule(
        &mut self,
        principal: &str,
        resource: &ResourcePattern,
        (granted, revoked): (KafkaOperations, KafkaOperations),
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let before = self.kafka_rule(principal, resource);
        let after = KafkaOperations((before.0 | granted.0) & !revoked.0);
        if after == before {
            return Ok(Outcome::AccessSet);
        }
        if principal != EVERYBODY {
            check_principal(principal)?;
        }
        let (rules, id) = (&mut self.kafka.rules, rule_id(principal, resource));
        if before == KafkaOperations::NONE && rules.values().map(BTreeMap::len).sum::<usize>() >= RULES_MAX {
            return Err(Refusal::LimitReached { what: "ACLs", limit: RULES_MAX as u64 });
        }
        let own = rules.entry(principal.to_owned()).or_default();
        if after == KafkaOperations::NONE {
            row::delete(changes, RowKind::KafkaRule, &id);
            own.remove(resource);
            rules.retain(|_, own| !own.is_empty());
        } else {
            row::put(changes, RowKind::KafkaRule, &id, &after);
            own.insert(resource.clone(), after);
        }
        Ok(Outcome::AccessSet)
    }
}

impl KafkaAccess {
    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (key, credential) in &self.passwords {
            out.push(row::row(RowKind::Password, &password_id(key), credential));
        }
        for (principal, rules) in &self.rules {
            for (resource, operations) in rules {
                out.push(row::row(RowKind::KafkaRule, &rule_id(principal, resource), operations));
            }
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        if row.kind == RowKind::KafkaRule {
            let (principal, resource) = parse_rule_id(&row)?;
            self.rules.entry(principal).or_default().insert(resource, row.value()?);
            return Ok(());
        }
        let (number, name) = row.id.split_first().ok_or_else(|| row.bad_key())?;
        let key = String::from_utf8(name.to_vec()).ok().zip(Mechanism::from_number((*number).into()));
        self.passwords.insert(key.ok_or_else(|| row.bad_key())?, row.value()?);
        Ok(())
    }
}

fn password_id((principal, mechanism): &(String, Mechanism)) -> Vec<u8> {
    [&[*mechanism as u8], principal.as_bytes()].concat()
}
