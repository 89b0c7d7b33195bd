//! A definition file: its sections, and the plan that applies them in the order of their dependencies.

use super::acls::{self, Rule};
use super::grants::Grants;
use super::plan::{Fields, Plan, Step};
use super::queues::{self, Queue};
use super::quotas::{self, Quota};
use super::reader::{self, Object, Problem, Result, Section, invalid};
use super::schedules::{self, Schedule};
use super::schemas::{self, Subject};
use super::state::State;
use super::topics::{self, Topic};
use crate::args::path;
use crate::exit::Failed;
use flotilla_client::Admin;
use flotilla_client::admin::Compatibility;
use flotilla_export::yaml::document::{self, Content, Entry, Line, Node};
use flotilla_types::TimestampMs;
use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

const SECTIONS: &[&str] =
    &["topics", "queues", "schedules", "schema_compatibility", "schemas", "acls", "quotas"];
const FILE_MAX_BYTES: usize = 16 << 20;

pub(super) struct File {
    name: String,
    text: String,
}

pub(super) struct Definitions {
    /// The first section without a value, which may be the end of a truncated file.
    bare: Option<(Line, String)>,
    topics: Option<Section<Topic>>,
    queues: Option<Section<Queue>>,
    schedules: Option<Section<Schedule>>,
    compatibility: Option<(Line, Compatibility)>,
    schemas: Option<Section<Subject>>,
    acls: Option<Section<Rule>>,
    quotas: Option<Section<Quota>>,
}

impl File {
    /// `-` is stdin.
    pub(super) fn read(name: &str) -> Result<Self, Failed> {
        if name == "-" {
            return Self::decode("stdin", std::io::stdin().lock());
        }
        let file =
            std::fs::File::open(path(name)).map_err(|error| Failed::NotFound(format!("{name}: {error}")))?;
        Self::decode(name, file)
    }

    pub(super) fn decode(name: &str, input: impl Read) -> Result<Self, Failed> {
        let mut bytes = Vec::new();
        let text = match input.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes) {
            Err(error) => Err(error.to_string()),
            Ok(size) if size > FILE_MAX_BYTES => {
                Err("exceeds the limit of 16MiB; split the definitions".to_owned())
            }
            Ok(_) => flotilla_types::text::decode(&bytes),
        };
        Ok(Self { name: name.to_owned(), text: text.map_err(|why| Failed::Input(format!("{name}: {why}")))? })
    }

    /// Also reads the schemas that the file names. Relative times count from `now`.
    pub(super) fn parse(&self, now: TimestampMs) -> Result<Definitions, Failed> {
        let root = document::parse(&self.text)
            .map_err(|(Line(line), why)| Failed::Input(format!("{}:{line}: {why}", self.name)))?;
        // For stdin, this is the current directory.
        let mut directory = path(&self.name);
        directory.pop();
        Definitions::parse(&root, &directory, now).map_err(|problem| self.locate(problem))
    }

    /// Starts the message with `FILE:LINE`, which editors and CI systems turn into links.
    pub(super) fn locate(&self, Problem { at, failed }: Problem) -> Failed {
        let place = format!("{}:{}", self.name, at.0);
        match failed {
            Failed::Cluster(error) => error.context(place).into(),
            other => Failed::Input(format!("{place}: {other}")),
        }
    }
}

impl Definitions {
    fn parse(root: &Node, directory: &Path, now: TimestampMs) -> Result<Self> {
        if !matches!(&root.content, Content::Map(entries) if !entries.is_empty()) {
            return Err(invalid(
                root.at,
                format!("expected a mapping with any of the keys {}", SECTIONS.join(", ")),
            ));
        }
        let root = Object::new(root, SECTIONS)?;
        let compatibility = root.optional("schema_compatibility", str::parse)?;
        let mut sections =
            SECTIONS.iter().filter(|key| **key != "schema_compatibility").filter_map(|key| root.entry(key));
        Ok(Self {
            bare: sections
                .find(|entry| reader::is_null(&entry.value))
                .map(|entry| (entry.at, entry.key.clone())),
            topics: by_name(root.entry("topics"), Topic::parse)?,
            queues: by_name(root.entry("queues"), |entry| Queue::parse(entry, now))?,
            schedules: by_name(root.entry("schedules"), Schedule::parse)?,
            compatibility: root.entry("schema_compatibility").map(|entry| entry.at).zip(compatibility),
            schemas: by_name(root.entry("schemas"), |entry| Subject::parse(entry, directory))?,
            acls: listed(root.entry("acls"), Rule::parse, Rule::name)?,
            quotas: listed(root.entry("quotas"), Quota::parse, Quota::name)?,
        })
    }

    /// `topics_of` returns the topics that the file gives a queue.
    pub(super) fn grants(&self, topics_of: impl Fn(&Queue) -> BTreeSet<String>) -> Result<Grants> {
        Grants::expand(items(self.topics.as_ref()), items(self.queues.as_ref()), topics_of)
    }

