//! The first page: health, traffic, lagging groups, nodes and replica moves.

mod guidance;
mod health;
mod lag;
mod summary;
mod traffic;

use crate::cancel_move::CancelMove;
use crate::error::Error;
use crate::nodes::{members, moves};
use crate::request::Request;
use crate::response::Response;
use crate::route::{Route, Section};
use crate::{node_page, ui, url};
use flotilla_broker::Denied;
use flotilla_broker::health::Status;
use maud::{Markup, Render, html};
use std::collections::BTreeSet;

pub(crate) const SECTION: Section = Section {
    label: "Overview",
    icon: ui::Icon::Overview,
    key: 'o',
    describes_cluster: false,
    routes: &[
        Route::get(url::HOME, |request| Box::pin(show(request))),
        Route::form::<CancelMove>(),
        Route::action::<CancelMove>(),
    ],
};

async fn show(request: &Request) -> Result<Response, Error> {
    let Request { broker, context, params, url, .. } = request;
    let range = params.choice(traffic::RANGE, &traffic::RANGES)?;
    let order = params.choice(lag::ORDER, &lag::ORDERS)?;
    let (status, rates, lags) = futures::future::join3(
        broker.cluster_status(context),
        broker.cluster_traffic(context),
        broker.group_lags(context),
    )
    .await;
    let nodes = status.as_ref().ok().and_then(|status| status.nodes.as_deref().ok());
    // Both fail on a node that has had no quorum since it started. The other panels still work there.
    let (figures, lagging) = match (broker.metadata(context, &BTreeSet::new(), None), lags) {
        (Ok(visible), Ok(lags)) => {
            (summary::figures(&visible.topics, nodes, &lags), lag::panel(&lags, order, url))
        }
        (Err(denied), _) | (_, Err(denied)) => {
            (Markup::default(), ui::panel(lag::TITLE, Error::from(denied)).render())
        }
    };
    let (status, rates) = match (status, rates) {
        (Ok(status), Ok(rates)) => (status, rates),
        (Err(Denied::NotAllowed { principal, .. }), _) => {
            return Ok(page(html! { (guidance::restricted(&principal)) (figures) (lagging) }).into());
        }
        (Err(denied), _) | (_, Err(denied)) => return Err(denied.into()),
    };
    let routes = broker.routes();
    let is_healthy = status.health.status == Status::Healthy;
    let is_new = status.health.status != Status::Unhealthy && routes.topics.is_empty();
    let may_cancel = node_page::may_alter(request);
    let body = html! {
        (figures)
        @if !is_healthy { (health::panel(&status.health)) }
        @if is_new { (guidance::first_steps(&routes, broker.node())) }
        (traffic::panel(&rates, range, url))
        (members::panel(&status, broker.node()))
        @if !is_new { (lagging) }
        (moves::panel(status.moves.as_ref(), may_cancel))
        @if is_healthy { (health::panel(&status.health)) }
    };
    Ok(page(body).status(health::summary(&status.health)).into())
}

fn page(body: Markup) -> ui::Page {
    ui::Page::new("Overview", ui::live("overview", body))
}

#[cfg(test)]
mod tests;
