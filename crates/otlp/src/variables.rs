//! The standard `OTEL_…` environment variables. Each one either takes effect or appears in a warning.
//!
//! Usage is tracked instead of listed, so misspelled variables and those of future specifications are reported too.

use crate::config::{
    BATCH_SPANS, Batching, Compression, Config, DELAYS, INTERVALS, Protocol, QUEUE_SPANS, Signal, TIMEOUTS,
};
use crate::endpoint::Endpoint;
use crate::headers::Headers;
use percent_encoding::percent_decode_str;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// Variables that are satisfied by the one value that describes Flotilla's behavior.
const FIXED: [(&str, &str); 5] = [
    ("OTEL_PROPAGATORS", "tracecontext"),
    ("OTEL_LOGS_EXPORTER", "none"),
    ("OTEL_METRICS_EXEMPLAR_FILTER", "trace_based"),
    ("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", "cumulative"),
    ("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", "explicit_bucket_histogram"),
];
const RESOURCE: &str = "OTEL_RESOURCE_ATTRIBUTES";
const NO_COLLECTOR: &str = "no collector is in use";

/// Resolves settings from the variables. Call [`Variables::collector`] first and [`Variables::warnings`] last.
#[derive(Default)]
pub struct Variables {
    values: BTreeMap<String, String>,
    /// The origin of each explicit setting, by a key such as `traces.timeout`.
    explicit: BTreeMap<String, String>,
    exported: Vec<Signal>,
    disabled: Vec<Signal>,
    used: BTreeSet<String>,
    /// Why a variable was skipped. It may still be used for the other signal.
    skipped: BTreeMap<String, String>,
    /// Warnings about variables that apply only in part.
    notes: BTreeSet<String>,
}

