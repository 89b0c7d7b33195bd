//! The effects of a change, their confirmation, and the start of a new queue.

use super::{Invalid, timestamp_from_wire, timestamp_to_wire};
use crate::v1;
use crate::v1::change_request::{Confirm as WireConfirm, EffectIds};
use crate::v1::effect::{Kind, Precision};
use crate::v1::queue_start::Start;
use flotilla_types::api::QueueStart;
use flotilla_types::effect::{Confirm, Count, Effect, EffectKind};

/// The limits of a `QuotaEntry`, in the order of `QuotaLimits::each`.
pub const QUOTA_FIELDS: [&str; 3] =
    ["produce_bytes_per_second", "fetch_bytes_per_second", "requests_per_second"];

const KINDS: [(EffectKind, Kind); 8] = [
    (EffectKind::Topic, Kind::Topic),
    (EffectKind::Records, Kind::Records),
    (EffectKind::Queue, Kind::Queue),
    (EffectKind::Jobs, Kind::Jobs),
    (EffectKind::DeadLetters, Kind::DeadLetters),
    (EffectKind::Offsets, Kind::Offsets),
    (EffectKind::Schedule, Kind::Schedule),
    (EffectKind::Protection, Kind::Protection),
];

/// Converts an effect.
pub fn effect_to_wire(effect: Effect) -> v1::Effect {
    let Effect { id, kind, name, topic, count, needs_confirmation, message } = effect;
    let kind = KINDS.iter().find(|(known, _)| *known == kind).map_or(Kind::Unspecified, |(_, wire)| *wire);
    let v1::RecordCount { count, precision } = count.map(count_to_wire).unwrap_or_default();
    v1::Effect { id, kind: kind.into(), name, topic, count, precision, needs_confirmation, message }
}

/// The inverse of [`effect_to_wire`]. An unknown kind becomes a protection, so that the effect is still displayed.
pub fn effect_from_wire(wire: v1::Effect) -> Effect {
    let kind = KINDS
        .iter()
        .find(|(_, known)| *known == wire.kind())
        .map_or(EffectKind::Protection, |(kind, _)| *kind);
    let count = (wire.precision != i32::from(Precision::Unspecified))
        .then(|| count_from_wire(v1::RecordCount { count: wire.count, precision: wire.precision }));
    let v1::Effect { id, name, topic, needs_confirmation, message, .. } = wire;
    Effect { id, kind, name, topic, count, needs_confirmation, message }
}

/// Converts a count.
pub fn count_to_wire(count: Count) -> v1::RecordCount {
    let precision = match count {
        Count::Exact(_) => Precision::Exact,
        Count::UpTo(_) => Precision::UpTo,
        Count::Unknown => Precision::Unknown,
    };
    let count = i64::try_from(count.number().unwrap_or(0)).unwrap_or(i64::MAX);
    v1::RecordCount { count, precision: precision.into() }
}

/// The inverse of [`count_to_wire`].
pub fn count_from_wire(wire: v1::RecordCount) -> Count {
    match wire.precision() {
        Precision::Exact => Count::Exact(wire.count.unsigned_abs()),
        Precision::UpTo => Count::UpTo(wire.count.unsigned_abs()),
        Precision::Unspecified | Precision::Unknown => Count::Unknown,
    }
}

/// Converts the start of a queue. The default is omitted.
pub fn start_to_wire(start: QueueStart) -> Option<v1::QueueStart> {
    let start = match start {
        QueueStart::End => Start::End(true),
        QueueStart::At(time) => Start::Time(timestamp_to_wire(time)),
        _ => return None,
    };
    Some(v1::QueueStart { start: Some(start) })
}

/// The inverse of [`start_to_wire`].
pub fn start_from_wire(wire: Option<v1::QueueStart>) -> Result<QueueStart, Invalid> {
    match wire.and_then(|wire| wire.start) {
        None | Some(Start::Oldest(true)) => Ok(QueueStart::Oldest),
        Some(Start::End(true)) => Ok(QueueStart::End),
        Some(Start::Time(time)) => timestamp_from_wire("start.time", time).map(QueueStart::At),
        Some(Start::Oldest(false) | Start::End(false)) => {
            Err(Invalid::new("start", "is false, expected oldest or end to be true, or a time"))
        }
    }
}

/// Converts a confirmation.
pub fn confirm_to_wire(confirm: Confirm) -> Option<WireConfirm> {
    match confirm {
        Confirm::DryRun => Some(WireConfirm::ValidateOnly(true)),
        Confirm::Nothing => None,
        Confirm::Effects(ids) => Some(WireConfirm::ConfirmEffects(EffectIds { ids })),
        Confirm::Everything => Some(WireConfirm::ConfirmAll(true)),
    }
}

/// The inverse of [`confirm_to_wire`].
pub fn confirm_from_wire(wire: Option<WireConfirm>) -> Confirm {
    match wire {
        None | Some(WireConfirm::ValidateOnly(false) | WireConfirm::ConfirmAll(false)) => Confirm::Nothing,
        Some(WireConfirm::ValidateOnly(true)) => Confirm::DryRun,
        Some(WireConfirm::ConfirmEffects(listed)) => Confirm::Effects(listed.ids),
        Some(WireConfirm::ConfirmAll(true)) => Confirm::Everything,
    }
}

/// Parses the names of fields. `all` has each field with its name.
pub fn fields_from_wire<T: Copy>(
    field: &'static str,
    names: &[String],
    all: &[(T, &str)],
) -> Result<Vec<T>, Invalid> {
    let parse = |name: &String| {
        all.iter().find(|(_, known)| known == name).map(|(value, _)| *value).ok_or_else(|| {
            let expected: Vec<&str> = all.iter().map(|(_, name)| *name).collect();
            let name = flotilla_types::text::abbreviate(name, 64);
            Invalid::new(field, format!("contains {name:?}, expected only {}", expected.join(", ")))
        })
    };
    names.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effects_and_confirmations_survive_the_wire() {
        let counts = [None, Some(Count::Exact(0)), Some(Count::UpTo(7)), Some(Count::Unknown)];
        for ((kind, _), count) in KINDS.into_iter().zip(counts.into_iter().cycle()) {
            let [id, name, topic, message] = ["id", "name", "topic", "message"].map(str::to_owned);
            let effect = Effect { id, kind, name, topic, count, needs_confirmation: true, message };
            assert_eq!(effect_from_wire(effect_to_wire(effect.clone())), effect);
        }
        for confirm in [Confirm::DryRun, Confirm::Nothing, Confirm::Effects(Vec::new()), Confirm::Everything]
        {
            assert_eq!(confirm_from_wire(confirm_to_wire(confirm.clone())), confirm);
        }
        for start in [QueueStart::Oldest, QueueStart::End, QueueStart::At(1_800_000_000_123)] {
            assert_eq!(start_from_wire(start_to_wire(start)).unwrap(), start);
        }
        assert_eq!(confirm_from_wire(Some(WireConfirm::ConfirmAll(false))), Confirm::Nothing);
    }
}
