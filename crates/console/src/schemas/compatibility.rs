//! Compatibility levels, and the action that sets the level of a subject or the global one.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::subject_page::{self, SUBJECT};
use crate::ui;
use crate::url::Url;
use flotilla_broker::schemas::{Compatibility, SubjectInfo, UpdateSubject};
use flotilla_types::schema::SubjectSetting;
use flotilla_types::{SubjectName, shell};
use maud::{Markup, html};

const LEVEL: &str = "level";
const DEFAULT: &str = "default";

pub(super) struct SetCompatibility {
    /// `None` selects the global level.
    subject: Option<SubjectName>,
    /// `None` resets the level.
    level: Option<Compatibility>,
}

impl Action for SetCompatibility {
    const PATH: &'static str = "/console/schemas/compatibility";
    const TITLE: &'static str = "Set compatibility";
    const TARGET: &'static [&'static str] = &[SUBJECT];
    const IS_DESTRUCTIVE: bool = false;

    fn fields(request: &Request) -> impl Future<Output = Result<Option<Markup>, Error>> + Send {
        std::future::ready(form(request).map(Some))
    }

    fn back(params: &Params) -> Url {
        subject_page::back(params)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let level = params.required_with(LEVEL, |text| {
            (text != DEFAULT).then(|| text.parse::<Compatibility>()).transpose()
        })?;
        Ok(Self { subject: params.optional(SUBJECT)?, level })
    }

    fn name(&self) -> String {
        self.subject.as_ref().map_or("the registry", SubjectName::as_str).to_owned()
    }

    fn command(&self) -> String {
        let change = self
            .level
            .map_or(("--reset-compatibility", None), |level| ("--compatibility", Some(level.name())));
        match &self.subject {
            Some(subject) => shell::command("schema update", &[subject.as_str()], &[change]),
            None => shell::command("schema update", &[], &[("--global", None), change]),
        }
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let settings = vec![SubjectSetting::Compatibility(self.level.map(|level| level.name().to_owned()))];
        let update = UpdateSubject { subject: self.subject.clone(), settings };
        let info = request.broker.update_subject(&request.context, update).await?;
        let message =
            format!("The compatibility of {} is now {}", self.name(), info.effective_compatibility.name());
        Ok(Outcome { message, warnings: Vec::new(), next: Self::back(&request.params) })
    }
}

/// The level that applies to a subject.
pub(super) fn level(info: &SubjectInfo) -> Markup {
    html! { (info.effective_compatibility.name()) @if info.compatibility.is_none() { span.muted { " (global)" } } }
}

pub(super) fn guarantee(level: Compatibility) -> &'static str {
    match level {
        Compatibility::None => "Every change is allowed.",
        Compatibility::Backward => {
            "A new version can read values of the latest one. Upgrade consumers first."
        }
        Compatibility::BackwardTransitive => "A new version can read values of every earlier one.",
        Compatibility::Forward => "The latest version can read values of a new one. Upgrade producers first.",
        Compatibility::ForwardTransitive => "Every earlier version can read values of a new one.",
        Compatibility::Full => "A new version and the latest one can read each other's values.",
        _ => "A new version and every earlier one can read each other's values.",
    }
}

fn form(request: &Request) -> Result<Markup, Error> {
    let subject = request.params.optional::<SubjectName>(SUBJECT)?;
    let registry = subject_page::registry(request)?;
    let global = registry.settings(None)?.compatibility;
    let (label, current, default) = match &subject {
        Some(subject) => (
            "Level",
            registry.describe(subject)?.compatibility,
            format!("global ({})", global.unwrap_or_default().name()),
        ),
        None => (
            "Level of the subjects that do not set one",
            global,
            format!("default ({})", Compatibility::default().name()),
        ),
    };
    let mut options = vec![(DEFAULT, default.as_str())];
    options.extend(Compatibility::ALL.iter().map(|level| (level.name(), level.name())));
    let selected = request.params.text(LEVEL).unwrap_or(current.map_or(DEFAULT, Compatibility::name));
    Ok(html! {
        (ui::select(LEVEL, label, &options, selected))
        (ui::properties(html! { @for &level in Compatibility::ALL { (ui::property(level.name(), guarantee(level))) } }))
        p.muted { "Existing versions are not checked again." }
    })
}
