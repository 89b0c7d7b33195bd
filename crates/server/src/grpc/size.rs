//! Keeps responses with lists within the message size that gRPC clients accept by default.
//!
//! A page ends early, and a list of errors loses most of its messages. The broker bounds responses with batches or
//! deliveries itself, because it must not read or lease records that are not sent.

use flotilla_proto::v1;
use flotilla_types::limits::RESPONSE_MAX_BYTES;
use prost::Message;
use tonic::Response;

/// The number of errors that keep their message in an oversized response.
const MESSAGES_KEPT: usize = 100;
/// The most bytes that the tag and the length add to an item of a list.
const ITEM_OVERHEAD: usize = 6;

/// A response that can be shortened.
pub(super) trait Shrink: Message {
    fn shrink(&mut self);
}

/// Shrinks a message if it exceeds the limit.
pub(super) fn fit<T: Shrink>(mut message: T) -> T {
    if message.encoded_len() > RESPONSE_MAX_BYTES {
        message.shrink();
    }
    message
}

/// Like [`fit`], for the response of a unary call.
pub(super) fn fit_response<T: Shrink>(response: Response<T>) -> Response<T> {
    response.map(fit)
}

/// Keeps the items that fit, and at least one. `token_after` returns the token of the page that follows an item. Items
/// with the same token stay on one page.
fn end_page<T: Message>(
    items: &mut Vec<T>,
    next_page_token: &mut String,
    token_after: impl Fn(&T) -> String,
) {
    let mut bytes = 0;
    let overflow = items.iter().position(|item| {
        bytes += item.encoded_len() + ITEM_OVERHEAD;
        bytes > RESPONSE_MAX_BYTES
    });
    let Some(overflow) = overflow else { return };
    let mut ends = (1..=overflow).rev().chain(overflow + 1..items.len());
    if let Some(end) = ends.find(|end| token_after(&items[*end - 1]) != token_after(&items[*end])) {
        *next_page_token = token_after(&items[end - 1]);
        items.truncate(end);
    }
}

/// Clients act on the reason, the action and the metadata, which all errors keep.
fn clear_messages<'a>(errors: impl Iterator<Item = &'a mut Option<v1::Error>>) {
    errors.flatten().skip(MESSAGES_KEPT).for_each(|error| error.message.clear());
}

impl Shrink for v1::ListTopicsResponse {
    fn shrink(&mut self) {
        end_page(&mut self.topics, &mut self.next_page_token, |topic| topic.topic.clone());
    }
}

impl Shrink for v1::ListGroupsResponse {
    fn shrink(&mut self) {
        end_page(&mut self.groups, &mut self.next_page_token, |group| group.group_id.clone());
    }
}

impl Shrink for v1::ListTransactionsResponse {
    fn shrink(&mut self) {
        end_page(&mut self.transactions, &mut self.next_page_token, |found| found.transactional_id.clone());
    }
}

impl Shrink for v1::ListDeadLettersResponse {
    fn shrink(&mut self) {
        end_page(&mut self.dead_letters, &mut self.next_page_token, |letter| {
            (letter.stored_offset + 1).to_string()
        });
    }
}

impl Shrink for v1::ListSchemasResponse {
    fn shrink(&mut self) {
        end_page(&mut self.schemas, &mut self.next_page_token, |schema| {
            format!("{}@{}", schema.subject, schema.version)
        });
    }
}

impl Shrink for v1::ListSubjectsResponse {
    fn shrink(&mut self) {
        end_page(&mut self.subjects, &mut self.next_page_token, |subject| subject.subject.clone());
    }
}

impl Shrink for v1::SettleResponse {
    fn shrink(&mut self) {
        clear_messages(self.results.iter_mut().map(|result| &mut result.error));
    }
}

impl Shrink for v1::CommitOffsetsResponse {
    fn shrink(&mut self) {
        clear_messages(self.errors.iter_mut().map(|failed| &mut failed.error));
    }
}

impl Shrink for v1::AddToTransactionResponse {
    fn shrink(&mut self) {
        clear_messages(self.results.iter_mut().map(|result| &mut result.error));
        clear_messages(self.errors.iter_mut().map(|failed| &mut failed.error));
    }
}

