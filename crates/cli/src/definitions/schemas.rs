//! The section `schemas`.
//!
//! The registry assigns version numbers, and leaves gaps after deletions. The file therefore counts the versions of each
//! subject from 1, and they are matched to registered ones by their content.

use super::plan::{Fields, Plan, Step, VersionKey};
use super::reader::{Keys, Object, Result, Section, invalid, parsed};
use super::state::State;
use super::topics::{Topic, Topics};
use crate::args::path;
use crate::schema::files::detect_format;
use crate::schema::registry::api_format;
use flotilla_client::admin::{
    Compatibility, NewSchema, RegisteredSchema, Subject as Settings, SubjectUpdate,
};
use flotilla_export::yaml::document::{Entry, Line, Node};
use flotilla_schema::{Format, Reference, Schema, Strictness};
use flotilla_types::SubjectName;
use flotilla_types::file::FileKind;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) struct Subject {
    at: Line,
    name: String,
    compatibility: Option<Compatibility>,
    owner: String,
    description: String,
    given: Keys,
    versions: Vec<Version>,
}

#[derive(Clone)]
struct Version {
    at: Line,
    /// `None` for a format that only the cluster knows.
    format: Option<Format>,
    definition: String,
    /// By the name under which the definition uses them.
    references: BTreeMap<String, VersionKey>,
    labels: BTreeMap<String, String>,
}

/// Versions, whose references are keys of the same map.
type Registry = BTreeMap<VersionKey, Version>;

impl Subject {
    /// The paths of schemas are relative to `directory`.
    pub(super) fn parse(entry: &Entry, directory: &Path) -> Result<Self> {
        let (at, name) = (entry.at, entry.key.clone());
        SubjectName::new(&name).map_err(|why| invalid(at, why))?;
        let object = Object::new(&entry.value, &["compatibility", "owner", "description", "versions"])?;
        let versions = object.list("versions")?.iter().map(|node| Version::parse(node, directory));
        let versions = versions.collect::<Result<Vec<_>>>()?;
        let (owner, description) = (object.text("owner")?, object.text("description")?);
        let compatibility = object.optional("compatibility", str::parse)?;
        Ok(Self { at, name, compatibility, owner, description, given: object.given(), versions })
    }

    fn keys(&self) -> impl Iterator<Item = VersionKey> {
        (1..=self.versions.len() as i32).map(|number| (self.name.clone(), number))
    }
}

impl Version {
    fn parse(node: &Node, directory: &Path) -> Result<Self> {
        let object = Object::new(node, &["format", "definition", "file", "references", "labels"])?;
        let format = |text: &str| Format::from_name(text).ok_or("expected json-schema, protobuf or avro");
        let key = |text: &str| {
            let key = text
                .split_once('@')
                .and_then(|(subject, number)| Some((subject.to_owned(), number.parse().ok()?)));
            key.ok_or("expected SUBJECT@VERSION, such as money@1")
        };
        let reference = |entry: &Entry| Ok((entry.key.clone(), parsed(&entry.key, &entry.value, key)?));
        let specified = object.optional("format", format)?;
        let (format, definition) = match (object.node("definition"), object.node("file")) {
            (Some(_), None) => (object.required("format", format)?, object.text("definition")?),
            (None, Some(Node { at, .. })) => {
                let file = directory.join(path(object.text("file")?));
                let failed = |why: &str| invalid(*at, format!("{}: {why}", file.display()));
                let format = specified.or_else(|| detect_format(&file));
                (
                    format
                        .ok_or_else(|| failed("the extension is not .json, .proto or .avsc; set `format`"))?,
                    FileKind::SCHEMA.read_text(&file).map_err(|why| failed(&why))?,
                )
            }
            _ => return Err(invalid(node.at, "a version has either a `definition` or a `file`")),
        };
        Ok(Self {
            at: node.at,
            format: Some(format),
            definition,
            references: object.entries("references")?.map(reference).collect::<Result<_>>()?,
            labels: object.labels()?,
        })
    }

