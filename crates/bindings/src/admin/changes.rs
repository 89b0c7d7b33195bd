//! Sends a change to a node, which decides its effects.

use super::{connect, extend, is_missing, non_empty, retry};
use crate::args::Args;
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::admin::{Change, Changed, Confirm, Count, Effect, UNCONFIRMED};

/// Applies the arguments `dry_run`, `confirm` and `missing_ok`.
pub(super) async fn send(session: &Session, args: &Args, change: &Change) -> Result<Changed> {
    let confirm = args.optional("confirm", |arg| match arg.value {
        Value::Bool(true) => Ok(Confirm::Everything),
        Value::Bool(false) => Ok(Confirm::Nothing),
        Value::List(_) => arg.list(|id| id.string()).map(Confirm::Effects),
        _ => Err(arg.wrong_type("a boolean or the effects of a dry run")),
    })?;
    let confirm = if args.flag("dry_run")? { Confirm::DryRun } else { confirm.unwrap_or_default() };
    let missing_ok = args.flag("missing_ok")?;
    let admin = connect(session).await?;
    // The callers accept an existing queue, so its creation is idempotent.
    let may_repeat =
        |failure: &Failure| failure.outcome_unknown && matches!(change, Change::CreateQueue { .. });
    match retry(session, may_repeat, || async {
        Ok(admin.change_with_fallback(change, confirm.clone()).await?)
    })
    .await
    {
        Ok(changed) => {
            changed.queue_warnings.iter().for_each(|warning| tracing::warn!("{}", warning.message));
            Ok(changed)
        }
        Err(failure) if missing_ok && is_missing(&failure) => Ok(Changed::default()),
        Err(failure) if failure.metadata.contains_key(UNCONFIRMED) => {
            Err(failure
                .note(format!("pass {}, or the effects of a dry run", args.dialect.enabled("confirm"))))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns a part of the response that the change must have.
pub(super) fn expect<T>(part: Option<T>) -> Result<T> {
    part.ok_or_else(|| Failure {
        outcome_unknown: true,
        ..Failure::unavailable("the response has no result")
    })
}

pub(super) fn changed(effects: Vec<Effect>) -> Value {
    with_effects(structure!(Changed {}), effects)
}

pub(super) fn with_effects(result: Value, effects: Vec<Effect>) -> Value {
    let effects = effects.into_iter().map(|it| {
        structure! { Effect {
            id: it.id, kind: it.kind.name(), name: non_empty(it.name), topic: non_empty(it.topic),
            count: it.count.and_then(Count::number), exact: matches!(it.count, Some(Count::Exact(_))),
            needs_confirmation: it.needs_confirmation, message: it.message,
        }}
    });
    extend(result, [("effects", Value::list(effects))])
}
