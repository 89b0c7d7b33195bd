//! Where a collector listens.

/// An endpoint that is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("collector {endpoint:?} is not a valid OTLP/gRPC endpoint, expected http://host:4317: {why}")]
pub struct InvalidEndpoint {
    endpoint: String,
    why: String,
}

impl InvalidEndpoint {
    pub(crate) fn new(endpoint: &str, why: impl Into<String>) -> Self {
        Self { endpoint: endpoint.to_owned(), why: why.into() }
    }

    /// Refuses what is not `http://` and a host. What the host is, the first call finds out.
    pub(crate) fn check(endpoint: &str) -> Result<(), Self> {
        let rest = endpoint
            .strip_prefix("http://")
            .ok_or_else(|| Self::new(endpoint, "it does not start with http://"))?;
        if rest.trim_end_matches('/').is_empty() {
            return Err(Self::new(endpoint, "it has no host"));
        }
        Ok(())
    }
}