impl Shrink for v1::TrimTopicResponse {
    fn shrink(&mut self) {
        clear_messages(self.errors.iter_mut().map(|failed| &mut failed.error));
    }
}

impl Shrink for v1::ChangeResponse {
    fn shrink(&mut self) {
        if let Some(v1::change_response::Result::Trimmed(trimmed)) = &mut self.result {
            trimmed.shrink();
        }
    }
}

impl Shrink for v1::CompactTopicResponse {
    fn shrink(&mut self) {
        clear_messages(self.partitions.iter_mut().map(|partition| &mut partition.error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two items of this size fit in a response, and three do not.
    fn filler() -> String {
        "x".repeat(RESPONSE_MAX_BYTES / 3)
    }

    #[test]
    fn an_oversized_page_ends_early_and_continues_after_its_last_item() {
        let names = || ["a", "b", "c", "d"].map(str::to_owned).into_iter();
        let topic = |topic| v1::Topic { topic, topic_id: filler(), ..Default::default() };
        let topics =
            fit(v1::ListTopicsResponse { topics: names().map(topic).collect(), ..Default::default() });
        let group = |group_id| v1::Group { group_id, topics: vec![filler()], ..Default::default() };
        let groups =
            fit(v1::ListGroupsResponse { groups: names().map(group).collect(), ..Default::default() });
        let one_name = ["a", "b", "b", "c"].map(str::to_owned).map(group).to_vec();
        let one_name = fit(v1::ListGroupsResponse { groups: one_name, ..Default::default() });
        let transaction = |transactional_id| v1::Transaction {
            transactional_id,
            group_ids: vec![filler()],
            ..Default::default()
        };
        let transactions = names().map(transaction).collect();
        let transactions = fit(v1::ListTransactionsResponse { transactions, ..Default::default() });
        let letter = |stored_offset| v1::DeadLetter { stored_offset, reason: filler(), ..Default::default() };
        let dead_letters = (10..14).map(letter).collect();
        let letters = fit(v1::ListDeadLettersResponse { dead_letters, ..Default::default() });
        for (list, len, token, expected) in [
            ("topics", topics.topics.len(), topics.next_page_token, (2, "b")),
            ("groups", groups.groups.len(), groups.next_page_token, (2, "b")),
            ("groups of one name", one_name.groups.len(), one_name.next_page_token, (1, "a")),
            ("transactions", transactions.transactions.len(), transactions.next_page_token, (2, "b")),
            ("dead letters", letters.dead_letters.len(), letters.next_page_token, (2, "12")),
        ] {
            assert_eq!((len, token.as_str()), expected, "{list}");
        }
    }

    #[test]
    fn the_longest_list_of_errors_fits_and_keeps_every_reason() {
        let reason = v1::ErrorReason::UnknownTopicOrPartition as i32;
        let error = Some(v1::Error { reason, message: "x".repeat(600), ..Default::default() });
        let failed = v1::PartitionError { topic: "t".repeat(249), partition: 9_999, error: error.clone() };
        let errors = || vec![failed.clone(); 10_000];
        let results =
            vec![
                v1::SettleResult { cancel_requested: false, delivery_id: vec![0_u8; 41].into(), error };
                10_000
            ];
        let commit = fit(v1::CommitOffsetsResponse { errors: errors() });
        for (call, bytes) in [
            ("CommitOffsets", commit.encoded_len()),
            (
                "AddToTransaction",
                fit(v1::AddToTransactionResponse { errors: errors(), results: Vec::new() }).encoded_len(),
            ),
            ("TrimTopic", fit(v1::TrimTopicResponse { errors: errors(), warnings: None }).encoded_len()),
            ("Settle", fit(v1::SettleResponse { results }).encoded_len()),
        ] {
            assert!(bytes <= RESPONSE_MAX_BYTES, "{call}: {bytes}");
        }
        let kept: Vec<v1::Error> = commit.errors.into_iter().filter_map(|failed| failed.error).collect();
        assert_eq!(kept.iter().filter(|error| error.reason == reason).count(), 10_000);
        assert_eq!(kept.iter().filter(|error| !error.message.is_empty()).count(), MESSAGES_KEPT);
    }
}
