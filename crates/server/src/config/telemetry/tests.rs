//! Every `OTEL_…` variable takes effect or is reported, and headers stay secret. No test connects to a collector.

use crate::config::{Config, LoadError, Overrides, load};
use std::path::PathBuf;

/// Variables and explicit settings; the settings that they are equivalent to; a part of the expected warnings.
///
/// `@` abbreviates `OTEL_EXPORTER_OTLP_`, and `*.` stands for both signals. A leading `+` adds
/// `OTEL_EXPORTER_OTLP_ENDPOINT=http://localhost:1` and the equivalent settings.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str)] = &[
    ("+", "", ""),
    ("@ENDPOINT= @TIMEOUT=", "", ""),
    ("+ @TRACES_ENDPOINT=http://a:1", "traces.endpoint=http://a:1", ""),
    ("@METRICS_ENDPOINT=http://a:1", "metrics.endpoint=http://a:1", ""),
    ("@ENDPOINT=ftp://a:1", "", "ignoring @ENDPOINT: \"ftp://a:1\" has an unsupported scheme"),
    ("+ *.endpoint=", "*.endpoint=", "ignoring @ENDPOINT: telemetry.metrics.endpoint (--set) takes precedence"),
    ("@ENDPOINT=http://a:4318/v1/traces", "*.endpoint=http://a:4318/v1/traces", "port for OTLP/HTTP"),
    ("@ENDPOINT=a:1 @INSECURE=TRUE", "*.endpoint=http://a:1", ""),
    ("+ @METRICS_INSECURE=false", "", "ignoring @METRICS_INSECURE: the scheme"),
    ("@ENDPOINT=a:1 @CERTIFICATE=/no/ca", "*.endpoint=https://a:1 *.ca=/no/ca", "ca: /no/ca"),
    ("@ENDPOINT=a:1 @CLIENT_CERTIFICATE=/no/c @TRACES_CLIENT_KEY=/no/k", "*.endpoint=https://a:1 *.certificate=/no/c traces.key=/no/k", "/no/c"),
    ("@ENDPOINT=a:1 @CLIENT_KEY=-----BEGINhunter2", "*.endpoint=https://a:1", "not its content"),
    ("+ @CERTIFICATE=/no/ca", "", "ignoring @CERTIFICATE: the endpoint does not use https://"),
    ("+ @HEADERS=a=hunter2 @METRICS_HEADERS=b=2", "traces.headers=a=hunter2 metrics.headers=b=2", ""),
    ("+ @HEADERS=a=1,hunter2", "*.headers=a=1", "ignoring part of @HEADERS: header 2"),
    ("+ @HEADERS=a=hunter2 *.headers=", "*.headers=a=hunter2", ""),
    ("+ @HEADERS=a=hunter2 *.headers=b=2", "*.headers=b=2", "ignoring @HEADERS"),
    ("@HEADERS=a=hunter2 *.endpoint=http://a:1", "*.endpoint=http://a:1 *.headers=a=hunter2", "without TLS"),
    ("@HEADERS=a=hunter2", "", "ignoring @HEADERS: no collector"),
    ("+ @COMPRESSION=GZIP @TRACES_COMPRESSION=none", "metrics.compression=gzip", ""),
    ("+ @COMPRESSION=zstd", "", "ignoring @COMPRESSION: \"zstd\" is not supported, expected gzip or none"),
    ("+ @TIMEOUT=700 @METRICS_TIMEOUT=900", "traces.timeout=700ms metrics.timeout=900ms", ""),
    ("+ @TIMEOUT=700 @TRACES_TIMEOUT=9s", "*.timeout=700ms", "ignoring @TRACES_TIMEOUT: \"9s\""),
    ("@TRACES_ENDPOINT=http://a:1 @TIMEOUT=-1", "traces.endpoint=http://a:1", "expected 1 to 3600000"),
    ("+ OTEL_BSP_EXPORT_TIMEOUT=7 OTEL_METRIC_EXPORT_TIMEOUT=9", "traces.timeout=7ms metrics.timeout=9ms", ""),
    ("+ @PROTOCOL=grpc OTEL_TRACES_EXPORTER=otlp OTEL_SDK_DISABLED=false", "", ""),
    ("+ @METRICS_PROTOCOL=http/protobuf", "metrics.protocol=http/protobuf metrics.endpoint=http://localhost:1/v1/metrics", ""),
    ("@ENDPOINT=http://a:1/otlp/?k=v @TRACES_ENDPOINT=http://a:1/in @PROTOCOL=HTTP/protobuf", "*.protocol=http/protobuf traces.endpoint=http://a:1/in metrics.endpoint=http://a:1/otlp/v1/metrics?k=v", ""),
    ("@TRACES_ENDPOINT=http://a:1 @PROTOCOL=http/json", "traces.protocol=http/protobuf traces.endpoint=http://a:1", "http/protobuf is sent instead"),
    ("@PROTOCOL=http/protobuf *.endpoint=http://a:1", "*.endpoint=http://a:1", "it does not apply to telemetry.traces.endpoint"),
    ("+ @PROTOCOL=http/protobuf *.protocol=GRPC", "", "ignoring @PROTOCOL for traces: telemetry.traces.protocol (--set) takes precedence"),
    ("+ @PROTOCOL=thrift", "", "ignoring @PROTOCOL: \"thrift\" is not supported"),
    ("+ OTEL_SDK_DISABLED=true", "*.endpoint=", "OTEL_SDK_DISABLED disables the export"),
    ("+ OTEL_SDK_DISABLED=1", "", "ignoring OTEL_SDK_DISABLED"),
    ("OTEL_SDK_DISABLED=true traces.endpoint=http://a:1", "traces.endpoint=http://a:1", "ignoring OTEL_SDK_DISABLED for traces"),
    ("+ OTEL_TRACES_EXPORTER=none", "traces.endpoint=", ""),
    ("+ OTEL_METRICS_EXPORTER=prometheus", "metrics.endpoint=", "OTEL_METRICS_EXPORTER selects \"prometheus\""),
    ("+ OTEL_TRACES_EXPORTER=zipkin,otlp", "", "OTEL_TRACES_EXPORTER selects \"zipkin\""),
    ("OTEL_TRACES_EXPORTER=otlp", "", "there is no default endpoint"),
    ("+ OTEL_SERVICE_NAME=a OTEL_RESOURCE_ATTRIBUTES=service.name=b", "traces.service_name=a", ""),
    ("+ OTEL_RESOURCE_ATTRIBUTES=service.name=b%2Cc", "traces.service_name=b,c", ""),
    ("+ OTEL_SERVICE_NAME=a traces.service_name=b", "traces.service_name=b", "ignoring OTEL_SERVICE_NAME"),
    ("+ OTEL_RESOURCE_ATTRIBUTES=service.name=b,c", "", "ignoring OTEL_RESOURCE_ATTRIBUTES: \"c\""),
    ("+ OTEL_RESOURCE_ATTRIBUTES=service.instance.id=b", "", "ignoring service.instance.id"),
    ("+ OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.25", "traces.sample_ratio=0.25", ""),
    ("+ OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN", "traces.sample_ratio=1", "ignoring OTEL_TRACES_SAMPLER_ARG"),
    ("+ OTEL_TRACES_SAMPLER=always_on", "traces.sample_ratio=1", "only to requests without a trace context"),
    ("+ OTEL_TRACES_SAMPLER=always_on traces.sample_ratio=0", "", "ignoring OTEL_TRACES_SAMPLER"),
    ("+ OTEL_TRACES_SAMPLER=xray", "", "ignoring OTEL_TRACES_SAMPLER"),
    ("+ OTEL_BSP_MAX_QUEUE_SIZE=9 OTEL_BSP_MAX_EXPORT_BATCH_SIZE=3", "traces.queue_spans=9 traces.batch_spans=3", ""),
    ("+ OTEL_BSP_MAX_QUEUE_SIZE=0", "", "ignoring OTEL_BSP_MAX_QUEUE_SIZE"),
    ("+ OTEL_BSP_SCHEDULE_DELAY=0 OTEL_METRIC_EXPORT_INTERVAL=2000", "traces.batch_delay=0s metrics.interval=2s", ""),
    ("+ OTEL_METRIC_EXPORT_INTERVAL=10", "", "expected 1000 to 3600000"),
    ("+ OTEL_PROPAGATORS=tracecontext OTEL_LOGS_EXPORTER=none OTEL_METRICS_EXEMPLAR_FILTER=trace_based", "", ""),
    ("+ OTEL_PROPAGATORS=b3", "", "ignoring OTEL_PROPAGATORS"),
    ("+ @METRICS_TEMPORALITY_PREFERENCE=delta", "", "expected cumulative"),
    ("+ @METRICS_DEFAULT_HISTOGRAM_AGGREGATION=explicit_bucket_histogram", "", ""),
    ("+ @LOGS_HEADERS=a=hunter2", "", "ignoring @LOGS_HEADERS"),
    ("+ OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT=1", "", "ignoring OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT"),
    ("OTEL_CONFIG_FILE=/no/file", "", "ignoring OTEL_CONFIG_FILE"),
];