    /// Changes nothing: the cluster only validates requests.
    pub(super) async fn plan(&self, admin: &Admin, state: &State, prunes: bool) -> Result<Plan> {
        if let Some((at, key)) = self.bare.as_ref().filter(|_| prunes) {
            let empty = if matches!(key.as_str(), "acls" | "quotas") { "[]" } else { "{}" };
            let remedy =
                format!("write `{key}: {empty}` to delete all {key}, or remove the line to keep them");
            return Err(invalid(*at, format!("{key} has no value; {remedy}")));
        }
        let grants = self.grants(|queue| queue.declared_topics(state, prunes))?;
        let mut plan = Plan { prunes, ..Plan::default() };
        if let Some((at, level)) = self.compatibility {
            let fields = |level: Compatibility| Fields::default().with("level", level.name());
            if plan
                .compare("setting", "schema_compatibility", state.compatibility.map(fields), fields(level))
                .is_some()
            {
                plan.steps.push((at, Step::SetGlobalCompatibility(level)));
            }
        }
        let global = self.compatibility.map(|(_, level)| level).or(state.compatibility).unwrap_or_default();
        let schemas = schemas::plan(state, items(self.schemas.as_ref()), global, &mut plan)?;

        let mut declared = items(self.topics.as_ref()).to_vec();
        let implying = || items(self.queues.as_ref()).iter().filter(|queue| queue.topics.is_empty());
        for queue in implying() {
            queue.declare_topic(state, prunes, &mut declared)?;
        }
        let mut topics = topics::plan(admin, state, &declared, &mut plan).await?;
        schemas::check_topics(&declared, &schemas)?;
        let queues = queues::plan(admin, (state, &mut topics), self.queues.as_ref(), &mut plan).await?;
        let scheduled = schedules::plan(admin, (state, &topics), self.schedules.as_ref(), &mut plan).await?;

        if let Some(section) = &self.topics {
            let implied: Vec<&str> = implying().map(|queue| queue.name.as_str()).collect();
            let users = queues.iter().flat_map(Queue::uses).chain(scheduled).collect();
            topics::prune(admin, state, section, (&implied, users), &mut plan).await?;
        }
        if let Some(section) = &self.schemas {
            schemas::prune(state, section, &topics, &mut plan)?;
        }
        self.plan_security(admin, state, &grants, &mut plan).await?;
        Ok(plan)
    }

    async fn plan_security(
        &self,
        admin: &Admin,
        state: &State,
        grants: &Grants,
        plan: &mut Plan,
    ) -> Result<()> {
        let (acls, quotas) = (self.acls.as_ref(), self.quotas.as_ref());
        let denial = match &state.security {
            Ok(security) => {
                if let Some(section) = quotas {
                    quotas::plan(admin, security, section, plan).await?;
                }
                return acls::plan(admin, security, (acls, grants), plan).await;
            }
            Err(denial) => denial,
        };
        let sections = [acls.map(|it| (it.at, it.items.len())), quotas.map(|it| (it.at, it.items.len()))];
        let first = sections.into_iter().flatten().find(|(_, count)| *count > 0).map(|(at, _)| at);
        // Any other cluster may require authentication later, and would then lack these ACLs.
        let may_skip = state.is_development && !denial.metadata().contains_key("principal");
        match first.or(grants.first_line()) {
            Some(_) if may_skip => plan.warnings.push(
                "ACLs, quotas, workers and senders are skipped, because the node runs with --dev and you are not authenticated"
                    .to_owned(),
            ),
            Some(at) => return Err(Problem { at, failed: denial.clone().into() }),
            None if plan.prunes && sections != [None; 2] => {
                plan.warnings.push(format!("ACLs and quotas are not pruned: {}", denial.message()));
            }
            None => {}
        }
        Ok(())
    }
}

fn items<T>(section: Option<&Section<T>>) -> &[T] {
    section.map_or(&[], |section| &section.items)
}

fn by_name<T>(entry: Option<&Entry>, parse: impl Fn(&Entry) -> Result<T>) -> Result<Option<Section<T>>> {
    let Some(entry) = entry else { return Ok(None) };
    let items = reader::entries(&entry.value)?.iter().map(parse).collect::<Result<_>>()?;
    Ok(Some(Section { at: entry.at, items }))
}

fn listed<T>(
    entry: Option<&Entry>,
    parse: fn(&Node) -> Result<T>,
    name: fn(&T) -> String,
) -> Result<Option<Section<T>>> {
    let Some(entry) = entry else { return Ok(None) };
    let (mut items, mut names) = (Vec::new(), BTreeSet::new());
    for node in reader::list(&entry.value)? {
        let item = parse(node)?;
        if !names.insert(name(&item)) {
            return Err(invalid(node.at, format!("duplicate entry for {}; merge the two", name(&item))));
        }
        items.push(item);
    }
    Ok(Some(Section { at: entry.at, items }))
}
