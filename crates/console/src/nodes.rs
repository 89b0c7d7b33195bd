//! Nodes: their state and load, membership, the placement of replicas, and the feature level.

mod balancer;
mod can_stop;
mod detail;
mod list;
pub(crate) mod members;
mod membership;
pub(crate) mod moves;
mod placement;
mod replicas;
mod upgrade;

use crate::route::{Route, Section};
use crate::{node_page, ui};

pub(crate) const SECTION: Section = Section {
    label: "Nodes",
    icon: ui::Icon::Nodes,
    key: 'n',
    describes_cluster: true,
    routes: &[
        Route::get(node_page::LIST, |request| Box::pin(list::show(request))),
        Route::get(node_page::DETAIL, |request| Box::pin(detail::show(request))),
        Route::get(node_page::CAN_STOP, |request| Box::pin(can_stop::show(request))),
        Route::form::<membership::Approve>(),
        Route::action::<membership::Approve>(),
        Route::form::<membership::Drain>(),
        Route::action::<membership::Drain>(),
        Route::form::<membership::CancelDrain>(),
        Route::action::<membership::CancelDrain>(),
        Route::form::<membership::Remove>(),
        Route::action::<membership::Remove>(),
        Route::form::<balancer::Rebalance>(),
        Route::action::<balancer::Rebalance>(),
        Route::form::<balancer::Stop>(),
        Route::action::<balancer::Stop>(),
        Route::form::<balancer::SetRate>(),
        Route::action::<balancer::SetRate>(),
        Route::form::<placement::Transfer>(),
        Route::action::<placement::Transfer>(),
        Route::form::<placement::Move>(),
        Route::action::<placement::Move>(),
        Route::form::<upgrade::Hold>(),
        Route::action::<upgrade::Hold>(),
        Route::form::<upgrade::Finalize>(),
        Route::action::<upgrade::Finalize>(),
    ],
};