fn expand(text: &str) -> String {
    text.replace('+', "@ENDPOINT=http://localhost:1").replace('@', "OTEL_EXPORTER_OTLP_")
}

fn configure(line: &str) -> Result<Config, LoadError> {
    let (mut environment, mut set) = (Vec::new(), Vec::new());
    for (name, value) in expand(line).split_whitespace().map(|word| word.split_once('=').unwrap()) {
        if name.starts_with("OTEL_") {
            environment.push((name.to_owned(), value.to_owned()));
        } else {
            let key = |signal: &str| format!("telemetry.{}", name.replace('*', signal));
            set.extend(["traces", "metrics"].map(|signal| (key(signal), value.to_owned())));
        }
    }
    Ok(load(None, environment, &Overrides { set, data_dir: None })?.dev(PathBuf::from("/data")))
}

#[test]
fn every_variable_takes_effect_or_is_reported() {
    for (line, settings, warning) in CASES {
        let config = configure(line).unwrap();
        assert_eq!(config.check(), Ok(()), "{line}");
        let endpoint = if line.starts_with('+') { "*.endpoint=http://localhost:1" } else { "" };
        let expected = configure(&format!("{endpoint} {settings}")).unwrap();
        assert_eq!(config.differing_keys(&expected), Vec::<String>::new(), "{line}");
        let warnings = config.telemetry.warnings().join("\n");
        assert_eq!(warnings.is_empty(), warning.is_empty(), "{line}: {warnings}");
        assert!(warnings.contains(&expand(warning)), "{line}: {warnings}");
        assert!(!format!("{warnings} {config:?} {}", config.to_toml()).contains("hunter2"), "{line}");
    }
}

