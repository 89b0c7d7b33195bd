//! The state that only Kafka clients use: SCRAM credentials.

use super::super::outcome::{Outcome, Refusal};
use super::{Access, check_principal};
use crate::encoding::{Bad, Field, Reader, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::WriteSet;
use flotilla_types::scram::{Credential, Mechanism};
use std::collections::BTreeMap;

/// The maximum number of credentials. A principal has one for each mechanism.
pub const PASSWORDS_MAX: usize = 20_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KafkaAccess {
    passwords: BTreeMap<(String, Mechanism), Credential>,
    /// For each password, by mechanism and principal. It has a row unless it is the credential's [`fingerprint`].
    generations: [BTreeMap<String, u64>; 2],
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

impl Access {
    pub fn passwords(&self) -> &BTreeMap<(String, Mechanism), Credential> {
        &self.kafka.passwords
    }

    pub fn password(&self, principal: &str, mechanism: Mechanism) -> Option<&Credential> {
        self.kafka.passwords.get(&(principal.to_owned(), mechanism))
    }

    /// A session is valid while its password has the same generation as at the login. Does not allocate.
    pub fn password_generation(&self, principal: &str, mechanism: Mechanism) -> Option<u64> {
        self.kafka.generations[slot(mechanism)].get(principal).copied()
    }

    pub(in crate::controller) fn password_generation_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for key in self.kafka.passwords.keys() {
            if let Some(generation) = self.stored_generation(key) {
                out.push(row::row(RowKind::PasswordGeneration, &password_id(key), &generation));
            }
        }
    }

    fn stored_generation(&self, key: &(String, Mechanism)) -> Option<u64> {
        let default = fingerprint(self.kafka.passwords.get(key)?);
        self.password_generation(&key.0, key.1).filter(|generation| *generation != default)
    }

    pub(in crate::controller) fn set_password(
        &mut self,
        principal: &str,
        mechanism: Mechanism,
        credential: Option<&Credential>,
        generation: Option<u64>,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        check_principal(principal)?;
        let key = (principal.to_owned(), mechanism);
        let before = self.stored_generation(&key);
        let (passwords, generations) =
            (&mut self.kafka.passwords, &mut self.kafka.generations[slot(mechanism)]);
        match credential {
            _ if passwords.get(&key) == credential => {}
            Some(_) if passwords.len() >= PASSWORDS_MAX && !passwords.contains_key(&key) => {
                return Err(Refusal::LimitReached { what: "passwords", limit: PASSWORDS_MAX as u64 });
            }
            Some(credential) => {
                row::put(changes, RowKind::Password, &password_id(&key), credential);
                passwords.insert(key.clone(), credential.clone());
                generations
                    .insert(principal.to_owned(), generation.unwrap_or_else(|| fingerprint(credential)));
            }
            None => {
                row::delete(changes, RowKind::Password, &password_id(&key));
                passwords.remove(&key);
                generations.remove(principal);
            }
        }
        match self.stored_generation(&key) {
            after if after == before => {}
            Some(after) => row::put(changes, RowKind::PasswordGeneration, &password_id(&key), &after),
            None => row::delete(changes, RowKind::PasswordGeneration, &password_id(&key)),
        }
        Ok(Outcome::AccessSet)
    }
}

impl KafkaAccess {
    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (key, credential) in &self.passwords {
            out.push(row::row(RowKind::Password, &password_id(key), credential));
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let (number, name) = row.id.split_first().ok_or_else(|| row.bad_key())?;
        let key = String::from_utf8(name.to_vec()).ok().zip(Mechanism::from_number((*number).into()));
        let (principal, mechanism) = key.ok_or_else(|| row.bad_key())?;
        let generations = &mut self.generations[slot(mechanism)];
        if row.kind == RowKind::PasswordGeneration {
            generations.insert(principal, row.value()?);
        } else {
            let credential: Credential = row.value()?;
            generations.entry(principal.clone()).or_insert_with(|| fingerprint(&credential));
            self.passwords.insert((principal, mechanism), credential);
        }
        Ok(())
    }
}

const fn slot(mechanism: Mechanism) -> usize {
    mechanism as usize - 1
}

/// The generation of a password from `SetPassword`, which differs after each change. The key is already a hash.
fn fingerprint(credential: &Credential) -> u64 {
    credential.stored_key.iter().fold(0, |folded: u64, byte| folded.rotate_left(8) ^ u64::from(*byte))
}

fn password_id((principal, mechanism): &(String, Mechanism)) -> Vec<u8> {
    [&[*mechanism as u8], principal.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{Command, Controller, NodeSpec};
    use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, Term};

    #[test]
    fn a_generation_survives_changes_and_reloads_but_no_deletion() {
        let (mechanism, name) = (Mechanism::Sha512, || "a".to_owned());
        let of =
            |key: u8| Credential { salt: vec![1], iterations: 1, stored_key: vec![key], server_key: vec![1] };
        let set =
            |key: Option<u8>| Command::SetPassword { principal: name(), mechanism, credential: key.map(of) };
        let put = |key: u8| Command::PutPassword { principal: name(), mechanism, credential: of(key) };
        let node = NodeSpec { id: NodeId(1), peer: "a:1".to_owned(), client: "a:2".to_owned(), rack: None };
        let (mut controller, mut stored) = (Controller::default(), BTreeMap::new());
        for (index, (command, expected)) in (1..).zip([
            (Command::Bootstrap { cluster: ClusterId::from_number(1), nodes: vec![node] }, None),
            (set(Some(100)), Some(100)),
            (put(101), Some(100)),
            (put(101), Some(100)),
            (set(None), None),
            (put(101), Some(6)),
            (put(102), Some(6)),
            (set(Some(103)), Some(103)),
        ]) {
            let ruled = controller.apply(LogId { term: Term(1), index: LogIndex(index) }, &command).unwrap();
            assert_eq!(controller.access().password_generation("a", mechanism), expected, "{index}");
            stored.extend(ruled.changes.state.into_iter().map(|write| (write.key, write.value)));
            let mut loaded = Controller::default();
            for (key, value) in &stored {
                if let Some(value) = value {
                    loaded.load(Row::read(key, value).unwrap()).unwrap();
                }
            }
            assert_eq!(loaded.access(), controller.access(), "{index}");
        }
    }
}
