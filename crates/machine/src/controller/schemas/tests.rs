//! The registry's rules. After each command, the written rows and a snapshot must both restore the state.

use super::*;
use crate::controller::{Command, Controller, NodeSpec, Outcome};
use crate::row::Row;
use bytes::Bytes;
use flotilla_types::schema::SubjectSetting;
use flotilla_types::{ClusterId, NodeId, TopicName, WriteSet};

#[derive(Default)]
struct Fixture {
    controller: Controller,
    rows: BTreeMap<Bytes, Bytes>,
    index: u64,
}

fn name(text: &str) -> SubjectName {
    SubjectName::new(text).unwrap()
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Self::default();
        let node = NodeSpec { id: NodeId(1), peer: "n:7501".into(), client: "n:7401".into(), rack: None };
        fixture.controller.bootstrap(ClusterId::from_number(1), &[node], &mut WriteSet::default()).unwrap();
        fixture
    }

    fn apply(&mut self, command: Command) -> Result<Outcome, String> {
        self.index += 1;
        let (before, mut changes) = (self.controller.clone(), WriteSet::default());
        let result = self.controller.dispatch(LogIndex(self.index), &command, &mut changes);
        let command = crate::Command::Controller(command);
        assert_eq!(crate::Command::decode(&command.encode()), Ok(command));
        assert!(result.is_ok() || (changes.is_empty() && self.controller == before));
        for write in changes.state.into_iter().filter(|write| (46..=49).contains(&write.key[0])) {
            match write.value {
                Some(value) => self.rows.insert(write.key, value),
                None => self.rows.remove(&write.key),
            };
        }
        let (mut snapshot, mut loaded) = (Vec::new(), Controller::default());
        self.controller.schemas.rows(&mut snapshot);
        assert_eq!(snapshot, Vec::from_iter(self.rows.clone()));
        for (key, value) in &snapshot {
            loaded.load(Row::read(key, value).unwrap()).unwrap();
        }
        assert_eq!(loaded.schemas, self.controller.schemas);
        result.map_err(|refusal| refusal.to_string())
    }

    /// A registration that was checked against the current state.
    fn checked(&self, subject: &str, content: u8) -> Registration {
        Registration {
            subject: name(subject),
            revision: self.controller.schemas.revision(&name(subject)),
            definition: Definition {
                format: "avro".into(),
                text: content.to_string(),
                references: Vec::new(),
                fingerprint: [content; 32],
            },
            labels: BTreeMap::new(),
            settings: Vec::new(),
            import: None,
            now: 7,
        }
    }

    /// Returns the id and the version.
    fn propose(&mut self, new: Registration) -> Result<(u32, u32), String> {
        match self.apply(Command::RegisterSchema(Box::new(new)))? {
            Outcome::SchemaRegistered { id, version } => Ok((id.get(), version.get())),
            other => panic!("{other:?}"),
        }
    }

    fn register(&mut self, subject: &str, content: u8) -> (u32, u32) {
        self.propose(self.checked(subject, content)).unwrap()
    }

    fn delete(&mut self, subject: &str, version: u32, permanent: bool) -> Result<Outcome, String> {
        self.apply(Command::DeleteVersions {
            subject: name(subject),
            versions: [SchemaVersion(version)].into(),
            permanent,
        })
    }

    fn remove(&mut self, subject: &str, version: u32) {
        for permanent in [false, false, true, true] {
            self.delete(subject, version, permanent).unwrap();
        }
    }

    fn configure(&mut self, subject: Option<&str>, setting: SubjectSetting) {
        self.apply(Command::ConfigureSubject { subject: subject.map(name), settings: vec![setting] })
            .unwrap();
    }
}

#[test]
fn ids_are_shared_and_numbers_are_never_reused() {
    let mut f = Fixture::new();
    assert_eq!([f.register("a", 1), f.register("a", 1), f.register("b", 1)], [(1, 1); 3]);
    assert!(f.delete("a", 1, true).unwrap_err().contains("soft-delete"));
    f.remove("a", 1);
    f.delete("b", 1, false).unwrap();
    assert_eq!(f.register("b", 1), (1, 2));
    f.remove("b", 1);
    f.remove("b", 2);
    assert_eq!(f.register("a", 1), (2, 2));

    let mut upgraded = f.checked("a", 1);
    upgraded.definition.fingerprint = [9; 32];
    assert_eq!(f.propose(upgraded), Ok((2, 2)), "the same text with the fingerprint of another build");
}

#[test]
fn numbers_skip_ahead_once_after_each_forced_recovery() {
    let mut f = Fixture::new();
    f.index += SKIPPED_INDEXES;
    assert_eq!(f.register("a", 1), (1_000_001, 1), "even if the first registration was lost");
    f.index += SKIPPED_INDEXES;
    f.configure(Some("a"), SubjectSetting::Owner("payments".into()));
    assert_eq!(f.register("b", 1), (1_000_001, 1));
    assert_eq!([f.register("a", 2), f.register("a", 3)], [(2_000_002, 1002), (2_000_003, 1003)]);
}

#[test]
fn a_check_against_an_outdated_revision_is_refused() {
    let changes: [fn(&mut Fixture); 4] = [
        |f| assert_eq!(f.register("a", 3), (2, 2)),
        |f| f.remove("a", 1),
        |f| f.configure(Some("a"), SubjectSetting::Compatibility(Some("full".into()))),
        |f| f.configure(None, SubjectSetting::Compatibility(Some("full".into()))),
    ];
    for change in changes {
        let mut f = Fixture::new();
        f.register("a", 1);
        let outdated = f.checked("a", 2);
        change(&mut f);
        assert!(f.propose(outdated).unwrap_err().contains("changed during"));
        let current = f.checked("a", 2);
        f.register("unrelated", 9);
        assert_eq!(f.propose(current.clone()).unwrap(), f.propose(current).unwrap());
    }
}

