//! What every command uses: settings, a clock, and a client on request.

use crate::args::{Global, list, pair, path, positive_duration};
use crate::config_file::{Profile, Profiles};
use crate::environment::Environment;
use crate::exit::Failed;
use crate::progress::Progress;
use crate::warnings::warn;
use flotilla_client::traces::{Exporter, Origin, Span, SpanSink, Traces};
use flotilla_client::{Client, Options, Tls, Token};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Reason};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

/// The cluster if no endpoints are given.
pub const DEFAULT_ENDPOINT: &str = flotilla_types::endpoint::DEFAULT;

/// One run of the command.
#[derive(Debug)]
pub struct Session {
    global: Global,
    environment: Environment,
    /// Time, for everything in this run.
    pub clock: Arc<dyn Clock>,
    /// Of this command's spans, once there is a client.
    exporter: OnceLock<Option<Exporter>>,
    /// Whether the clients record traces. Set by the first connection.
    is_traced: OnceLock<bool>,
    /// Whoever reads stderr expects nothing but an error.
    is_terse: bool,
    /// The profile that this command changes. It counts instead of the one in use.
    changed: Option<Profile>,
}

/// The tracing settings of a command.
#[derive(Debug)]
pub struct TraceSettings {
    /// The collector that receives the spans.
    pub otlp: Option<String>,
    /// Fraction of batches and requests to trace.
    pub ratio: Option<f64>,
    /// Whether a collector or a positive ratio is set. `--otlp ''` overrides the ratio of a profile or the environment.
    is_enabled: bool,
    /// Whether `--otlp ''` disables the export, including to a collector from the `OTEL_…` variables.
    is_otlp_cleared: bool,
}

/// `service.name` of this command's spans.
const SERVICE: &str = "flotilla-cli";
/// What `-X` takes.
const SETTINGS: &str = "endpoints, forward, token_file, cafile, cert, cert_key, allow_plaintext, connect_timeout, call_timeout, idle_retry_period, otlp, trace_ratio";

impl Session {
    /// Reads nothing yet.
    pub fn new(global: Global, environment: Environment) -> Self {
        let clock = Arc::new(SystemClock::new());
        Self {
            global,
            environment,
            clock,
            exporter: OnceLock::new(),
            is_traced: OnceLock::new(),
            is_terse: false,
            changed: None,
        }
    }

    /// The same without warnings, if a program reads stderr.
    pub fn terse(self, is_terse: bool) -> Self {
        Self { is_terse, ..self }
    }

    /// The profile that was asked for by name.
    pub fn profile_name(&self) -> Option<&str> {
        self.global.profile.as_deref().or_else(|| self.environment.get("FLOTILLA_PROFILE"))
    }

    /// The same command, to change this profile. The one in use is another cluster's, and counts only if `--profile`
    /// names it.
    pub fn changing(&self, name: &str, profile: Profile) -> Self {
        let is_copied = self.global.profile.as_deref().is_some_and(|other| other != name);
        let changed = (!is_copied).then_some(profile);
        Self { changed, ..Self::new(self.global.clone(), self.environment.clone()) }
    }

    /// A setting from the command line, else from the profile that `--profile` names, else from the environment, else
    /// from the profile in use. A profile that was named has to exist, even if its value is overridden.
    fn setting<T>(
        &self,
        typed: Option<T>,
        variable: Option<T>,
        of: impl Fn(Profile) -> Option<T>,
    ) -> Result<Option<T>, Failed> {
        if let Some(profile) = &self.changed {
            return Ok(typed.or(variable).or_else(|| of(profile.clone())));
        }
        let named = match self.profile_name() {
            Some(name) => Profiles::read()?.chosen(Some(name))?,
            None => None,
        };
        let before_variable = if self.global.profile.is_some() { named.clone().and_then(&of) } else { None };
        if let Some(value) = typed.or(before_variable).or(variable) {
            return Ok(Some(value));
        }
        let in_use = match named {
            Some(named) => Some(named),
            None => Profiles::read()?.chosen(None)?,
        };
        Ok(in_use.and_then(of))
    }

