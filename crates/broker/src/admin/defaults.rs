//! Changes of the cluster-wide defaults of Kafka's topic configs.

use super::{Admin, Error};
use crate::consent::Basis;
use crate::context::Context;
use crate::core::control::{ControllerLeader, Version};
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::routes::DEFAULT_PREFIX;
use flotilla_machine::controller::Command;
use std::collections::BTreeMap;

declare_request! {
    /// By label. `None` removes a default.
    struct SetTopicDefaults {
        labels: BTreeMap<String, Option<String>>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        bases: Vec<Basis>,
    }
    wire: Wire::new("SetTopicDefaults", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, admin: &Admin| -> Version {
        let _guard = admin.guard_change(&request.bases).await?;
        for (label, value) in request.labels {
            admin.command(Command::SetSetting { name: format!("{DEFAULT_PREFIX}{label}"), value }).await?;
        }
        Ok(admin.done())
    }
}

impl Admin {
    pub(crate) async fn set_topic_defaults(
        &self,
        context: &Context,
        labels: BTreeMap<String, Option<String>>,
        validate_only: bool,
    ) -> Result<(), Error> {
        if !validate_only {
            self.call(SetTopicDefaults { labels: labels.clone(), bases: context.consent.bases() }).await?;
            tracing::info!(?labels, client = %context.client, "topic defaults changed");
        }
        Ok(())
    }
}
