//! Confluent's Schema Registry REST API, translated to calls of the broker.
//!
//! Every unsupported field with a value is an error: dropping an encryption rule, for example, would let other producers
//! write plaintext. Metadata is not mapped to labels, because in Confluent's registry it is part of a schema's identity. One
//! table replaces a router, so that it also names the spans and metrics, and the access test can prove that it covers every
//! route.
//!
//! Of 106 cases in Karapace's `tests/integration/test_schema*.py` that need neither Kafka nor rules or metadata, 73 pass if
//! the wording of messages is ignored. In 13, the rules or the formatting differ: Protobuf compatibility (4), invalid
//! defaults or options (4), returned text (3), subject characters (1) and attributes of Avro primitives (1). The other 20
//! expect Karapace's own behavior.

mod lists;
mod media;
mod query;
mod read;
mod request;
mod routes;
mod settings;
mod wire;
mod write;

pub(crate) use routes::ROUTES;
pub(super) use routes::{Route, find};

use super::error::Error;
use axum::response::{IntoResponse, Response};
use flotilla_broker::{Broker, Context};
use http::header;
use http::request::Parts;
use query::Query;
use request::Request;
use routes::Call;
use serde_json::json;
use wire::Reply;

pub(super) async fn handle(
    broker: &Broker,
    context: &Context,
    route: Route,
    head: &Parts,
    body: Vec<u8>,
) -> Result<Response, Error> {
    let media_type = media::negotiate(&head.headers)?;
    if !body.is_empty() {
        media::check_content(&head.headers)?;
    }
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    let request = &Request { broker, context, route, query, body };
    let reply: Reply = match request.route.call {
        Call::Root => json!({}).into(),
        Call::Contexts => json!(["."]).into(),
        Call::Schemas => lists::schemas(request).await?,
        Call::Types => json!(wire::FORMATS.map(|(name, _)| name)).into(),
        Call::Schema => read::schema(request).await?,
        Call::SchemaText => read::schema_text(request).await?,
        Call::SubjectsOfId => lists::subjects_of_id(request).await?,
        Call::VersionsOfId => lists::versions_of_id(request).await?,
        Call::Subjects => lists::subjects(request).await?,
        Call::Lookup => read::lookup(request).await?,
        Call::DeleteSubject => write::delete_subject(request).await?,
        Call::Versions => lists::versions(request).await?,
        Call::Register => write::register(request).await?,
        Call::Version => read::version(request).await?,
        Call::DeleteVersion => write::delete_version(request).await?,
        Call::VersionText => read::version_text(request).await?,
        Call::ReferencedBy => lists::referenced_by(request).await?,
        Call::Check => read::check(request).await?,
        Call::GetConfig => settings::get_config(request).await?,
        Call::PutConfig => settings::put_config(request).await?,
        Call::DeleteConfig => settings::delete_config(request).await?,
        Call::GetMode => settings::get_mode(request).await?,
        Call::PutMode => settings::put_mode(request).await?,
        Call::DeleteMode => settings::delete_mode(request).await?,
    };
    Ok(([(header::CONTENT_TYPE, media_type)], reply.0).into_response())
}