    /// What `-X` says of a setting; the last one counts.
    fn set(&self, wanted: &str) -> Result<Option<String>, Failed> {
        let mut found = None;
        for setting in &self.global.set {
            let (key, value) = pair(setting).map_err(|why| Failed::Usage(format!("-X {why}")))?;
            if !SETTINGS.split(", ").any(|known| known == key) {
                let why = format!("-X {key}: unknown setting, expected one of {SETTINGS}");
                return Err(Failed::Usage(why));
            }
            if key == wanted {
                found = Some(value);
            }
        }
        Ok(found)
    }

    fn set_time(&self, key: &str) -> Result<Option<Duration>, Failed> {
        let time = |value: String| {
            positive_duration(&value).map_err(|why| Failed::Usage(format!("-X {key}: {why}")))
        };
        self.set(key)?.map(time).transpose()
    }

    /// How long errors are retried before an idle timeout reports them. The default covers a redirect or an election.
    pub(crate) fn idle_retry_period(&self) -> Result<Duration, Failed> {
        Ok(self.set_time("idle_retry_period")?.unwrap_or(Duration::from_secs(3)))
    }

    /// Nodes to begin with and client settings.
    pub fn settings(&self) -> Result<(Vec<String>, Options), Failed> {
        let mut options = Options { clock: Arc::clone(&self.clock), ..Options::default() };
        options.call_timeout = self.set_time("call_timeout")?.unwrap_or(Duration::from_secs(20));
        if let Some(timeout) = self.set_time("connect_timeout")? {
            options.connect_timeout = timeout;
        }
        self.idle_retry_period()?; // an invalid value must fail before a reader joins its group
        let endpoints = self.endpoints()?;
        if endpoints.is_empty() {
            return Err(Failed::Usage("the list of endpoints is empty".to_owned()));
        }
        endpoints
            .iter()
            .try_for_each(|endpoint| flotilla_types::endpoint::parse(endpoint).map(drop))
            .map_err(Failed::Usage)?;
        options.token = self.token()?;
        options.tls = self.tls()?;
        let (typed, variable) = self.flag("allow_plaintext", self.global.allow_plaintext)?;
        options.allow_plaintext =
            self.credential(typed, variable, |profile| Some(profile.allow_plaintext))?.unwrap_or(false);
        Ok((endpoints, options))
    }

    fn endpoints(&self) -> Result<Vec<String>, Failed> {
        let default = || vec![DEFAULT_ENDPOINT.to_owned()];
        let typed = self.set("endpoints")?.or_else(|| self.global.endpoints.clone());
        let variable = self.environment.get("FLOTILLA_ENDPOINTS").map(list);
        // A profile without nodes stands for the default ones, not for those of the environment.
        let of =
            |profile: Profile| Some(if profile.endpoints.is_empty() { default() } else { profile.endpoints });
        Ok(self.setting(typed.as_deref().map(list), variable, of)?.unwrap_or_else(default))
    }

    /// Like [`Self::setting`], but a profile's value applies only to its own endpoints, unless the command names the profile.
    fn credential<T>(
        &self,
        typed: Option<T>,
        variable: Option<T>,
        of: impl Fn(Profile) -> Option<T>,
    ) -> Result<Option<T>, Failed> {
        let (is_named, endpoints) =
            (self.global.profile.is_some() || self.changed.is_some(), self.endpoints()?);
        self.setting(typed, variable, |profile| {
            if is_named || profile.has_endpoints(&endpoints) { of(profile) } else { None }
        })
    }