/// Only the names, because values may be secret.
impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl Variables {
    /// Selects the `OTEL_…` variables of `environment`. An empty variable is treated as unset.
    pub fn new(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        let values = environment
            .into_iter()
            .filter(|(name, value)| name.starts_with("OTEL_") && !value.trim().is_empty())
            .map(|(name, value)| (name, value.trim().to_owned()))
            .collect();
        Self { values, ..Self::default() }
    }

    /// Marks a setting, such as `traces.timeout`, as explicit. It overrides its variables, and warnings cite `origin`.
    pub fn set_explicit(&mut self, key: &str, origin: String) {
        self.explicit.insert(key.to_owned(), origin);
    }

    /// Applies the exporter variables of `signal`.
    pub fn collector(&mut self, signal: Signal, config: &mut Config) {
        self.endpoint(signal, config);
        if config.is_enabled() {
            self.exported.push(signal);
        }
        let is_tls = config.parse_endpoint().is_ok_and(|endpoint| endpoint.is_tls);
        for (option, key, file) in [
            ("CERTIFICATE", "ca", &mut config.ca),
            ("CLIENT_CERTIFICATE", "certificate", &mut config.certificate),
            ("CLIENT_KEY", "key", &mut config.key),
        ] {
            let parse = |path: &str| {
                // Messages quote file names, and must not quote a key.
                if path.contains("-----BEGIN") {
                    return Err("expected the name of a PEM file, not its content".to_owned());
                }
                is_tls
                    .then(|| PathBuf::from(path))
                    .ok_or_else(|| "the endpoint does not use https://".to_owned())
            };
            if let Some(path) = self.setting(signal, key, &names(signal, option), parse) {
                *file = path;
                config.is_from_variables = true;
            }
        }
        let skip = self.skip_reason(signal, "headers");
        let headers = self.find(&names(signal, "HEADERS"), skip, |text| Ok(Headers::parse(text)));
        if let Some((name, (headers, error))) = headers {
            config.headers = headers;
            self.notes.extend(error.map(|why| format!("ignoring part of {name}: {why}")));
        }
        let parse = |text: &str| choice(text, &[("gzip", Compression::Gzip), ("none", Compression::None)]);
        let compression = self.setting(signal, "compression", &names(signal, "COMPRESSION"), parse);
        config.compression = compression.unwrap_or(config.compression);
        let [specific, general] = names(signal, "TIMEOUT");
        let fallback = match signal {
            Signal::Traces => "OTEL_BSP_EXPORT_TIMEOUT",
            Signal::Metrics => "OTEL_METRIC_EXPORT_TIMEOUT",
        };
        let timeouts = [specific, general, fallback.to_owned()];
        let timeout = self.setting(signal, "timeout", &timeouts, |text| millis(text, TIMEOUTS));
        config.timeout = timeout.unwrap_or(config.timeout);
    }

    /// Whether a variable has turned off the export of `signal`, and none has requested anything unsupported.
    pub fn is_opted_out(&self, signal: Signal) -> bool {
        self.disabled.contains(&signal) && self.notes.is_empty()
    }

    /// Applies the variables of the batch span processor.
    pub fn batching(&mut self, batching: &mut Batching) {
        for (name, key, range, value) in [
            ("OTEL_BSP_MAX_QUEUE_SIZE", "queue_spans", QUEUE_SPANS, &mut batching.queue_spans),
            ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "batch_spans", BATCH_SPANS, &mut batching.batch_spans),
        ] {
            *value =
                self.setting(Signal::Traces, key, &[name], |text| number(text, &range)).unwrap_or(*value);
        }
        let parse = |text: &str| millis(text, DELAYS);
        let delay = self.setting(Signal::Traces, "batch_delay", &["OTEL_BSP_SCHEDULE_DELAY"], parse);
        batching.batch_delay = delay.unwrap_or(batching.batch_delay);
    }

    /// The interval between exports of metrics.
    pub fn interval(&mut self) -> Option<Duration> {
        self.setting(Signal::Metrics, "interval", &["OTEL_METRIC_EXPORT_INTERVAL"], |text| {
            millis(text, INTERVALS)
        })
    }

    /// The sampling ratio for requests without a trace context.
    pub fn sample_ratio(&mut self) -> Option<f64> {
        const SAMPLERS: [(&str, (bool, Option<f64>)); 6] = [
            ("parentbased_always_on", (true, Some(1.0))),
            ("parentbased_always_off", (true, Some(0.0))),
            ("parentbased_traceidratio", (true, None)),
            ("always_on", (false, Some(1.0))),
            ("always_off", (false, Some(0.0))),
            ("traceidratio", (false, None)),
        ];
        let sampler = self.setting(Signal::Traces, "sample_ratio", &["OTEL_TRACES_SAMPLER"], |text| {
            choice(text, &SAMPLERS)
        });
        let argument =
            self.setting(
                Signal::Traces,
                "sample_ratio",
                &["OTEL_TRACES_SAMPLER_ARG"],
                |text| match sampler {
                    Some((_, None)) => number(text, &(0.0..=1.0)),
                    _ => {
                        Err("OTEL_TRACES_SAMPLER is not parentbased_traceidratio or traceidratio".to_owned())
                    }
                },
            );
        let (is_parent_based, ratio) = sampler?;
        if !is_parent_based {
            let note = "OTEL_TRACES_SAMPLER applies only to requests without a trace context, like its parentbased_ form";
            self.notes.insert(note.to_owned());
        }
        Some(ratio.or(argument).unwrap_or(1.0))
    }

    /// The service name, and the other resource attributes except for the `reserved` keys.
    pub fn resource(&mut self, reserved: &[&str]) -> (Option<String>, BTreeMap<String, String>) {
        let skip = self.exported.is_empty().then(|| NO_COLLECTOR.to_owned());
        let mut attributes = self.get(&[RESOURCE], skip.clone(), attributes).unwrap_or_default();
        for key in reserved {
            if attributes.remove(*key).is_some() {
                self.notes.insert(format!("ignoring {key} in {RESOURCE}: Flotilla sets this attribute"));
            }
        }
        let skip = self.overridden(Signal::Traces, "service_name").or(skip);
        let mut listed = attributes.remove("service.name");
        if let Some(why) = &skip
            && listed.take().is_some()
        {
            self.notes.insert(format!("ignoring service.name in {RESOURCE}: {why}"));
        }
        (self.get(&["OTEL_SERVICE_NAME"], skip, |name| Ok(name.to_owned())).or(listed), attributes)
    }

    /// A warning for each variable that has not taken full effect.
    pub fn warnings(mut self) -> Vec<String> {
        for (name, value) in FIXED {
            self.get(&[name], None, |text| choice(text, &[(value, ())]));
        }
        let unused = self.values.keys().filter(|name| !self.used.contains(*name)).map(|name| {
            let why = self.skipped.get(name).map_or("Flotilla does not use it", String::as_str);
            format!("ignoring {}: {why}", name.escape_debug())
        });
        unused.chain(self.notes.iter().cloned()).collect()
    }

    fn endpoint(&mut self, signal: Signal, config: &mut Config) {
        let mut skip = self.overridden(signal, "endpoint");
        let exporter = format!("OTEL_{}_EXPORTER", signal.name().to_uppercase());
        if let Some(name) = self.disabling_variable(&exporter) {
            match skip.as_ref().filter(|_| config.is_enabled()) {
                Some(why) => {
                    self.notes.insert(format!("ignoring {name} for {}: {why}", signal.name()));
                }
                None => {
                    skip = Some(format!("{name} disables the export"));
                    self.disabled.push(signal);
                }
            }
        }
        let insecure = self.find(&names(signal, "INSECURE"), None, flag);
        let scheme = if matches!(insecure, Some((_, true))) { "http" } else { "https" };
        let url = self.find(&names(signal, "ENDPOINT"), skip, |text| {
            let url = if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
            Endpoint::parse(&url).map(|_| url)
        });
        self.protocol(signal, config, url.is_some());
        if let Some((name, url)) = url {
            let is_base = config.protocol == Protocol::HttpProtobuf && name == "OTEL_EXPORTER_OTLP_ENDPOINT";
            config.endpoint = if is_base { signal_url(&url, signal) } else { url };
            config.is_from_variables = true;
        }
        if let Some((name, is_insecure)) = insecure
            && config.parse_endpoint().is_ok_and(|endpoint| endpoint.is_tls == is_insecure)
        {
            self.notes.insert(format!("ignoring {name}: the scheme of the endpoint takes precedence"));
        }
        if !config.is_enabled() && !self.disabled.contains(&signal) && self.used.remove(&exporter) {
            self.skipped.insert(exporter, format!("{NO_COLLECTOR}, and there is no default endpoint"));
        }
    }

    /// The protocol variables describe the endpoint variables. An explicit endpoint may be another port, so it keeps gRPC.
    fn protocol(&mut self, signal: Signal, config: &mut Config, has_endpoint_variable: bool) {
        const PROTOCOLS: [(&str, Protocol); 3] = [
            ("grpc", Protocol::Grpc),
            ("http/protobuf", Protocol::HttpProtobuf),
            ("http/json", Protocol::HttpProtobuf),
        ];
        let found = self.find(&names(signal, "PROTOCOL"), None, |text| choice(text, &PROTOCOLS));
        let Some((name, protocol)) = found else { return };
        let overridden = self.overridden(signal, "protocol").or_else(|| {
            let explicit = self.explicit.get(&format!("{}.endpoint", signal.name()))?;
            config.is_enabled().then(|| format!("it does not apply to {explicit}"))
        });
        if let Some(why) = overridden.filter(|_| protocol != config.protocol) {
            self.notes.insert(format!("ignoring {name} for {}: {why}", signal.name()));
        } else if has_endpoint_variable {
            config.protocol = protocol;
            if self.values[&name].eq_ignore_ascii_case("http/json") {
                self.notes.insert(format!("{name} selects http/json, but http/protobuf is sent instead"));
            }
        }
    }

    /// The variable that turns off the export of a signal, whose list of exporters is in the variable `exporter`.
    fn disabling_variable(&mut self, exporter: &str) -> Option<String> {
        let list = self.get(&[exporter], None, |text| Ok(text.to_lowercase()));
        let list: Vec<&str> = list.as_deref().unwrap_or("otlp").split(',').map(str::trim).collect();
        if let Some(other) = list.iter().find(|name| !matches!(**name, "otlp" | "none")) {
            self.notes.insert(format!("{exporter} selects {other:?}, but only otlp and none are supported"));
        }
        match self.find(&["OTEL_SDK_DISABLED"], None, flag) {
            Some((name, true)) => Some(name),
            _ => (!list.contains(&"otlp")).then(|| exporter.to_owned()),
        }
    }

    fn overridden(&self, signal: Signal, key: &str) -> Option<String> {
        self.explicit
            .get(&format!("{}.{key}", signal.name()))
            .map(|origin| format!("{origin} takes precedence"))
    }

    fn skip_reason(&self, signal: Signal, key: &str) -> Option<String> {
        if self.exported.contains(&signal) {
            self.overridden(signal, key)
        } else {
            Some(NO_COLLECTOR.to_owned())
        }
    }

    /// The value for a setting, if the signal is exported and the setting is not explicit.
    fn setting<T>(
        &mut self,
        signal: Signal,
        key: &str,
        names: &[impl AsRef<str>],
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        self.get(names, self.skip_reason(signal, key), parse)
    }

    fn get<T>(
        &mut self,
        names: &[impl AsRef<str>],
        skip: Option<String>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<T> {
        self.find(names, skip, parse).map(|(_, value)| value)
    }

    /// The name and value of the first valid variable among `names`, unless there is a reason to `skip` them all.
    fn find<T>(
        &mut self,
        names: &[impl AsRef<str>],
        mut skip: Option<String>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Option<(String, T)> {
        let mut found = None;
        for name in names {
            let Some((name, text)) = self.values.get_key_value(name.as_ref()) else { continue };
            match skip.clone().map_or_else(|| parse(text), Err) {
                Ok(value) => {
                    self.used.insert(name.clone());
                    skip = Some(format!("{name} takes precedence"));
                    found = Some((name.clone(), value));
                }
                // The reason of an exported signal is more useful.
                Err(why) if why == NO_COLLECTOR && self.skipped.contains_key(name) => {}
                Err(why) => {
                    self.skipped.insert(name.clone(), why);
                }
            }
        }
        found
    }
}

/// The per-signal and the general variable of an exporter option, in order of precedence.
fn names(signal: Signal, option: &str) -> [String; 2] {
    let signal = signal.name().to_uppercase();
    [format!("OTEL_EXPORTER_OTLP_{signal}_{option}"), format!("OTEL_EXPORTER_OTLP_{option}")]
}

/// Appends the path of `signal` to a base URL.
fn signal_url(base: &str, signal: Signal) -> String {
    let (path, query) = base.split_at(base.find('?').unwrap_or(base.len()));
    format!("{}/v1/{}{query}", path.trim_end_matches('/'), signal.name())
}

fn choice<T: Copy>(text: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("{text:?} is not supported, expected {}", names.join(" or "))
    })
}

fn flag(text: &str) -> Result<bool, String> {
    choice(text, &[("true", true), ("false", false)])
}

fn number<T: std::str::FromStr + PartialOrd + fmt::Display>(
    text: &str,
    range: &RangeInclusive<T>,
) -> Result<T, String> {
    let number = text.parse::<T>().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("{text:?} is not valid, expected {} to {}", range.start(), range.end()))
}

fn millis(text: &str, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    let range = range.start().as_millis() as u64..=range.end().as_millis() as u64;
    number(text, &range).map(Duration::from_millis).map_err(|why| format!("{why} (milliseconds)"))
}

/// Parses `key=value,key=value`. As specified, one invalid entry discards the whole list.
fn attributes(text: &str) -> Result<BTreeMap<String, String>, String> {
    let decode = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
    let parse = |entry: &str| {
        let (key, value) = entry.split_once('=')?;
        decode(key).filter(|key| !key.is_empty()).zip(decode(value))
    };
    text.split(',')
        .filter(|entry| !entry.trim().is_empty())
        .map(|entry| {
            parse(entry).ok_or_else(|| format!("{entry:?} is not key=value in percent-encoded UTF-8"))
        })
        .collect()
}
