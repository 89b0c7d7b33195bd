//! Configures an exporter from explicit settings and the standard `OTEL_…` variables.

use super::Exporter;
use crate::config::Tls;
use crate::error::{Error, Result};
use flotilla_otlp::{
    Batching, Collector, Compression, Config, Protocol, Service, Signal, Variables, WarningHandler,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The settings of an [`Exporter`]. Each one overrides the corresponding `OTEL_…` environment variables, which
/// `docs/operating/observing.md#exporting-to-a-collector` lists.
#[must_use]
pub struct ExporterBuilder {
    config: Config,
    service: String,
    ratio: Option<f64>,
    /// The keys of the settings that were set.
    explicit: Vec<&'static str>,
    /// `None` for the environment of the process.
    variables: Option<Variables>,
    on_warning: Option<WarningHandler>,
    /// Returned by `start`.
    error: Option<Error>,
}

impl ExporterBuilder {
    pub(super) fn new(service: &str) -> Self {
        Self {
            config: Config::default(),
            service: service.to_owned(),
            ratio: None,
            explicit: Vec::new(),
            variables: None,
            on_warning: None,
            error: None,
        }
    }

    /// Sets the collector: `http://host:4317`, or `https://host:4317` for TLS. An empty value disables the export.
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.config.endpoint = endpoint.into();
        self.set("endpoint")
    }

    /// Sets whether spans are sent with OTLP/HTTP, usually to port 4318, instead of gRPC. Default false.
    pub fn http(mut self, is_enabled: bool) -> Self {
        self.config.protocol = if is_enabled { Protocol::HttpProtobuf } else { Protocol::Grpc };
        self.set("protocol")
    }

    /// Sets `service.name`.
    pub fn service_name(mut self, name: impl Into<String>) -> Self {
        self.service = name.into();
        self.set("service_name")
    }

    /// Sets the CA and the client certificate for an `https://` endpoint. Default: the system's CAs.
    pub fn tls(mut self, tls: Tls) -> Self {
        for (key, file, setting) in [
            ("ca", tls.ca, &mut self.config.ca),
            ("certificate", tls.certificate, &mut self.config.certificate),
            ("key", tls.key, &mut self.config.key),
        ] {
            if let Some(file) = file {
                *setting = file;
                self.explicit.push(key);
            }
        }
        self
    }

    /// Adds a request header, such as an API key. It is never logged.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        if let Err(why) = self.config.headers.add(name, value) {
            self.error = Some(Error::invalid(format!("a collector header {why}")));
        }
        self.set("headers")
    }

    /// Sets whether requests are compressed with gzip. Default false.
    pub fn gzip(mut self, is_enabled: bool) -> Self {
        self.config.compression = if is_enabled { Compression::Gzip } else { Compression::None };
        self.set("compression")
    }

    /// Sets the time limit of one request. Default 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.config.timeout = timeout;
        self.set("timeout")
    }

    /// Sets the sampling ratio, from 0 to 1, of clients without a [ratio](crate::traces::Traces::ratio) of their own.
    pub fn ratio(mut self, ratio: f64) -> Self {
        if !(0.0..=1.0).contains(&ratio) {
            self.error =
                Some(Error::invalid(format!("trace ratio {ratio} is out of range, expected 0 to 1")));
        }
        self.ratio = Some(ratio);
        self.set("sample_ratio")
    }

    /// Reads the `OTEL_…` variables from `variables` instead of the environment. Pass `[]` to use none.
    pub fn environment(mut self, variables: impl IntoIterator<Item = (String, String)>) -> Self {
        self.variables = Some(Variables::new(variables));
        self
    }

    /// Passes warnings about ignored variables and failed exports to `handler`. By default they are `tracing` events.
    pub fn on_warning(mut self, handler: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.on_warning = Some(Arc::new(handler));
        self
    }

    /// Starts the exporter. Returns `None` if there is no endpoint or a variable disables the export. An invalid setting
    /// is an error, and an invalid variable a warning. Must be called inside a tokio runtime.
    pub fn start(self) -> Result<Option<Exporter>> {
        let Self { mut config, service, ratio, explicit, variables, on_warning, error } = self;
        if let Some(error) = error {
            return Err(error);
        }
        let mut variables = variables.unwrap_or_else(|| {
            let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
            Variables::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
        });
        for key in explicit {
            variables.set_explicit(
                &format!("traces.{key}"),
                format!("the explicit {} setting", key.replace('_', " ")),
            );
        }
        variables.collector(Signal::Traces, &mut config);
        if variables.is_opted_out(Signal::Traces) {
            return Ok(None);
        }
        config.check().map_err(|error| Error::invalid(error.to_string()))?;
        let mut batching = Batching::default();
        variables.batching(&mut batching);
        let ratio = variables.sample_ratio().or(ratio);
        let (name, attributes) = variables.resource(&[]);
        for warning in variables.warnings().into_iter().chain(config.warnings()) {
            match &on_warning {
                Some(handler) => handler(&warning),
                None => tracing::warn!("{warning}"),
            }
        }
        if !config.is_enabled() {
            return Ok(None);
        }
        let mut service = Service::with_random_instance(name.unwrap_or(service));
        service.attributes.extend(attributes);
        let mut collector =
            Collector::new(&config, &service).map_err(|error| Error::invalid(error.to_string()))?;
        if let Some(handler) = on_warning {
            collector.on_warning(handler);
        }
        Ok(Some(Exporter::spawn(collector, batching, ratio)))
    }

    fn set(mut self, key: &'static str) -> Self {
        self.explicit.push(key);
        self
    }
}

impl fmt::Debug for ExporterBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExporterBuilder").field("explicit", &self.explicit).finish_non_exhaustive()
    }
}
