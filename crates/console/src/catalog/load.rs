//! Loads the entries of the catalog that match a request's search.

use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::subject_page;
use flotilla_broker::monitor::{MissingNodes, ReaderType};
use flotilla_broker::schemas::{Format, RegistryView};
use flotilla_export::catalog::{Catalog, Entry, Reader, Subject};
use flotilla_types::GroupId;
use std::collections::BTreeMap;

const KEYS: [SortKey<Entry>; 3] = [
    ("topic", |a, b| a.topic.cmp(&b.topic)),
    ("owner", |a, b| (a.owner.is_none(), &a.owner).cmp(&(b.owner.is_none(), &b.owner))),
    ("readers", |a, b| a.groups.len().cmp(&b.groups.len())),
];

pub(super) struct Selection<'a> {
    pub listing: Listing<'a, Entry>,
    pub entries: Vec<Entry>,
    /// The snapshot that the entries refer to.
    pub registry: RegistryView<'a>,
    /// Present if groups may be missing.
    pub missing: Option<MissingNodes>,
}

pub(super) async fn selection(request: &Request) -> Result<Selection<'_>, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let readers = request.broker.topic_readers(&request.context).await?;
    let routes = request.broker.topic_routes(&request.context)?;
    let registry = subject_page::registry(request)?;
    let topics: Vec<_> =
        routes.iter().map(|topic| (topic.name.as_str(), &topic.labels, &topic.config)).collect();
    let mut catalog = Catalog::new(&topics, &[]);
    for (topic, groups) in readers.topics {
        for (group, reader_type) in groups {
            catalog.add_reader(topic.as_str(), reader(&group, reader_type));
        }
    }
    let mut entries = catalog.finish(&subjects(&registry));
    entries.retain(|entry| listing.matches(|| search_text(entry)));
    Ok(Selection { listing, entries, registry, missing: readers.is_partial.then_some(readers.missing) })
}

fn reader(group: &GroupId, reader_type: ReaderType) -> Reader {
    let (group_type, filter, dead_letter_topic) = match reader_type {
        ReaderType::Consumer(filter) => ("CONSUMER", filter, None),
        ReaderType::Queue(stored_in) => ("QUEUE", None, Some(stored_in.to_string())),
    };
    Reader { group_id: group.to_string(), group_type: group_type.to_owned(), filter, dead_letter_topic }
}

fn subjects(registry: &RegistryView<'_>) -> BTreeMap<String, Subject> {
    let all = registry.describe_all().into_iter().map(|(name, info, versions)| {
        let subject = Subject {
            owner: info.owner,
            description: info.description,
            format: info.latest.and_then(|(_, _, format)| Format::from_name(&format)).map(Format::name),
            compatibility: info.effective_compatibility.name(),
            versions: versions.iter().map(|version| version.get() as i32).collect(),
        };
        (name.to_string(), subject)
    });
    all.collect()
}

fn search_text(entry: &Entry) -> String {
    let mut words = vec![entry.topic.as_str()];
    words.extend(
        [entry.owner.as_deref(), entry.description.as_deref(), entry.subject.as_deref(), entry.format]
            .into_iter()
            .flatten(),
    );
    words.extend(entry.groups.iter().map(|group| group.group_id.as_str()));
    words.join(" ")
}
