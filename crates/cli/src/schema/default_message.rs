//! Warns that the first of several Protobuf messages is used, although neither the topic nor an option selects it.

use super::registry;
use crate::warnings::{briefly, warn};
use flotilla_client::Admin;
use flotilla_client::admin::SchemaFormat;
use flotilla_schema::Schema;
use flotilla_types::topic::TopicSettings;

/// After a topic was created or updated.
pub(crate) async fn check_topic(admin: &Admin, settings: &TopicSettings) {
    let (Some(subject), None) = (&settings.schema_subject, &settings.schema_message) else { return };
    briefly("the topic's schema", async {
        let latest = admin.schema(subject.as_str(), None).await?;
        if latest.format == SchemaFormat::Protobuf
            && let Ok(schema) = registry::compile(admin, &latest).await
        {
            warn_if_ambiguous(&schema, &registry::name_of(&latest), "Confluent's prefix");
        }
        Ok(())
    })
    .await;
}

/// `alternative` is the other way to select a message.
pub(super) fn warn_if_ambiguous(schema: &Schema, name: &str, alternative: &str) {
    if let [first, others @ ..] = &schema.message_names()[..]
        && !others.is_empty()
    {
        warn(&format!(
            "{name} has {} messages, and values use the first one, {first}, unless {alternative} selects another; \
             set the topic's message with `flotilla topic update --schema-message`",
            1 + others.len()
        ));
    }
}
