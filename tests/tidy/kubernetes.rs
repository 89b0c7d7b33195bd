//! The Kubernetes manifest and the Helm chart: every pod gets a valid configuration, and existing clusters can apply them.

mod chart;
mod manifest;
mod objects;
