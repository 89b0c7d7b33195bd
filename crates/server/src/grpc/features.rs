//! Conversions for the calls of `Cluster` that concern its feature level.

use flotilla_broker::membership::{FeatureUpdate, Features, UpgradeState};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::features::State;
use flotilla_proto::v1::update_features_request::Action;
use flotilla_types::NodeSupport;

pub(super) fn update_from_wire(wire: v1::UpdateFeaturesRequest) -> Result<FeatureUpdate, Invalid> {
    const WITHOUT: &str = "without_node_ids";
    match Action::try_from(wire.action).map_err(|_| Invalid::unknown("action", wire.action))? {
        Action::Unspecified => {
            Err(Invalid::new("action", "is missing, expected ACTION_HOLD or ACTION_FINALIZE"))
        }
        Action::Hold if wire.without_node_ids.is_empty() => Ok(FeatureUpdate::Hold),
        Action::Hold => Err(Invalid::new(WITHOUT, "is allowed only with ACTION_FINALIZE")),
        Action::Finalize => {
            let without = wire.without_node_ids.iter().map(|node| convert::node_id(WITHOUT, *node));
            Ok(FeatureUpdate::Finalize { without: without.collect::<Result<_, _>>()? })
        }
    }
}

pub(super) fn to_wire(features: Features) -> v1::Features {
    let state = match features.state() {
        UpgradeState::Finalized => State::Finalized,
        UpgradeState::Waiting => State::Waiting,
        UpgradeState::Scheduled => State::Scheduled,
        UpgradeState::Held => State::Held,
        _ => State::Unspecified,
    };
    let node = |node: &NodeSupport| v1::features::NodeLevels {
        node_id: node.node.get() as i32,
        online: node.online,
        min_level: node.levels.map(|levels| levels.min.get() as i32),
        max_level: node.levels.map(|levels| levels.max.get() as i32),
    };
    v1::Features {
        level: features.level.get() as i32,
        target_level: features.target_level().get() as i32,
        state: state.into(),
        finalize_in: features.finalize_in.map(convert::duration_to_wire),
        detail: features.detail(),
        nodes: features.nodes.iter().map(node).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_request_is_refused_with_its_field() {
        let cases = [
            (0, vec![], "action"),
            (9, vec![], "action"),
            (1, vec![3], "without_node_ids"),
            (2, vec![-1], "without_node_ids"),
            (2, vec![0], "without_node_ids"),
        ];
        for (action, without_node_ids, field) in cases {
            let error = update_from_wire(v1::UpdateFeaturesRequest { action, without_node_ids }).unwrap_err();
            assert_eq!(error.field, field, "{error}");
        }
    }
}