    /// The values of a boolean setting on the command line and in the environment.
    fn flag(&self, key: &str, is_given: bool) -> Result<(Option<bool>, Option<bool>), Failed> {
        let parse = |text: &str| match text.to_ascii_lowercase().as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(format!("{text:?} is not true or false")),
        };
        let typed = self
            .set(key)?
            .as_deref()
            .map(parse)
            .transpose()
            .map_err(|why| Failed::Usage(format!("-X {key}: {why}")))?;
        let variable = self.environment.parse(&format!("FLOTILLA_{}", key.to_uppercase()), parse)?;
        Ok((typed.or(is_given.then_some(true)), variable))
    }

    /// Whether the client uses only the endpoints.
    pub(crate) fn is_forwarding(&self) -> Result<bool, Failed> {
        let (typed, variable) = self.flag("forward", self.global.forward)?;
        Ok(self.setting(typed, variable, |profile| Some(profile.forward))?.unwrap_or(false))
    }

    /// The token that says who calls, if anything has one or names its file. An empty name is none. The token itself is
    /// no option: others can read the command lines of a machine.
    fn token(&self) -> Result<Option<Token>, Failed> {
        let file = |name: String| Token::File(path(name));
        let typed = self.set("token_file")?.or_else(|| self.global.token_file.clone());
        let variable = self.environment.get("FLOTILLA_TOKEN").map(|text| Token::Text(text.to_owned()));
        let token = self.credential(typed.map(file), variable, |profile| profile.token_file.map(file))?;
        Ok(token.filter(|token| !matches!(token, Token::File(file) if file.as_os_str().is_empty())))
    }

    /// The files of TLS, if anything names one. An empty name is none.
    pub fn tls(&self) -> Result<Option<Tls>, Failed> {
        let file = |key: &str, typed: Option<&String>, of: fn(Profile) -> Option<String>| {
            let typed = self.set(key)?.or_else(|| typed.cloned());
            let variable = self.environment.get(&format!("FLOTILLA_{}", key.to_uppercase()));
            let variable = variable.map(str::to_owned);
            let file = match key {
                "cafile" => self.setting(typed, variable, of)?,
                _ => self.credential(typed, variable, of)?,
            };
            Ok::<_, Failed>(file.filter(|file| !file.is_empty()).map(path))
        };
        let Global { cafile, cert, cert_key, .. } = &self.global;
        let tls = Tls {
            ca: file("cafile", cafile.as_ref(), |profile| profile.cafile)?,
            certificate: file("cert", cert.as_ref(), |profile| profile.cert)?,
            key: file("cert_key", cert_key.as_ref(), |profile| profile.cert_key)?,
        };
        warn_about_tls_files(&tls);
        Ok((tls != Tls::default()).then_some(tls))
    }

    /// Resolves the tracing settings.
    pub fn traces(&self) -> Result<TraceSettings, Failed> {
        let share = |text: &str| match text.trim().parse::<f64>() {
            Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
            _ => Err(format!("{text:?} is not a valid ratio, expected 0 to 1")),
        };
        let typed = self.set("otlp")?.or_else(|| self.global.otlp.clone());
        let is_otlp_cleared = typed.as_deref() == Some("");
        let variable = self.environment.get("FLOTILLA_OTLP").map(str::to_owned);
        let otlp = self.setting(typed, variable, |profile| profile.otlp)?.filter(|otlp| !otlp.is_empty());
        let typed = self.set("trace_ratio")?.or_else(|| self.global.trace_ratio.clone());
        let typed = typed.as_deref().map(share).transpose();
        let typed = typed.map_err(|why| Failed::Usage(format!("trace ratio {why}")))?;
        let variable = self.environment.parse("FLOTILLA_TRACE_RATIO", share)?;
        let ratio = self.setting(typed, variable, |profile| profile.trace_ratio)?;
        if let Some(odd) = ratio.filter(|ratio| !(0.0..=1.0).contains(ratio)) {
            return Err(Failed::Usage(format!("trace ratio {odd} is not a valid ratio, expected 0 to 1")));
        }
        let ratio_applies = typed.is_some() || !is_otlp_cleared;
        let is_enabled = otlp.is_some() || (ratio_applies && ratio.is_some_and(|ratio| ratio > 0.0));
        Ok(TraceSettings { otlp, ratio, is_enabled, is_otlp_cleared })
    }

    /// Where Jaeger's query API is. `None`: not set, or set to nothing.
    pub fn jaeger(&self, typed: Option<&str>) -> Result<Option<String>, Failed> {
        let variable = self.environment.get("FLOTILLA_JAEGER").map(str::to_owned);
        let url = self.setting(typed.map(str::to_owned), variable, |profile| profile.jaeger)?;
        Ok(url.filter(|url| !url.is_empty()))
    }

    /// Connects. With a collector or a trace ratio, the client's calls are traced, and `--verbose` prints the id of each
    /// trace that it starts.
    pub async fn client(&self) -> Result<Client, Failed> {
        self.connect(self.is_verbose()).await
    }

    /// Connects. Commands with their own `--verbose` output disable `prints_ids`.
    pub(crate) async fn connect(&self, prints_ids: bool) -> Result<Client, Failed> {
        let (endpoints, mut options) = self.settings()?;
        let has_credentials =
            options.token.is_some() || options.tls.as_ref().is_some_and(|tls| tls.certificate.is_some());
        let traces = self.traces()?;
        let exporter = self.exporter(&traces)?;
        if *self.is_traced.get_or_init(|| traces.is_enabled || exporter.is_some()) {
            let ratio = exporter.map_or(traces.ratio, Exporter::ratio);
            let sink = Arc::new(Sink { exporter: exporter.map(Exporter::sink), prints_ids });
            options.traces = Traces::to(sink).ratio(ratio.unwrap_or(1.0)).client_id("flotilla");
        }
        let connected = if self.is_forwarding()? {
            Client::connect_with_forwarding(endpoints, options).await
        } else {
            Client::connect(endpoints, options).await
        };
        let is_refused =
            connected.as_ref().is_err_and(|error| error.reason() == Some(Reason::Unauthenticated));
        if is_refused
            && !has_credentials
            && !self.is_terse
            && let Some(name) = self.withholding_profile()
        {
            warn(&format!(
                "the credentials of profile {name} are only for its endpoints; pass --profile to send them to others"
            ));
        }
        Ok(connected?)
    }

    /// The profile in use, if it has credentials that do not apply to the endpoints.
    fn withholding_profile(&self) -> Option<String> {
        let all = Profiles::read().ok()?;
        let name = self.profile_name().or(all.current.as_deref())?;
        let profile = all.profiles.get(name).filter(|_| self.global.profile.is_none())?;
        let has_credentials = profile.token_file.is_some() || profile.cert.is_some();
        (has_credentials && !profile.has_endpoints(&self.endpoints().ok()?)).then(|| name.to_owned())
    }

    /// The exporter that all clients of this command share, if there is a collector.
    fn exporter(&self, traces: &TraceSettings) -> Result<Option<&Exporter>, Failed> {
        if let Some(exporter) = self.exporter.get() {
            return Ok(exporter.as_ref());
        }
        // Without an endpoint, the variables are probably meant for another program.
        let has_endpoint =
            traces.otlp.is_some() || self.environment.otel().any(|(name, _)| name.ends_with("_ENDPOINT"));
        if traces.is_otlp_cleared || !(has_endpoint || self.is_verbose()) {
            return Ok(None);
        }
        let mut builder = Exporter::builder(SERVICE).environment(self.environment.otel());
        if let Some(endpoint) = &traces.otlp {
            builder = builder.endpoint(endpoint);
        }
        if let Some(ratio) = traces.ratio {
            builder = builder.ratio(ratio);
        }
        if self.shows_export_warnings() {
            builder = builder.on_warning(warn);
        }
        let started =
            builder.start().map_err(|error| Failed::Usage(format!("--otlp: {}", error.message())))?;
        Ok(self.exporter.get_or_init(|| started).as_ref())
    }

    fn shows_export_warnings(&self) -> bool {
        !self.is_terse || self.is_verbose()
    }

    /// Exports the remaining spans, for up to a second. Lost spans cause a warning, but the command does not fail.
    pub async fn flush(&self) {
        let Some(Some(exporter)) = self.exporter.get() else { return };
        let counts = exporter.close().await;
        let lost = counts.no_room + counts.not_taken;
        if lost > 0 && self.shows_export_warnings() {
            warn(&format!("{lost} of {} spans were not exported", lost + counts.exported));
        }
    }

    /// Whether the command has connected without tracing.
    pub(crate) fn is_untraced(&self) -> bool {
        self.is_traced.get() == Some(&false)
    }

    /// Whether traces are to be named.
    pub fn is_verbose(&self) -> bool {
        self.global.verbose
    }

    /// Counts with lines on stderr, unless they are not wanted.
    pub fn progress(&self, verb: &'static str) -> Progress {
        Progress::new(verb, !self.global.no_progress, Arc::clone(&self.clock))
    }

    /// See [`Global::connection_options`].
    pub(crate) fn connection_options(&self) -> String {
        self.global.connection_options()
    }

    /// Whether progress lines are wanted.
    pub fn shows_progress(&self) -> bool {
        !self.global.no_progress
    }
}