    fn of(schema: &RegisteredSchema) -> Self {
        let references =
            schema.references.iter().map(|to| (to.name.clone(), (to.subject.clone(), to.version)));
        Self {
            at: Line::default(),
            format: Format::ALL.into_iter().find(|format| api_format(*format) == schema.format),
            definition: schema.definition.clone(),
            references: references.collect(),
            labels: schema.labels.clone(),
        }
    }

    fn fields(&self) -> Fields {
        let references: BTreeMap<_, _> =
            self.references.iter().map(|(name, key)| (name, name_of(key))).collect();
        let fields = Fields::default().with("format", self.format.map(Format::name));
        fields.with("references", references).with("labels", &self.labels)
    }

    /// A reference is to a version in `own`, or in `fallback` if `own` does not have its subject.
    fn compile<'a>(&'a self, own: &'a Registry, fallback: &'a Registry) -> Result<Schema, String> {
        let mut pending: Vec<_> = self.references.iter().map(|(name, key)| (name, key, own)).collect();
        let (mut seen, mut references) = (BTreeSet::new(), Vec::new());
        while let Some((name, key, registry)) = pending.pop() {
            let registry = if registry.contains_key(&(key.0.clone(), 1)) { registry } else { fallback };
            let found =
                registry.get(key).ok_or_else(|| format!("the reference {} does not exist", name_of(key)))?;
            if seen.insert((name, key)) {
                references.push(Reference { name, definition: &found.definition });
                pending.extend(found.references.iter().map(|(name, key)| (name, key, registry)));
            }
        }
        let format = self.format.ok_or("the format is unknown; upgrade the flotilla command")?;
        Schema::parse(format, &self.definition, &references)
            .map_err(|error| format!("invalid schema: {error}"))
    }
}

fn name_of((subject, number): &VersionKey) -> String {
    format!("{subject}@{number}")
}

fn registered(state: &State) -> Registry {
    let all = state.subjects.values().flat_map(|(_, versions)| versions);
    all.map(|schema| ((schema.subject.clone(), schema.version), Version::of(schema))).collect()
}

fn subject_fields(level: Option<Compatibility>, owner: &str, description: &str) -> Fields {
    let [owner, description] = [owner, description].map(|text| (!text.is_empty()).then_some(text));
    let fields = Fields::default().with("compatibility", level.map(Compatibility::name));
    fields.with("owner", owner).with("description", description)
}

fn own_level(settings: &Settings) -> Option<Compatibility> {
    (!settings.inherits_compatibility).then_some(settings.compatibility)
}

fn settings_fields(settings: &Settings) -> Fields {
    subject_fields(own_level(settings), &settings.owner, &settings.description)
}

pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    let version = |schema: &RegisteredSchema| {
        let mut version = Version::of(schema);
        for (subject, number) in version.references.values_mut() {
            let all = state.subjects.get(subject).map(|(_, versions)| &versions[..]).unwrap_or_default();
            *number = all.iter().filter(|other| other.version <= *number).count() as i32;
        }
        json!(version.fields().with("definition", &version.definition))
    };
    let fields = |(settings, versions): &(Settings, Vec<RegisteredSchema>)| {
        settings_fields(settings).with("versions", versions.iter().map(version).collect::<Vec<_>>())
    };
    state.subjects.iter().map(|(name, found)| (name, fields(found))).collect()
}

