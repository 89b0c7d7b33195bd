//! The resource that identifies a process to a collector, sent with everything.

use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;

/// A process, as collectors tell it from others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// `service.name`.
    pub name: String,
    /// `service.instance.id`, one per process of the same name.
    pub instance: String,
    /// Further attributes, which override the built-in ones.
    pub attributes: Vec<(String, String)>,
}

impl Service {
    /// A process of this name, without further attributes.
    pub fn new(name: impl Into<String>, instance: impl Into<String>) -> Self {
        Self { name: name.into(), instance: instance.into(), attributes: Vec::new() }
    }

    /// A process with a random instance id. Its process id would not be unique: it is 1 in most containers.
    pub fn with_random_instance(name: impl Into<String>) -> Self {
        Self::new(name, uuid::Uuid::new_v4().to_string())
    }

    /// Says more about it.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.attributes.push((key.to_owned(), value.into()));
        self
    }

    /// With the namespace and the version that all of this project's processes have.
    pub(crate) fn resource(&self) -> Resource {
        let more = self.attributes.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
        Resource::builder_empty()
            .with_service_name(self.name.clone())
            .with_attributes([
                KeyValue::new("service.namespace", "flotilla"),
                KeyValue::new("service.instance.id", self.instance.clone()),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            ])
            .with_attributes(more)
            .build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::Key;

    #[test]
    fn a_process_says_who_it_is() {
        let resource = Service::new("orders", "7").with("messaging.flotilla.cluster_id", "c").resource();
        let said = |key| resource.get(&Key::from_static_str(key)).map(|value| value.to_string());
        assert_eq!(said("service.name").as_deref(), Some("orders"));
        assert_eq!(said("service.instance.id").as_deref(), Some("7"));
        assert_eq!(said("service.namespace").as_deref(), Some("flotilla"));
        assert_eq!(said("messaging.flotilla.cluster_id").as_deref(), Some("c"));
    }
}
