//! Lists subjects, versions and schemas.

use super::read::{by_id, by_version, subject_not_found};
use super::request::Request;
use super::wire::{self, Reply};
use crate::web::error::Error;
use axum::body::Body;
use flotilla_broker::schemas::VersionEntry;
use serde_json::json;
use std::convert::Infallible;

pub(super) async fn subjects(request: &Request<'_>) -> Result<Reply, Error> {
    let (query, mut subjects) = (&request.query, request.view().await?.subjects());
    subjects.retain(|(name, is_deleted)| {
        query.includes(*is_deleted) && name.as_str().starts_with(&query.subject_prefix)
    });
    Ok(json!(query.page(subjects.iter().map(|(name, _)| name))).into())
}

pub(super) async fn versions(request: &Request<'_>) -> Result<Reply, Error> {
    let (query, subject) = (&request.query, request.subject()?);
    let view = request.view().await?;
    view.permit_read(&subject)?;
    let mut history = view.history(&subject)?;
    if history.values().all(|is_deleted| *is_deleted && !query.includes(true)) {
        return Err(subject_not_found(&subject));
    }
    history.retain(|_, is_deleted| query.includes(*is_deleted));
    Ok(json!(query.page(history.keys().map(|version| version.get()))).into())
}

/// Encodes one schema at a time, so that a slow client does not hold a copy of the registry.
pub(super) async fn schemas(request: &Request<'_>) -> Result<Reply, Error> {
    let (query, mut entries) = (&request.query, request.view().await?.versions());
    entries.retain(|entry| {
        query.includes(entry.is_deleted) && entry.subject().as_str().starts_with(&query.subject_prefix)
    });
    if query.latest_only {
        entries.reverse();
        entries.dedup_by(|a, b| a.subject() == b.subject());
        entries.reverse();
    }
    let items = query.page(entries).into_iter().enumerate().map(|(index, entry)| {
        format!("{}{}", if index == 0 { "" } else { "," }, wire::version(&entry.info()))
    });
    let chunks = std::iter::once("[".to_owned()).chain(items).chain(["]".to_owned()]);
    Ok(Reply(Body::from_stream(futures::stream::iter(chunks.map(Ok::<_, Infallible>)))))
}

pub(super) async fn subjects_of_id(request: &Request<'_>) -> Result<Reply, Error> {
    let mut entries = entries_of_id(request).await?;
    entries.dedup_by(|a, b| a.subject() == b.subject());
    Ok(json!(request.query.page(entries.iter().map(VersionEntry::subject))).into())
}

pub(super) async fn versions_of_id(request: &Request<'_>) -> Result<Reply, Error> {
    let entries = entries_of_id(request).await?;
    let items =
        entries.iter().map(|entry| json!({"subject": entry.subject(), "version": entry.version().get()}));
    Ok(json!(request.query.page(items)).into())
}

/// Includes soft-deleted schemas, because they also prevent the deletion of the version.
pub(super) async fn referenced_by(request: &Request<'_>) -> Result<Reply, Error> {
    let info = by_version(request, request.version()?.is_some()).await?;
    let ids = request.view().await?.referenced_by(&info.schema.subject, info.version);
    Ok(json!(request.query.page(ids.iter().map(|id| id.get()))).into())
}

async fn entries_of_id(request: &Request<'_>) -> Result<Vec<VersionEntry>, Error> {
    let id = by_id(request).await?.id;
    let mut entries = request.view().await?.versions_with_id(id);
    entries.retain(|entry| request.query.includes(entry.is_deleted));
    Ok(entries)
}