/// The subjects whose versions get other numbers in a new cluster.
pub(super) fn renumbered(state: &State) -> Vec<&str> {
    let has_gap = |versions: &[RegisteredSchema]| {
        versions.iter().zip(1..).any(|(found, number)| found.version != number)
    };
    state
        .subjects
        .iter()
        .filter(|(_, (_, versions))| has_gap(versions))
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Plans the registrations and the settings. `global` is the global level afterwards. Returns the declared schemas of each
/// subject.
pub(super) fn plan<'a>(
    state: &State,
    subjects: &'a [Subject],
    global: Compatibility,
    plan: &mut Plan,
) -> Result<BTreeMap<&'a str, Vec<Schema>>> {
    let existing = registered(state);
    let declared: Registry =
        subjects.iter().flat_map(|subject| subject.keys().zip(subject.versions.clone())).collect();
    let (mut compiled, mut pending, mut last_steps) = (BTreeMap::new(), Vec::new(), Vec::new());
    for subject in subjects {
        let Subject { at, name, compatibility, owner, description, given, versions } = subject;
        let current = state.subjects.get(name).map(|(settings, _)| settings);
        if versions.is_empty() && (current.is_none() || plan.prunes) {
            return Err(invalid(*at, format!("subject {name} has no versions; list at least one")));
        }
        // The history of a new subject may have been registered under other levels.
        let is_import = current.is_none_or(|settings| own_level(settings) == Some(Compatibility::None));
        let fields = subject_fields(*compatibility, owner, description);
        if let Some(changed) = plan.declare(("subject", name), current.map(settings_fields), (fields, given))
        {
            // A new subject always needs its level, because the plan may register its history with `none`.
            let keys = changed.into_iter().chain(current.is_none().then_some("compatibility"));
            let update = keys.fold(SubjectUpdate::default(), |update, key| match key {
                "owner" => update.owner(owner),
                "description" => update.description(description),
                _ => update.compatibility(*compatibility),
            });
            let steps = if is_import { &mut last_steps } else { &mut plan.steps };
            steps.push((*at, Step::UpdateSubject(name.clone(), update)));
        }
        let kept = current.and_then(own_level).filter(|_| !plan.prunes);
        let level = if is_import { Compatibility::None } else { compatibility.or(kept).unwrap_or(global) };
        let last = state.last_versions.get(name).copied().unwrap_or(0);
        compiled.insert(name.as_str(), plan_versions(subject, (&declared, &existing), (level, last), plan)?);
        pending.extend(subject.keys().filter(|key| !plan.versions.contains_key(key)));
    }
    while !pending.is_empty() {
        let is_ready = |key: &VersionKey| {
            let previous = (key.0.clone(), key.1 - 1);
            !declared[key].references.values().chain([&previous]).any(|needed| pending.contains(needed))
        };
        let Some(index) = pending.iter().position(is_ready) else {
            let why =
                format!("{} references a version that cannot be registered before it", name_of(&pending[0]));
            return Err(invalid(declared[&pending[0]].at, why));
        };
        let key = pending.remove(index);
        let Version { at, format, definition, references, labels } = declared[&key].clone();
        let mut new = NewSchema::new(&key.0, api_format(format.expect("the file requires it")), definition);
        new.labels = labels;
        for (name, (subject, number)) in references {
            new = new.reference(name, subject, Some(number));
        }
        if key.1 == 2 && !state.subjects.contains_key(&key.0) {
            let unchecked = SubjectUpdate::default().compatibility(Some(Compatibility::None));
            plan.steps.push((at, Step::UpdateSubject(key.0.clone(), unchecked)));
        }
        plan.steps.push((at, Step::Register(key, new)));
    }
    plan.steps.extend(last_steps);
    Ok(compiled)
}