/// Receives this command's spans. Without an exporter they are dropped, but their contexts still reach the nodes, which
/// record their own part of each trace.
#[derive(Debug)]
struct Sink {
    exporter: Option<Arc<dyn SpanSink>>,
    prints_ids: bool,
}

impl SpanSink for Sink {
    fn admits(&self, origin: Origin) -> bool {
        self.exporter.as_ref().is_none_or(|exporter| exporter.admits(origin))
    }

    fn record(&self, span: Span) {
        if self.prints_ids && span.parent.is_none() {
            eprintln!("trace {}: {}", span.context.trace, span.name);
        }
        if let Some(exporter) = &self.exporter {
            exporter.record(span);
        }
    }

    fn malformed(&self) {
        if let Some(exporter) = &self.exporter {
            exporter.malformed();
        }
    }
}

/// Prints the warnings about the TLS files, once per process.
fn warn_about_tls_files(files: &Tls) {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        for warning in flotilla_tls::ClientTls::warnings(files) {
            warn(&warning.to_string());
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::environment::VARIABLES;

    /// A session with one environment variable. It does not read the configuration file.
    fn session(global: Global, name: &str, value: &str) -> Session {
        let environment = [(name.to_owned(), value.to_owned())].into_iter().collect();
        Session::new(global, environment).changing("test", Profile::default())
    }

    #[test]
    fn every_documented_variable_changes_a_setting() {
        let resolved = |name: &str, value: &str| {
            let session = session(Global::default(), name, value);
            let (endpoints, options) = session.settings().unwrap();
            let TraceSettings { otlp, ratio, .. } = session.traces().unwrap();
            let (profile, jaeger) =
                (session.profile_name().map(str::to_owned), session.jaeger(None).unwrap());
            (
                endpoints,
                options.token.is_some(),
                options.tls.is_some(),
                otlp,
                ratio,
                profile,
                jaeger,
                session.is_forwarding().unwrap(),
                options.allow_plaintext,
            )
        };
        for &(name, _) in VARIABLES.iter().filter(|(name, _)| name.starts_with("FLOTILLA_")) {
            let value = match name {
                "FLOTILLA_TRACE_RATIO" => "0.5",
                "FLOTILLA_FORWARD" | "FLOTILLA_ALLOW_PLAINTEXT" => "true",
                _ => "a:1",
            };
            assert_ne!(resolved(name, value), resolved(name, ""), "{name}");
        }
    }

    /// No span is recorded, so the exporters never connect.
    #[tokio::test]
    async fn options_override_the_opentelemetry_variables() {
        let url = "http://127.0.0.1:1";
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", url);
        let sampler = ("OTEL_TRACES_SAMPLER", "parentbased_always_off");
        // The last column is the exporter's ratio, if there is an exporter.
        for (otlp, ratio, (name, value), expected) in [
            (None, None, endpoint, Some(None)),
            (Some(""), None, endpoint, None),
            (None, None, (endpoint.0, "not a URL"), None),
            (None, None, sampler, None),
            (Some(url), None, sampler, Some(Some(0.0))),
            (Some(url), Some("0.5"), sampler, Some(Some(0.5))),
            (Some(url), None, ("OTEL_SDK_DISABLED", "true"), Some(None)),
        ] {
            let global = Global {
                otlp: otlp.map(str::to_owned),
                trace_ratio: ratio.map(str::to_owned),
                ..Global::default()
            };
            let session = session(global, name, value);
            let exporter = session.exporter(&session.traces().unwrap()).unwrap();
            assert_eq!(exporter.map(Exporter::ratio), expected, "{otlp:?} {ratio:?} {name}={value}");
        }
    }

    #[test]
    fn an_empty_otlp_option_overrides_only_an_inherited_ratio() {
        for (otlp, ratio, inherited, is_enabled) in [
            (None, None, "", false),
            (None, None, "0", false),
            (None, None, "1", true),
            (Some(""), None, "1", false),
            (Some(""), Some("1"), "", true),
            (Some("http://a:4317"), None, "", true),
            (Some("http://a:4317"), Some("0"), "", true),
        ] {
            let global = Global {
                otlp: otlp.map(str::to_owned),
                trace_ratio: ratio.map(str::to_owned),
                ..Global::default()
            };
            let traces = session(global, "FLOTILLA_TRACE_RATIO", inherited).traces().unwrap();
            assert_eq!(traces.is_enabled, is_enabled, "{otlp:?} {ratio:?} {inherited:?}");
        }
    }
}
