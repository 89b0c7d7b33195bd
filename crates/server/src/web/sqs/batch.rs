//! The entries and the results of the actions that have a batch form.

use super::error::{Error, Kind};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) const ENTRIES_MAX: usize = 10;
const ID_MAX_LEN: usize = 80;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Batch<T> {
    pub queue_url: Option<String>,
    entries: Option<Vec<T>>,
}

impl<T> Batch<T> {
    /// Returns the IDs and the entries.
    pub fn split(self, id_of: fn(&mut T) -> Option<String>) -> Result<(Vec<String>, Vec<T>), Error> {
        let mut entries = self.entries.unwrap_or_default();
        let count = entries.len();
        if !(1..=ENTRIES_MAX).contains(&count) {
            let kind = if count == 0 { Kind::EmptyBatchRequest } else { Kind::TooManyEntries };
            return Err(Error::new(
                kind,
                format!("the batch has {count} entries, expected 1 to {ENTRIES_MAX}"),
            ));
        }
        let ids: Vec<String> = entries.iter_mut().map(|entry| id_of(entry).unwrap_or_default()).collect();
        for (index, id) in ids.iter().enumerate() {
            if !is_identifier(id, ID_MAX_LEN) {
                let message = format!(
                    "entry ID is \"{id:.100}\", expected 1 to {ID_MAX_LEN} characters of A-Z a-z 0-9 _ -"
                );
                return Err(Error::new(Kind::InvalidBatchEntryId, message));
            }
            if ids[..index].contains(id) {
                return Err(Error::new(Kind::BatchEntryIdsNotDistinct, format!("entry ID {id} is repeated")));
            }
        }
        Ok((ids, entries))
    }
}

/// The rule for the IDs of entries and the names of queues.
pub(super) fn is_identifier(text: &str, max_len: usize) -> bool {
    (1..=max_len).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
}

/// A temporary error of one entry fails the request, because SDKs retry only whole requests.
pub(super) fn response(ids: Vec<String>, results: Vec<Result<Value, Error>>) -> Result<Value, Error> {
    let (mut successful, mut failed) = (Vec::new(), Vec::new());
    for (id, result) in ids.into_iter().zip(results) {
        match result {
            Ok(mut fields) => {
                fields["Id"] = id.into();
                successful.push(fields);
            }
            Err(error) if error.is_retried() => return Err(error),
            Err(error) => failed.push(error.to_entry(&id)),
        }
    }
    let mut response = json!({"Failed": failed});
    response["Successful"] = successful.into();
    Ok(response)
}
