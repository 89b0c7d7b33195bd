//! The feature level, and the actions that hold and finalize an upgrade.

use crate::action::{Action, Outcome};
use crate::error::Error;
use crate::node_page::LIST;
use crate::params::Params;
use crate::request::Request;
use crate::ui::{self, Tone};
use crate::url::Url;
use flotilla_broker::membership::{FeatureUpdate, Features, UpgradeState};
use flotilla_types::NodeSupport;
use flotilla_types::format::elapsed;
use maud::{Markup, Render, html};

const NAME: &str = "cluster";
/// The hidden field with the level of the dry run.
const LEVEL: &str = "level";

pub(super) fn panel(features: &Features, may_alter: bool) -> Markup {
    let state = features.state();
    let badge = match state {
        UpgradeState::Waiting => ui::badge(Tone::Info, "Waiting for nodes"),
        UpgradeState::Held => ui::badge(Tone::Info, "Held"),
        UpgradeState::Scheduled => {
            let left = features.finalize_in.unwrap_or_default();
            ui::badge(Tone::Info, &format!("Rises in {}", elapsed(left.as_nanos() as i128)))
        }
        _ => ui::badge(Tone::Good, "Finalized"),
    };
    let body = ui::properties(html! {
        (ui::property("Cluster", html! { span.inline { "Level " (features.level.to_string()) (badge) } }))
        @for support in &features.nodes {
            (ui::property(&format!("Node {} supports", support.node), supported(*support, features)))
        }
    });
    let actions = html! {
        @if may_alter && !features.held { (ui::link_button("Hold", Hold::PATH)) }
        @if may_alter && state != UpgradeState::Finalized && features.finalize_level(&[]).is_ok() {
            (ui::link_button("Finalize", Finalize::PATH))
        }
    };
    ui::panel("Feature level", body)
        .actions(actions)
        .footer(ui::command("flotilla cluster upgrade status"))
        .render()
}

pub(super) fn supported(support: NodeSupport, features: &Features) -> Markup {
    let Some(levels) = support.levels else { return ui::missing() };
    html! {
        span.inline {
            (levels.to_string())
            @if !support.online { span.detail { "when last connected" } }
            @if support.lacks(features.target_level()) { (ui::badge(Tone::Warning, "Needs an upgrade")) }
        }
    }
}

pub(super) struct Hold;

impl Action for Hold {
    const PATH: &'static str = "/console/nodes/hold";
    const TITLE: &'static str = "Hold feature level";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(_: &Request) -> Result<Option<Markup>, Error> {
        Ok(Some(
            html! { p { "The cluster keeps its feature level until you finalize the upgrade, so that nodes can be rolled back." } },
        ))
    }

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(_: &Params) -> Result<Self, Error> {
        Ok(Self)
    }

    fn name(&self) -> String {
        NAME.to_owned()
    }

    fn command(&self) -> String {
        "flotilla cluster upgrade hold".to_owned()
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        update(request, FeatureUpdate::Hold, "Holding").await
    }
}

pub(super) struct Finalize;

impl Action for Finalize {
    const PATH: &'static str = "/console/nodes/finalize";
    const TITLE: &'static str = "Finalize upgrade";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = true;

    fn back(_: &Params) -> Url {
        Url::new(LIST)
    }

    fn parse(_: &Params) -> Result<Self, Error> {
        Ok(Self)
    }

    fn name(&self) -> String {
        NAME.to_owned()
    }

    fn command(&self) -> String {
        "flotilla cluster upgrade finalize".to_owned()
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let features = request.broker.feature_levels(&request.context)?;
        let (old, new) = (features.level, features.finalize_level(&[])?);
        let effect = if new == old {
            format!("The feature level stays at {old}, and rises automatically after the next upgrade.")
        } else {
            format!(
                "The feature level rises from {old} to {new}. Older builds can no longer join. This cannot be undone."
            )
        };
        Ok(html! { p { (effect) } (ui::hidden(LEVEL, &new.to_string())) })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let level = request.broker.feature_levels(&request.context)?.finalize_level(&[])?.to_string();
        if request.params.text(LEVEL) != Some(level.as_str()) {
            return Err(Error::invalid(format!(
                "the feature level would now be {level}, unlike in the dry run"
            ))
            .with_remedy("Review the new dry run."));
        }
        update(request, FeatureUpdate::Finalize { without: Vec::new() }, "Finalized").await
    }
}

async fn update(request: &Request, update: FeatureUpdate, result: &str) -> Result<Outcome, Error> {
    let level = request.broker.update_features(&request.context, update).await?.level;
    Ok(Outcome {
        message: format!("{result} feature level {level}"),
        warnings: Vec::new(),
        next: Url::new(LIST),
    })
}
