//! Finds the ACLs that do not mean what Kafka's tools show.

use flotilla_types::access::{Acl, AclOperations, Effect, Permissions};
use flotilla_types::{ResourceClass, shell};

/// One problem of an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The difference in permissions.
    pub problem: String,
    /// The command that removes it.
    pub remedy: String,
}

/// How an ACL differs from the one that Kafka's tools show for it.
pub fn difference_from_kafka(acl: &Acl) -> Option<Finding> {
    if acl.resource.class() == ResourceClass::Subject {
        return None;
    }
    let shown =
        acl.operations.each().flat_map(|own| AclOperations::KAFKA.with_kafka_code(own.kafka_code()).each());
    let shown = acl.with(shown.collect());
    let (here, in_kafka) = (permissions(acl), permissions(&shown));
    let (command, verb) =
        if acl.effect == Effect::Deny { ("access deny", "denies") } else { ("access grant", "allows") };
    let more = if acl.covers_everything() {
        "everything on all resources (at least one administrator needs this)".to_owned()
    } else {
        here.without(in_kafka).names().join(",")
    };
    let less = in_kafka.without(here).names().join(",");
    let differences: Vec<String> = [(verb, more), ("lacks", less)]
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(verb, names)| format!("{verb} {names}"))
        .collect();
    let (operations, resource) = (shown.operations.to_string(), acl.resource.to_string());
    (!differences.is_empty()).then(|| Finding {
        problem: format!("unlike in Kafka, {}", differences.join(" and ")),
        remedy: shell::command(command, &[&acl.principal, &operations, &resource], &[("--replace", None)]),
    })
}

fn permissions(acl: &Acl) -> Permissions {
    let class = acl.resource.class();
    let all = match acl.effect {
        Effect::Allow => acl.operations.granted(class),
        Effect::Deny => acl.operations.denied(class),
    };
    all.within(Permissions::required_on(class))
}