#[test]
fn a_referenced_version_stays_even_if_its_user_is_soft_deleted() {
    let mut f = Fixture::new();
    f.register("money", 1);
    let mut order = f.checked("order", 2);
    order.definition.references =
        vec![SchemaReference { name: "Money".into(), subject: name("money"), version: SchemaVersion(1) }];
    f.propose(order.clone()).unwrap();
    for permanent in [false, true] {
        assert!(f.delete("money", 1, false).unwrap_err().contains("is referenced"));
        f.delete("order", 1, permanent).unwrap();
    }
    f.delete("money", 1, false).unwrap();
    let late = f.propose(Registration { subject: name("late"), ..order });
    assert!(late.unwrap_err().contains("version 1 of subject money"));
}

#[test]
fn a_topic_always_has_a_version_of_its_subject() {
    let mut f = Fixture::new();
    let create = Command::CreateTopic {
        name: TopicName::new("t").unwrap(),
        config: TopicSettings { schema_subject: Some(name("a")), ..TopicSettings::default() },
        labels: BTreeMap::new(),
        placement: vec![vec![NodeId(1)]],
        now: 0,
        request: 0,
    };
    assert!(f.apply(create.clone()).unwrap_err().contains("does not exist"));
    f.register("a", 1);
    f.apply(create).unwrap();
    assert!(f.delete("a", 1, false).unwrap_err().contains("required by a topic"));
    f.register("a", 2);
    f.remove("a", 1);
}

#[test]
fn an_import_keeps_its_numbers() {
    let mut f = Fixture::new();
    let import = |f: &mut Fixture, content, id, version| {
        let new = Registration {
            import: Some((SchemaId(id), Some(SchemaVersion(version)))),
            ..f.checked("a", content)
        };
        f.propose(new)
    };
    assert!(import(&mut f, 1, 50, 5).unwrap_err().contains("must be in import mode"));
    f.configure(None, SubjectSetting::Mode(Some(SubjectMode::Import)));
    for (content, id, version) in [(1, 50, 5), (1, 50, 5), (2, 40, 3)] {
        assert_eq!(import(&mut f, content, id, version), Ok((id, version)));
    }
    for (id, version) in [(50, 6), (51, 5), (0, 6), (51, u32::MAX)] {
        import(&mut f, 3, id, version).unwrap_err();
    }
    f.configure(None, SubjectSetting::Mode(None));
    assert_eq!(f.register("a", 3), (51, 6));
    f.configure(Some("a"), SubjectSetting::Mode(Some(SubjectMode::ReadOnly)));
    assert!(f.delete("a", 6, false).unwrap_err().contains("read-only"));
}

#[test]
fn only_permanent_deletion_frees_space() {
    let mut f = Fixture::new();
    let [first, second] = [("a", 1), ("b", 2)].map(|(subject, content)| {
        let mut new = f.checked(subject, content);
        new.definition.text = subject.repeat(REGISTRY_MAX_BYTES / 2);
        new
    });
    f.propose(first).unwrap();
    for permanent in [false, true] {
        assert!(f.propose(second.clone()).unwrap_err().contains("limit 33554432"));
        f.delete("a", 1, permanent).unwrap();
    }
    assert_eq!(f.propose(second), Ok((2, 1)));
}

#[test]
fn commands_and_rows_keep_their_bytes() {
    let mut f = Fixture::new();
    let new = Registration { settings: vec![SubjectSetting::Owner("o".into())], ..f.checked("a", 1) };
    let definition = [&b"\x04\0\0\0avro\x01\0\0\x001\0\0\0\0"[..], &[1; 32]].concat();
    let [zero, one, now] = [0_u64, 1, 7].map(u64::to_le_bytes);
    let (subject, permanent) = (name("a"), true);
    let settings = vec![SubjectSetting::Compatibility(None), SubjectSetting::Mode(Some(SubjectMode::Import))];
    for (command, bytes) in [
        (
            Command::RegisterSchema(Box::new(new.clone())),
            [&b"\x01\x3c\x01\0\0\0a"[..], &zero, &definition, b"\0\0\0\0\x01\0\0\0\x03\x01\0\0\0o\0", &now]
                .concat(),
        ),
        (Command::ConfigureSubject { subject: None, settings }, vec![1, 61, 0, 2, 0, 0, 0, 1, 0, 2, 1, 2]),
        (
            Command::DeleteVersions { subject, versions: [SchemaVersion(2)].into(), permanent },
            vec![1, 62, 1, 0, 0, 0, b'a', 1, 0, 0, 0, 2, 0, 0, 0, 1],
        ),
    ] {
        assert_eq!(crate::Command::Controller(command).encode(), bytes);
    }
    f.propose(new).unwrap();
    let rows: Vec<_> = f.rows.iter().map(|(key, value)| [&key[..], &value[..]].concat()).collect();
    let expected = [
        [&b"\x2e\x01\0\0\0\0\0\0\0\0\0\0"[..], &zero, b"\x01\0\0\0", &one].concat(),
        [&b"\x2fa\x01\0\0\x01\0\0\0o\0\0\0\0"[..], &one, b"\x01\0\0\0", &one].concat(),
        [&b"\x30a\0\0\0\0\x01\x01\x01\0\0\0\0\0\0\0"[..], &now, b"\0"].concat(),
        [&b"\x31\0\0\0\x01\x01"[..], &definition].concat(),
    ];
    assert_eq!(rows, expected);
}