#[test]
fn resource_attributes_reach_the_exporters() {
    let config = configure("+ OTEL_RESOURCE_ATTRIBUTES=team=a%20b").unwrap();
    let service = crate::telemetry::export::service(&config.telemetry, 1, "cluster");
    assert!(service.attributes.contains(&("team".to_owned(), "a b".to_owned())), "{service:?}");
}

#[test]
fn a_changed_header_is_detected_although_it_is_redacted() {
    let [before, after] = ["metrics.headers=a=1", "metrics.headers=a=2"].map(|line| configure(line).unwrap());
    assert_eq!(before.differing_keys(&after), ["telemetry.metrics.headers"]);
}

#[test]
fn invalid_explicit_settings_are_errors() {
    for (line, expected) in [
        ("metrics.headers=key:hunter2", "telemetry.metrics.headers: header 1 is not name=value"),
        ("traces.jaeger_url=jaeger:16686", "does not begin with http:// or https://"),
        ("traces.jaeger_url=http://jaeger:99999", "has no valid port"),
        ("traces.jaeger_url=http://jaeger/#search", "has a query or a fragment"),
        ("traces.protocol=http", "http/protobuf"),
        ("traces.compression=zstd", "telemetry.traces.compression"),
        ("metrics.timeout=0s", "telemetry.metrics.timeout: 0ms is out of range, expected 1ms to 1h"),
        ("traces.batch_spans=0", "telemetry.traces.batch_spans: 0 is out of range"),
        ("traces.endpoint=https://a:1 traces.ca=/no/ca", "telemetry.traces.ca: /no/ca"),
        ("traces.endpoint=http://a:1 traces.ca=/no/ca", "use https://"),
    ] {
        let error = configure(line)
            .and_then(|config| config.check().map_err(LoadError::from))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{line}: {error}");
    }
}
