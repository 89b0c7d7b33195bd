//! Checks that a named resource exists, where a misspelled name would cause an empty result or an endless wait.

use crate::exit::{Failed, is_not_found};
use flotilla_client::admin::TopicDescription;
use flotilla_client::{Admin, Isolation, OffsetQuery};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Longest time that one lookup may delay a command.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The responding node may not have applied a recent creation yet.
const RETRIES: u32 = 3;
const BACKOFF: Duration = Duration::from_millis(150);

/// Fails if the cluster reports that the resource does not exist. Any other failure returns `None`, because the command
/// itself may work without the permission or the node that the lookup needs.
pub(crate) async fn require<T, F>(lookup: impl Fn() -> F) -> Result<Option<T>, Failed>
where
    F: Future<Output = flotilla_client::Result<T>>,
{
    let mut retries = 0;
    loop {
        match timeout(TIMEOUT, lookup()).await {
            Ok(Err(error)) if is_not_found(&error) && retries == RETRIES => return Err(error.into()),
            Ok(Err(error)) if is_not_found(&error) => retries += 1,
            other => return Ok(other.ok().and_then(Result::ok)),
        }
        sleep(BACKOFF).await;
    }
}

/// Like [`require`] for each topic, with the error that a read or write of the topic would return.
pub(crate) async fn require_topics(
    admin: &Admin,
    topics: impl IntoIterator<Item = &String>,
) -> Result<(), Failed> {
    let topics: Vec<_> = topics.into_iter().collect();
    // The records of one topic could complete the command before it notices that another is missing, so these lookups
    // have only the client's timeout.
    let limit = if topics.len() > 1 { Duration::MAX } else { TIMEOUT };
    let lookups = topics.into_iter().map(|topic| find_topic(admin, topic, limit));
    futures::future::try_join_all(lookups).await.map(drop)
}

/// Like [`require_topics`], and returns the topic if the lookup has succeeded.
pub(crate) async fn require_topic(admin: &Admin, topic: &str) -> Result<Option<TopicDescription>, Failed> {
    find_topic(admin, topic, TIMEOUT).await
}

async fn find_topic(admin: &Admin, topic: &str, limit: Duration) -> Result<Option<TopicDescription>, Failed> {
    match timeout(limit, admin.describe_topic(topic)).await {
        Ok(Err(error)) if is_not_found(&error) => {}
        lookup => return Ok(lookup.ok().and_then(Result::ok)),
    }
    // Like a producer, this request waits briefly for a topic that is being created.
    match admin.offsets(topic, OffsetQuery::Earliest, Isolation::ReadUncommitted).await {
        Err(error) if is_not_found(&error) => Err(error.into()),
        // Another error does not show that the topic exists.
        Err(_) => require(|| admin.describe_topic(topic)).await,
        Ok(_) => Ok(None),
    }
}
