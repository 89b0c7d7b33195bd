//! The registry's state rows, and the encoding of its types.

use super::{Counter, Definition, Registration, Schemas, Scope, Settings, Version};
use crate::encoding::{Bad, Field, Reader, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::schema::{SchemaReference, SubjectMode, SubjectSetting};
use flotilla_types::{SchemaId, SchemaVersion, SubjectName, WriteSet};
use std::sync::Arc;

fields!(Counter { highest, updated_at });
fields!(Definition { format, text, references, fingerprint });
fields!(Registration { subject, revision, definition, labels, settings, import, now });
fields!(SchemaReference { name, subject, version });
fields!(Scope { settings, revision, counter });
fields!(Settings { compatibility, mode, owner, description });
fields!(Version { id, labels, created_at, is_deleted });

impl Field for SubjectMode {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let modes = [Self::ReadWrite, Self::ReadOnly, Self::Import];
        modes.get(usize::from(u8::take(reader)?)).copied().ok_or(Bad("an unknown subject mode"))
    }
}

impl Field for SubjectSetting {
    fn put(&self, out: &mut Vec<u8>) {
        match self.clone() {
            Self::Compatibility(level) => (1_u8, level).put(out),
            Self::Mode(mode) => (2_u8, mode).put(out),
            Self::Owner(owner) => (3_u8, owner).put(out),
            Self::Description(description) => (4_u8, description).put(out),
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Field::take(reader).map(Self::Compatibility),
            2 => Field::take(reader).map(Self::Mode),
            3 => Field::take(reader).map(Self::Owner),
            4 => Field::take(reader).map(Self::Description),
            _ => Err(Bad("an unknown subject setting")),
        }
    }
}

impl Schemas {
    pub(super) fn put_global(&self, changes: &mut WriteSet) {
        row::put(changes, RowKind::Registry, &[], &self.global);
    }

    pub(super) fn put_subject(&mut self, name: &SubjectName, scope: Scope, changes: &mut WriteSet) {
        row::put(changes, RowKind::Subject, name.as_str().as_bytes(), &scope);
        self.subject_mut(name).scope = scope;
    }

    pub(super) fn put_version(
        &mut self,
        name: &SubjectName,
        number: SchemaVersion,
        version: Version,
        changes: &mut WriteSet,
    ) {
        row::put(changes, RowKind::SubjectVersion, &version_key(name, number), &version);
        self.subject_mut(name).versions.insert(number, version);
    }

    pub(super) fn remove_version(
        &mut self,
        name: &SubjectName,
        number: SchemaVersion,
        changes: &mut WriteSet,
    ) {
        row::delete(changes, RowKind::SubjectVersion, &version_key(name, number));
        self.subject_mut(name).versions.remove(&number);
    }

    pub(super) fn put_definition(&mut self, id: SchemaId, definition: &Definition, changes: &mut WriteSet) {
        row::put(changes, RowKind::Schema, &id.get().to_be_bytes(), definition);
        self.definitions.insert(id, Arc::new(definition.clone()));
    }

    pub(super) fn remove_definition(&mut self, id: SchemaId, changes: &mut WriteSet) {
        row::delete(changes, RowKind::Schema, &id.get().to_be_bytes());
        self.definitions.remove(&id);
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if self.global != Scope::default() {
            out.push(row::row(RowKind::Registry, &[], &self.global));
        }
        for (name, subject) in &self.subjects {
            out.push(row::row(RowKind::Subject, name.as_str().as_bytes(), &subject.scope));
        }
        for (name, number, version) in self.versions() {
            out.push(row::row(RowKind::SubjectVersion, &version_key(name, number), version));
        }
        for (id, definition) in &self.definitions {
            out.push(row::row(RowKind::Schema, &id.get().to_be_bytes(), &**definition));
        }
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let name =
            |bytes: &[u8]| SubjectName::new(&String::from_utf8_lossy(bytes)).map_err(|_| row.bad_key());
        match row.kind {
            RowKind::Registry => self.global = row.id_none().and_then(|()| row.value())?,
            RowKind::Subject => self.subject_mut(&name(row.id)?).scope = row.value()?,
            RowKind::SubjectVersion => {
                let Some(([subject @ .., 0], number)) = row.id.split_last_chunk::<4>() else {
                    return Err(row.bad_key());
                };
                let number = SchemaVersion(u32::from_be_bytes(*number));
                self.subject_mut(&name(subject)?).versions.insert(number, row.value()?);
            }
            RowKind::Schema => {
                self.definitions.insert(SchemaId(row.id_u32()?), Arc::new(row.value()?));
            }
            _ => return Err(row.misplaced()),
        }
        Ok(())
    }

    pub(crate) fn check_loaded(&self) -> Result<(), Broken> {
        match self.versions().find(|(_, _, version)| !self.definitions.contains_key(&version.id)) {
            Some((name, number, _)) => {
                Err(Broken::new(format!("version {number} of subject {name} has no definition")))
            }
            None => Ok(()),
        }
    }
}

fn version_key(name: &SubjectName, number: SchemaVersion) -> Vec<u8> {
    [name.as_str().as_bytes(), &[0], &number.get().to_be_bytes()].concat()
}
