//! The compatibility level (`/config`) and the mode (`/mode`) of a subject or of the registry.

use super::request::Request;
use super::wire::{Fields, Reply};
use crate::web::error::{Code, Error};
use flotilla_broker::schemas::{Compatibility, Precondition, ScopeSettings, UpdateSubject};
use flotilla_types::schema::{SubjectMode, SubjectSetting};
use serde_json::json;

const MODES: [SubjectMode; 3] = [SubjectMode::ReadWrite, SubjectMode::ReadOnly, SubjectMode::Import];

pub(super) async fn get_config(request: &Request<'_>) -> Result<Reply, Error> {
    let level = get(request, |settings| settings.compatibility, Code::LevelNotConfigured).await?;
    Ok(json!({"compatibilityLevel": level_name(level)}).into())
}

pub(super) async fn put_config(request: &Request<'_>) -> Result<Reply, Error> {
    let mut fields = Fields::parse(&request.body)?;
    // Clients also send back the name that they have read.
    let name: Option<String> = fields.take("compatibility")?.or(fields.take("compatibilityLevel")?);
    // Schemas are always compared in normalized form.
    let normalize: Option<bool> = fields.take("normalize")?;
    fields.finish()?;
    if name.is_none() && normalize == Some(true) {
        update(request, Vec::new(), Precondition::None).await?;
        return Ok(json!({"normalize": true}).into());
    }
    let name = name.unwrap_or_default();
    let level: Compatibility = name.parse().map_err(|_| {
        let names = Compatibility::ALL.iter().copied().map(level_name).collect::<Vec<_>>().join(", ");
        Error::new(Code::InvalidLevel, format!("compatibility is \"{name:.80}\", expected one of {names}"))
    })?;
    update(request, vec![SubjectSetting::Compatibility(Some(level.name().to_owned()))], Precondition::None)
        .await?;
    Ok(json!({"compatibility": level_name(level)}).into())
}

pub(super) async fn delete_config(request: &Request<'_>) -> Result<Reply, Error> {
    let level =
        unset(request, |settings| settings.compatibility, SubjectSetting::Compatibility(None)).await?;
    Ok(json!({"compatibilityLevel": level_name(level)}).into())
}

pub(super) async fn get_mode(request: &Request<'_>) -> Result<Reply, Error> {
    get(request, |settings| settings.mode, Code::ModeNotConfigured).await.map(mode_reply)
}

pub(super) async fn put_mode(request: &Request<'_>) -> Result<Reply, Error> {
    let mut fields = Fields::parse(&request.body)?;
    let name: String = fields.take("mode")?.unwrap_or_default();
    fields.finish()?;
    let mode =
        MODES.into_iter().find(|mode| mode_name(*mode).eq_ignore_ascii_case(&name)).ok_or_else(|| {
            let names = MODES.map(mode_name).join(", ");
            Error::new(Code::InvalidMode, format!("mode is \"{name:.80}\", expected one of {names}"))
        })?;
    let precondition = if mode == SubjectMode::Import && !request.query.force {
        Precondition::ReadyForImport
    } else {
        Precondition::None
    };
    update(request, vec![SubjectSetting::Mode(Some(mode))], precondition).await?;
    Ok(mode_reply(mode))
}

pub(super) async fn delete_mode(request: &Request<'_>) -> Result<Reply, Error> {
    unset(request, |settings| settings.mode, SubjectSetting::Mode(None)).await.map(mode_reply)
}

async fn get<T: Default>(
    request: &Request<'_>,
    field: fn(ScopeSettings) -> Option<T>,
    missing: Code,
) -> Result<T, Error> {
    let scope = request.scope()?;
    let view = request.view().await?;
    match (field(view.settings(scope.as_ref())?), scope) {
        (Some(value), _) => Ok(value),
        (None, Some(subject)) if !request.query.default_to_global => Err(Error::new(
            missing,
            format!("subject {subject} uses the global setting; read it with defaultToGlobal=true"),
        )),
        (None, _) => Ok(field(view.settings(None)?).unwrap_or_default()),
    }
}

/// Returns the previous value. The broker is called in any case, so that it authorizes and audits the request.
async fn unset<T: Default>(
    request: &Request<'_>,
    field: fn(ScopeSettings) -> Option<T>,
    setting: SubjectSetting,
) -> Result<T, Error> {
    let scope = request.scope()?;
    let previous = request.view().await?.settings(scope.as_ref()).ok().and_then(field);
    let precondition = if previous.is_some() { Precondition::None } else { Precondition::Exists };
    update(request, vec![setting], precondition).await?;
    match (previous, scope) {
        (None, Some(subject)) => Err(Error::new(
            Code::SubjectNotFound,
            format!("subject {subject} already uses the global setting"),
        )),
        (previous, _) => Ok(previous.unwrap_or_default()),
    }
}

async fn update(
    request: &Request<'_>,
    settings: Vec<SubjectSetting>,
    precondition: Precondition,
) -> Result<(), Error> {
    let update = UpdateSubject { subject: request.scope()?, settings };
    request.broker.update_subject_if(request.context, update, precondition).await?;
    Ok(())
}

fn level_name(level: Compatibility) -> String {
    level.name().to_ascii_uppercase().replace('-', "_")
}

fn mode_name(mode: SubjectMode) -> &'static str {
    match mode {
        SubjectMode::ReadWrite => "READWRITE",
        SubjectMode::ReadOnly => "READONLY",
        SubjectMode::Import => "IMPORT",
    }
}

fn mode_reply(mode: SubjectMode) -> Reply {
    json!({"mode": mode_name(mode)}).into()
}