/// Matches a subject's versions to the registered ones, and checks the others against `level`. They follow
/// the version `last`.
fn plan_versions(
    subject: &Subject,
    (declared, existing): (&Registry, &Registry),
    (level, mut last): (Compatibility, i32),
    plan: &mut Plan,
) -> Result<Vec<Schema>> {
    let (mut history, mut numbers) = (Vec::new(), Vec::new());
    for (key, version) in existing.range((subject.name.clone(), 0)..=(subject.name.clone(), i32::MAX)) {
        let failed =
            |why: String| invalid(subject.at, format!("the registered version {}: {why}", name_of(key)));
        history.push(version.compile(existing, existing).map_err(failed)?);
        numbers.push(key.1);
    }
    // The index in `history` that the next version must have or exceed.
    let (mut next, mut schemas) = (0, Vec::new());
    for (key, version) in subject.keys().zip(&subject.versions) {
        let failed = |why: &str| invalid(version.at, format!("{}: {why}", name_of(&key)));
        let schema = version.compile(declared, existing).map_err(|why| failed(&why))?;
        let is_same = |other: &Schema| other.fingerprint() == schema.fingerprint();
        if let Some(offset) = history[next..].iter().position(is_same) {
            let number = numbers[next + offset];
            if existing[&(subject.name.clone(), number)].labels != version.labels {
                return Err(failed(
                    "the labels of a registered version cannot change; `flotilla export` shows them",
                ));
            }
            plan.versions.insert(key, number);
            next += offset + 1;
        } else if history.iter().any(is_same) {
            return Err(failed("this version is repeated or out of order; add new versions at the end"));
        } else {
            schema.check_new().map_err(|error| failed(&format!("invalid schema: {error}")))?;
            if let Some(change) = schema.check(&history, level, Strictness::default()).first() {
                return Err(failed(&format!("the change is not {} compatible: {change}", level.name())));
            }
            last += 1;
            plan.compare("schema", &name_of(&(key.0.clone(), last)), None, version.fields());
            history.push(schema.clone());
            next = history.len();
        }
        schemas.push(schema);
    }
    if next < history.len() && !schemas.is_empty() && !plan.prunes {
        let latest = name_of(&(subject.name.clone(), numbers[numbers.len() - 1]));
        plan.warnings
            .push(format!("schema {latest} is not in the file, but remains the latest; --prune deletes it"));
    }
    Ok(schemas)
}

/// Checks the schema settings of topics whose subject is declared, since the cluster may not have it yet.
pub(super) fn check_topics(topics: &[Topic], declared: &BTreeMap<&str, Vec<Schema>>) -> Result<()> {
    for topic in topics {
        if let (Some(subject), Some(message)) =
            (&topic.settings.schema_subject, &topic.settings.schema_message)
            && let Some(schemas) = declared.get(subject.as_str())
            && !schemas.is_empty()
            && !schemas.iter().any(|schema| schema.has_message(message.as_str()))
        {
            let why = format!("topic {}: subject {subject} has no message {}", topic.name, message.as_str());
            return Err(invalid(topic.at, why));
        }
    }
    Ok(())
}

/// Soft-deletes the versions that are neither declared nor referenced.
pub(super) fn prune(
    state: &State,
    section: &Section<Subject>,
    topics: &Topics,
    plan: &mut Plan,
) -> Result<()> {
    let declared: BTreeSet<VersionKey> =
        plan.versions.iter().map(|((name, _), number)| (name.clone(), *number)).collect();
    let versions = section.items.iter().flat_map(|subject| &subject.versions);
    let references: BTreeSet<&VersionKey> =
        versions.flat_map(|version| version.references.values()).collect();
    let mut remaining: BTreeSet<String> = section.items.iter().map(|subject| subject.name.clone()).collect();
    // A reference to a declared subject has the file's number.
    let external: BTreeSet<_> =
        references.into_iter().filter(|(name, _)| !remaining.contains(name)).collect();
    for key in registered(state).into_keys().filter(|key| !declared.contains(key)) {
        if state.referenced.contains(&key) || external.contains(&key) {
            let why = "because another schema references it, even if that is soft-deleted";
            plan.warnings
                .extend(plan.prunes.then(|| format!("schema {} is not pruned, {why}", name_of(&key))));
        } else if plan.deletes("schema", &name_of(&key)) {
            plan.steps.push((section.at, Step::DeleteSchema(key.0, key.1)));
            continue;
        }
        remaining.insert(key.0);
    }
    for topic in topics.values().filter(|topic| !plan.is_deleted("topic", &topic.name)) {
        if let Some(name) = &topic.settings.schema_subject
            && plan.prunes
            && !remaining.contains(name.as_str())
        {
            let why = format!("--prune would delete subject {name}, which topic {} uses", topic.name);
            return Err(invalid(section.at, format!("{why}; declare the subject")));
        }
    }
    Ok(())
}
