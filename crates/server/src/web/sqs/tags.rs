//! The tags of a queue, which are labels of its own topic.

use super::error::{Error, failed, invalid};
use super::request::{OfQueue, Request, missing, own_topic, require_own_topic};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use flotilla_broker::TopicEdit;
use flotilla_broker::routes::TopicRoute;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Precedes the base64 of a key that is not a valid label, or that would be one of Flotilla's own.
const ENCODED: &str = "sqs-tag.";
const OWN_PREFIXES: [&str; 3] = [ENCODED, "dead-letters-", "kafka."];
const TAGS_MAX: usize = 50;
const KEY_MAX_BYTES: usize = 128;
const VALUE_MAX_CHARS: usize = 256;

type Labels = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    queue_url: Option<String>,
    tags: Option<Labels>,
    tag_keys: Option<Vec<String>>,
}

pub(super) fn to_labels(tags: Labels) -> Result<Labels, Error> {
    let convert = |(key, value): (String, String)| {
        if !(1..=KEY_MAX_BYTES).contains(&key.len()) || value.chars().count() > VALUE_MAX_CHARS {
            return Err(invalid(format!(
                "tag \"{key:.200}\" is invalid, expected a key of 1 to {KEY_MAX_BYTES} bytes and a value of at most \
                 {VALUE_MAX_CHARS} characters"
            )));
        }
        Ok((label_of(key), value))
    };
    let labels = tags.into_iter().map(convert).collect::<Result<_, _>>()?;
    check_count(&labels).map_err(invalid)?;
    Ok(labels)
}

fn is_own(label: &str) -> bool {
    OWN_PREFIXES.iter().any(|prefix| label.starts_with(prefix))
}

fn label_of(key: String) -> String {
    if is_own(&key) || flotilla_types::name::check(&key).is_err() {
        format!("{ENCODED}{}", BASE64_URL_SAFE_NO_PAD.encode(key))
    } else {
        key
    }
}

fn key_of(label: &str) -> Option<String> {
    if !is_own(label) {
        return Some(label.to_owned());
    }
    String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(label.strip_prefix(ENCODED)?).ok()?).ok()
}

fn check_count(labels: &Labels) -> Result<(), String> {
    match labels.keys().filter_map(|label| key_of(label)).count() {
        count if count > TAGS_MAX => Err(format!("the queue would have {count} tags, limit {TAGS_MAX}")),
        _ => Ok(()),
    }
}

pub(super) async fn add(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let added = to_labels(input.tags.filter(|tags| !tags.is_empty()).ok_or_else(|| missing("Tags"))?)?;
    let add = |labels: &mut Labels| {
        labels.extend(added.clone());
        check_count(labels)
    };
    edit(request, input.queue_url.as_deref(), &add).await
}

pub(super) async fn remove(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let keys = input.tag_keys.filter(|keys| !keys.is_empty()).ok_or_else(|| missing("TagKeys"))?;
    let removed: Vec<String> = keys.into_iter().map(label_of).collect();
    let remove = |labels: &mut Labels| {
        labels.retain(|label, _| !removed.contains(label));
        Ok(())
    };
    edit(request, input.queue_url.as_deref(), &remove).await
}

async fn edit(
    request: &Request<'_>,
    url: Option<&str>,
    change: &(dyn Fn(&mut Labels) -> Result<(), String> + Sync),
) -> Result<Value, Error> {
    let edit = |topic: &TopicRoute| {
        let mut labels = topic.labels.clone();
        change(&mut labels).map(|()| TopicEdit { labels, ..TopicEdit::default() })
    };
    let queue = request.queue(url).await?;
    let topic = require_own_topic(&queue, "has no tags; label that topic with `flotilla topic update`")?;
    request.broker.edit_topic(request.context, &topic.name, false, &edit).await.map_err(failed)?;
    Ok(json!({}))
}

pub(super) async fn list(request: &Request<'_>, input: OfQueue) -> Result<Value, Error> {
    let queue = request.current_queue(input.queue_url.as_deref()).await?;
    let labels = own_topic(&queue).into_iter().flat_map(|topic| &topic.labels);
    let tags: Labels = labels.filter_map(|(label, value)| Some((key_of(label)?, value.clone()))).collect();
    Ok(if tags.is_empty() { json!({}) } else { json!({"Tags": tags}) })
}
