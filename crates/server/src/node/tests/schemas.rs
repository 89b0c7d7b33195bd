//! The `Schemas` service through a gRPC client with default limits.

use super::*;
use flotilla_proto::v1::schemas_client::SchemasClient;

fn registration(kind: &str, doc: &str) -> v1::RegisterSchemaRequest {
    let definition = serde_json::json!({"type": kind, "description": doc}).to_string();
    let format = v1::SchemaFormat::JsonSchema.into();
    let schema = v1::Schema { subject: "s".into(), format, definition, ..Default::default() };
    v1::RegisterSchemaRequest { schema: Some(schema), owner: Some("payments".into()), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_schemas_are_paginated_and_errors_have_their_reason() {
    let dev = dev().await;
    let mut client = SchemasClient::new(dev.channel.clone());
    let ready = async {
        while client.list_subjects(v1::ListSubjectsRequest::default()).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PROGRESS, ready).await.unwrap();
    for extra in 0..20 {
        client.register_schema(registration("string", &"x".repeat(250_000 + extra))).await.unwrap();
    }
    let (mut list, mut versions) = (v1::ListSchemasRequest::default(), Vec::new());
    for _ in 0..2 {
        let page = client.list_schemas(list.clone()).await.unwrap().into_inner();
        versions.extend(page.schemas.iter().map(|schema| schema.version));
        list.page_token = page.next_page_token;
    }
    assert_eq!((versions, list.page_token.as_str()), ((1..=20).collect(), ""));

    let status = client.register_schema(registration("integer", "")).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert_eq!(status.get_error_details().error_info().unwrap().reason, "INCOMPATIBLE_SCHEMA");
    let unspecific = v1::DeleteSchemaRequest { subject: "s".into(), ..Default::default() };
    assert_eq!(client.delete_schema(unspecific).await.unwrap_err().code(), Code::InvalidArgument);

    let subject = Some(v1::Subject { subject: "s".into(), description: "text".into(), ..Default::default() });
    let update = v1::UpdateSubjectRequest { subject, ..Default::default() };
    let subject = client.update_subject(update).await.unwrap().into_inner();
    assert_eq!((&*subject.owner, &*subject.description, subject.version_count), ("payments", "text", 20));
    dev.node.stop().await;
}
