//! The settings of an export, and their valid ranges.

use crate::endpoint::Endpoint;
use crate::headers::Headers;
use flotilla_tls::{ClientFiles, ClientTls, Part};
use flotilla_types::duration;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The valid intervals between two exports of metrics.
pub const INTERVALS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);
pub(crate) const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(3600);
pub(crate) const DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(3600);
pub(crate) const QUEUE_SPANS: RangeInclusive<u32> = 1..=4_194_304;
pub(crate) const BATCH_SPANS: RangeInclusive<u32> = 1..=65_536;

/// A kind of telemetry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Spans.
    Traces,
    /// Metric data points.
    Metrics,
}

impl Signal {
    /// The name in settings and messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
        }
    }
}

/// The connection to the collector of one signal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// `http://host:4317`, or `https://host:4317` for TLS. Default empty: no export.
    pub endpoint: String,
    /// The transport. Default `grpc`.
    pub protocol: Protocol,
    /// PEM file with the CAs that verify the collector. Default empty: the system's CAs.
    pub ca: PathBuf,
    /// PEM file with a client certificate. Default empty: none.
    pub certificate: PathBuf,
    /// PEM file with its private key. Default empty: the key is in the certificate's file.
    pub key: PathBuf,
    /// Request headers. Default: none.
    pub headers: Headers,
    /// Request compression. Default `none`, because most collectors are nearby.
    pub compression: Compression,
    /// Time limit of one request, including connection setup. Default 5s.
    #[serde(with = "flotilla_types::duration")]
    pub timeout: Duration,
    /// Whether a variable supplied the endpoint or a TLS file. Unusable files then cause a warning instead of an error,
    /// and exports fail until the files are usable.
    #[serde(skip)]
    pub is_from_variables: bool,
}

/// The transport of OTLP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// gRPC, usually on port 4317.
    #[serde(rename = "grpc")]
    Grpc,
    /// HTTP/1.1 with binary protobuf, usually on port 4318.
    #[serde(rename = "http/protobuf")]
    HttpProtobuf,
}

/// The compression of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// Uncompressed.
    #[default]
    None,
    /// Supported by every collector.
    Gzip,
}

/// How spans are queued and batched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Batching {
    /// Capacity of the queue; further spans are dropped and counted. Default 8192.
    pub queue_spans: u32,
    /// Maximum number of spans in a request. Default 512.
    pub batch_spans: u32,
    /// How long an incomplete batch waits for more spans. Default 200ms.
    #[serde(with = "flotilla_types::duration")]
    pub batch_delay: Duration,
}

/// A setting that cannot work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("collector {key}: {why}")]
pub struct InvalidSetting {
    /// The name of the field.
    pub key: &'static str,
    /// The value and what is expected.
    pub why: String,
}

impl Default for Config {
    fn default() -> Self {
        Self::new("")
    }
}

impl Config {
    /// The default settings for the collector at `endpoint`.
    pub fn new(endpoint: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            protocol: Protocol::Grpc,
            ca: PathBuf::new(),
            certificate: PathBuf::new(),
            key: PathBuf::new(),
            headers: Headers::default(),
            compression: Compression::None,
            timeout: Duration::from_secs(5),
            is_from_variables: false,
        }
    }

    /// Whether the signal is exported.
    pub fn is_enabled(&self) -> bool {
        !self.endpoint.is_empty()
    }

    /// Validates the settings and the TLS files, without connecting.
    pub fn check(&self) -> Result<(), InvalidSetting> {
        check_duration("timeout", self.timeout, TIMEOUTS)?;
        if !self.is_enabled() {
            return Ok(());
        }
        let endpoint = self.parse_endpoint()?;
        if self.is_from_variables { Ok(()) } else { self.check_tls(&endpoint) }
    }

    /// Likely mistakes that [`Config::check`] accepts.
    pub fn warnings(&self) -> Vec<String> {
        let Ok(endpoint) = self.parse_endpoint() else { return Vec::new() };
        let mut warnings: Vec<String> =
            endpoint.warnings(self.protocol).into_iter().map(str::to_owned).collect();
        let is_private = endpoint.is_tls || flotilla_types::endpoint::is_loopback(&endpoint.address());
        if !is_private && !self.headers.is_empty() {
            warnings.push("the headers are sent without TLS and can be intercepted".to_owned());
        }
        if self.is_from_variables
            && let Err(InvalidSetting { key, why }) = self.check_tls(&endpoint)
        {
            warnings.push(format!("{key}: {why}"));
        }
        warnings.extend(ClientTls::warnings(&self.files()).iter().map(ToString::to_string));
        warnings.iter().map(|warning| format!("collector {endpoint}: {warning}")).collect()
    }

    pub(crate) fn parse_endpoint(&self) -> Result<Endpoint, InvalidSetting> {
        Endpoint::parse(&self.endpoint).map_err(|why| InvalidSetting { key: "endpoint", why })
    }

    pub(crate) fn files(&self) -> ClientFiles {
        let file = |path: &Path| (!path.as_os_str().is_empty()).then(|| path.to_owned());
        ClientFiles { ca: file(&self.ca), certificate: file(&self.certificate), key: file(&self.key) }
    }

    fn check_tls(&self, endpoint: &Endpoint) -> Result<(), InvalidSetting> {
        if endpoint.is_tls {
            ClientTls::open(self.files()).map_err(|error| {
                let key = match error.part {
                    Part::Authorities => "ca",
                    Part::Certificate => "certificate",
                    Part::Key => "key",
                };
                InvalidSetting { key, why: error.to_string() }
            })?;
        } else if self.files() != ClientFiles::default() {
            let why = format!("{endpoint} does not use TLS, but TLS files are set; use https://");
            return Err(InvalidSetting { key: "endpoint", why });
        }
        Ok(())
    }
}

impl Default for Batching {
    fn default() -> Self {
        Self { queue_spans: 8192, batch_spans: 512, batch_delay: Duration::from_millis(200) }
    }
}

impl Batching {
    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidSetting> {
        for (key, value, range) in
            [("queue_spans", self.queue_spans, QUEUE_SPANS), ("batch_spans", self.batch_spans, BATCH_SPANS)]
        {
            if !range.contains(&value) {
                let why = format!("{value} is out of range, expected {} to {}", range.start(), range.end());
                return Err(InvalidSetting { key, why });
            }
        }
        check_duration("batch_delay", self.batch_delay, DELAYS)
    }
}

fn check_duration(
    key: &'static str,
    value: Duration,
    range: RangeInclusive<Duration>,
) -> Result<(), InvalidSetting> {
    if range.contains(&value) {
        return Ok(());
    }
    let [value, min, max] = [value, *range.start(), *range.end()].map(duration::format);
    Err(InvalidSetting { key, why: format!("{value} is out of range, expected {min} to {max}") })
}
