//! Decides whether a change may have its effects. Every operation that deletes data or ends a protection passes its effects
//! to `Context::review` before its first write.
//!
//! | Reach of an effect | A native call | Kafka and SQS |
//! | --- | --- | --- |
//! | `Named`: it is what the change names | accepted | accepted |
//! | `Implied`: the protocol's call has always meant it | must confirm | accepted |
//! | `Foreign`: it belongs to another queue, is a schedule, or follows from an omitted setting | must confirm | refused |

use flotilla_types::effect::{Confirm, Count, Effect, EffectKind, UNCONFIRMED};
use flotilla_types::{Failure, GroupId, LogIndex, Reason, TopicId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of effects that the message of a refusal lists.
const LISTED_MAX: usize = 5;

/// The effects that a caller accepts.
#[derive(Clone, Debug, Default)]
pub enum Consent {
    /// Only those that the change names.
    #[default]
    Named,
    /// Those that a call of Kafka or SQS implies. These protocols cannot confirm others.
    Protocol,
    /// The caller gets the effects, and may have confirmed some.
    Reported(Arc<Report>),
    /// Any, because they were reviewed, or the node makes the change itself. The write fails if the topics have changed.
    Granted(Arc<[Basis]>),
}

/// Collects the effects of one call.
#[derive(Debug)]
pub struct Report {
    confirm: Confirm,
    effects: Mutex<Vec<Effect>>,
}

impl Report {
    pub(crate) fn new(confirm: Confirm) -> Arc<Self> {
        Arc::new(Self { confirm, effects: Mutex::default() })
    }

    /// The effects in order. A change that was planned again has reported some twice, and the last count applies.
    pub(crate) fn take_effects(&self) -> Vec<Effect> {
        let (mut effects, mut ids) = (std::mem::take(&mut *self.effects.lock()), BTreeSet::new());
        effects.reverse();
        effects.retain(|effect| ids.insert(effect.id.clone()));
        effects.reverse();
        effects
    }
}

/// The state of a topic from which effects were computed. Two changes can be harmless alone and delete jobs together, so the
/// controller's leader compares it before a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    pub(crate) topic: TopicId,
    /// Its settings, and the cluster's defaults of Kafka's configs.
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) labels: BTreeMap<String, String>,
    /// The revision of each queue group that reads it.
    pub(crate) groups: BTreeMap<GroupId, LogIndex>,
    /// The entries that created its schedules.
    pub(crate) schedules: Vec<LogIndex>,
}

/// How far an effect goes beyond what its change names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Named,
    Implied,
    Foreign,
}

impl Reach {
    pub const fn named_if(is_named: bool) -> Self {
        if is_named { Self::Named } else { Self::Implied }
    }
}

/// An effect before its review.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    effect: Effect,
    reach: Reach,
}

impl Planned {
    /// `identity` distinguishes it from the other effects of its kind, and must not contain a count.
    pub fn new(kind: EffectKind, name: &str, identity: &str, reach: Reach, message: String) -> Self {
        let hash = xxhash_rust::xxh3::xxh3_64(format!("{}\0{name}\0{identity}", kind.name()).as_bytes());
        let effect = Effect {
            id: format!("{hash:016x}"),
            kind,
            name: name.to_owned(),
            topic: String::new(),
            count: None,
            needs_confirmation: reach > Reach::Named,
            message,
        };
        Self { effect, reach }
    }

    /// A schedule is deleted. `created` is the entry that created it.
    pub fn of_schedule(name: &str, created: LogIndex, reach: Reach) -> Self {
        Self::new(EffectKind::Schedule, name, &created.to_string(), reach, format!("delete schedule {name}"))
    }

    pub fn in_topic(mut self, topic: &str) -> Self {
        topic.clone_into(&mut self.effect.topic);
        self
    }

    pub const fn counting(mut self, count: Count) -> Self {
        self.effect.count = Some(count);
        self
    }

    /// The count, or 0 if it is unknown.
    pub fn number(&self) -> u64 {
        self.effect.count.and_then(Count::number).unwrap_or(0)
    }

    /// Removes the name of an object that the caller may not see. The message must not contain it either.
    pub fn visible_if(mut self, is_visible: bool) -> Self {
        if !is_visible {
            self.effect.name.clear();
        }
        self
    }
}

impl Consent {
    pub(crate) fn is_dry_run(&self) -> bool {
        matches!(self, Self::Reported(report) if report.confirm == Confirm::DryRun)
    }

    /// Whether an effect of this reach would be reported or refused, so that it has to be computed.
    pub(crate) fn concerns(&self, reach: Reach) -> bool {
        match self {
            Self::Named => reach > Reach::Named,
            Self::Protocol => reach > Reach::Implied,
            Self::Reported(_) => true,
            Self::Granted(_) => false,
        }
    }

    pub(crate) fn bases(&self) -> Vec<Basis> {
        if let Self::Granted(bases) = self { bases.to_vec() } else { Vec::new() }
    }

    /// Reports the effects, and fails if one is not accepted.
    pub(crate) fn review(&self, planned: Vec<Planned>) -> Result<(), Failure> {
        let confirm = if let Self::Reported(report) = self { Some(&report.confirm) } else { None };
        let confirmed: BTreeSet<&String> = match confirm {
            Some(Confirm::Effects(ids)) => ids.iter().collect(),
            _ => BTreeSet::new(),
        };
        let is_refused = |Planned { effect, reach }: &&Planned| match confirm {
            None => self.concerns(*reach),
            Some(Confirm::DryRun | Confirm::Everything) => false,
            Some(Confirm::Nothing) => effect.needs_confirmation,
            Some(Confirm::Effects(_)) => !confirmed.contains(&effect.id),
        };
        let refused: Vec<&str> =
            planned.iter().filter(is_refused).map(|of| of.effect.message.as_str()).collect();
        if !refused.is_empty() {
            let remedy = match (self, confirm) {
                (Self::Protocol, _) => {
                    "this protocol cannot confirm that, so use the flotilla command or the console"
                }
                (_, None) => {
                    "this call cannot confirm that, so use Changes.Change, or the flotilla command with --yes"
                }
                (_, Some(Confirm::Effects(_))) => {
                    "its dry run did not list that, so review its effects again"
                }
                _ => "confirm that to proceed",
            };
            return Err(refusal(&refused, remedy));
        }
        if let Self::Reported(report) = self {
            report.effects.lock().extend(planned.into_iter().map(|of| of.effect));
        }
        Ok(())
    }
}

fn refusal(effects: &[&str], remedy: &str) -> Failure {
    let mut listed: Vec<String> = effects.iter().take(LISTED_MAX).map(|&text| text.to_owned()).collect();
    if effects.len() > LISTED_MAX {
        listed.push(format!("have {} more effects", effects.len() - LISTED_MAX));
    }
    let message =
        format!("nothing was changed, because the change would {}; {remedy}", listed.join(", and "));
    Failure::new(Reason::InvalidArgument, message).with(UNCONFIRMED, effects.len())
}
