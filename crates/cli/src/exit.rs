//! Errors of a command: an exit code for scripts, text or JSON on stderr.

use crate::escape;
use clap::ValueEnum;
use flotilla_client::{Class, Error};
use flotilla_types::Reason;
use flotilla_types::text::abbreviate;
use flotilla_types::trace::{TRACE_ID, TraceId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::ExitCode;

/// A message may quote input of any size.
const MESSAGE_MAX_BYTES: usize = 4096;

/// The exit codes. Their doc comments are the descriptions in `flotilla --help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Code {
    /// Success
    Success = 0,
    /// Any error without a more specific code
    Error = 1,
    /// Invalid usage
    Usage = 2,
    /// Not found
    NotFound = 3,
    /// Not authenticated, or permission denied
    Denied = 4,
    /// Conflict, or fenced
    Conflict = 5,
    /// Timeout
    Timeout = 6,
    /// Unavailable
    Unavailable = 7,
    /// Throttled, overloaded or out of capacity
    Throttled = 8,
    /// The cluster differs from the file of `flotilla apply --dry-run`
    Drift = 9,
    /// Unhealthy cluster, unsafe stop, or remaining damage
    Unhealthy = 10,
    /// A job of `flotilla queue wait` has ended without success
    Unsuccessful = 11,
    /// Interrupted by SIGINT, SIGTERM or SIGHUP
    Interrupted = 130,
}

/// Each exit code with its description.
pub(crate) fn codes() -> Vec<(String, String)> {
    let row =
        |code: &Code| Some(((*code as u8).to_string(), code.to_possible_value()?.get_help()?.to_string()));
    Code::value_variants().iter().filter_map(row).collect()
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failed {
    /// An error of the cluster or the client library.
    #[error("{0}")]
    Cluster(#[from] Error),
    /// A wrong command line.
    #[error("{0}")]
    Usage(String),
    /// Something does not exist.
    #[error("{0}")]
    NotFound(String),
    /// No access rule allows it.
    #[error("{0}")]
    NotAllowed(String),
    /// The current state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// It took too long.
    #[error("{0}")]
    Timeout(String),
    /// Another service, such as Jaeger, does not answer.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster differs from its definitions.
    #[error("{0}")]
    Drift(String),
    /// The cluster is unhealthy.
    #[error("{0}")]
    Unhealthy(String),
    /// An awaited job has ended without an acknowledgement.
    #[error("{0}")]
    Unsuccessful(String),
    /// Any of these, and what to do about it.
    #[error("{failed}")]
    Hinted {
        /// What happened.
        failed: Box<Failed>,
        /// What to do.
        hint: String,
    },
    /// SIGINT or SIGTERM; the command has finished or aborted its work.
    #[error("interrupted")]
    Interrupted,
    /// `-o help` has described the output instead of running the command. The exit code is 0.
    #[error("help was printed")]
    HelpPrinted,
    /// The input from a file or a pipe is invalid.
    #[error("{0}")]
    Input(String),
    /// Anything else.
    #[error("{0}")]
    Other(String),
    /// Files and pipes.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

impl From<flotilla_client::TransactionError> for Failed {
    fn from(error: flotilla_client::TransactionError) -> Self {
        Self::Cluster(error.into_error())
    }
}

impl Failed {
    /// The response to a change lacks its result.
    pub(crate) fn no_result() -> Self {
        Self::Other("invalid response: the result of the change is missing".to_owned())
    }

    /// The exit code.
    pub fn code(&self) -> u8 {
        let code = match self {
            Self::Cluster(error) if error.is_wrong_port() && error.class() == Class::Fatal => Code::Usage,
            Self::Cluster(error) => error.reason().map_or(Code::Error, code_of),
            Self::HelpPrinted => Code::Success,
            Self::Usage(_) => Code::Usage,
            Self::NotFound(_) => Code::NotFound,
            Self::NotAllowed(_) => Code::Denied,
            Self::Conflict(_) => Code::Conflict,
            Self::Timeout(_) => Code::Timeout,
            Self::Unavailable(_) => Code::Unavailable,
            Self::Hinted { failed, .. } => return failed.code(),
            Self::Drift(_) => Code::Drift,
            Self::Unhealthy(_) => Code::Unhealthy,
            Self::Unsuccessful(_) => Code::Unsuccessful,
            Self::Interrupted => Code::Interrupted,
            Self::Input(_) | Self::Other(_) | Self::Io(_) => Code::Error,
        };
        code as u8
    }

    /// Prints the error to stderr and returns the exit code. A broken pipe is not a failure, because readers such as
    /// `head` close their input early.
    pub fn report(&self, as_json: bool) -> ExitCode {
        if matches!(self, Self::Io(error) if error.kind() == std::io::ErrorKind::BrokenPipe) {
            return ExitCode::SUCCESS;
        }
        if matches!(self, Self::Interrupted | Self::HelpPrinted) {
            return ExitCode::from(self.code());
        }
        if as_json {
            eprintln!("{}", escape::json(&self.to_json().to_string()));
        } else {
            eprintln!("error: {}", abbreviate(&self.to_string(), MESSAGE_MAX_BYTES));
            if let Some(hint) = self.hint() {
                eprintln!("hint: {hint}");
            }
            if let Some(trace) = self.trace_id() {
                eprintln!("trace: {trace}; view it with: flotilla trace {trace}");
            }
        }
        ExitCode::from(self.code())
    }

    /// The same, with what to do about it.
    #[must_use]
    pub fn hinted(self, hint: String) -> Self {
        Self::Hinted { failed: Box::new(self), hint }
    }

    fn hint(&self) -> Option<&str> {
        let error = match self {
            Self::Hinted { hint, .. } => return Some(hint),
            Self::Cluster(error) => error,
            _ => return None,
        };
        if error.is_outcome_unknown() {
            return Some("the outcome is unknown; check whether the operation took effect before you retry");
        }
        let has = |key: &str| error.metadata().contains_key(key);
        if error.is_schema_refusal() && (has("schema_id") || has("schema_error")) {
            return Some(
                "use --schema SUBJECT[@VERSION] to select the schema; without it, copied and raw values are sent unchanged",
            );
        }
        of_cause(error.reason()?, error.metadata())
    }

    /// The trace of the call that failed, where this command has sampled or a node has recorded it.
    fn trace_id(&self) -> Option<TraceId> {
        match self {
            Self::Cluster(error) => error
                .trace_id()
                .or_else(|| error.metadata().get(TRACE_ID).and_then(|trace| TraceId::parse(trace))),
            Self::Hinted { failed, .. } => failed.trace_id(),
            _ => None,
        }
    }

    fn to_json(&self) -> Value {
        let mut error =
            json!({ "message": abbreviate(&self.to_string(), MESSAGE_MAX_BYTES), "exit_code": self.code() });
        if let Self::Hinted { hint, .. } = self {
            error["hint"] = json!(hint);
        }
        if let Some(trace) = self.trace_id() {
            error["trace_id"] = json!(trace.to_string());
        }
        if let Self::Cluster(told) = self {
            error["message"] = json!(abbreviate(told.message(), MESSAGE_MAX_BYTES));
            error["reason"] = json!(told.reason_name());
            error["action"] = json!(told.action_name());
            error["class"] = json!(told.class().name());
            error["outcome_unknown"] = json!(told.is_outcome_unknown());
            error["metadata"] = json!(told.metadata());
            if let Some(pause) = told.retry_after() {
                error["retry_after_ms"] = json!(pause.as_millis() as u64);
            }
        }
        json!({ "error": error })
    }
}

/// The remedy for an error. One reason has many causes, which the metadata distinguishes.
fn of_cause(reason: Reason, metadata: &BTreeMap<String, String>) -> Option<&'static str> {
    if let Some(cause) = metadata.get("tls") {
        return of_tls(cause);
    }
    if metadata.contains_key("token_source") {
        return Some(of_openid_token(metadata.get("token").map(String::as_str)));
    }
    if let Some(cause) = metadata.get("token") {
        return Some(of_token(cause));
    }
    let is_about = |what: &str| metadata.get("resource").is_some_and(|found| found == what);
    match reason {
        _ if metadata.contains_key(flotilla_types::effect::UNCONFIRMED) => {
            Some("run the command again to review the current effects")
        }
        _ if metadata.contains_key("advertised_by") => Some(
            "clients connect to each node at its advertised address, not only to --endpoints; behind a forwarded port or a load balancer, add --forward; `flotilla cluster nodes` shows the addresses and which nodes are online",
        ),
        _ if metadata.contains_key("wrong_port") => Some(
            "correct the address in --endpoints, FLOTILLA_ENDPOINTS or the profile; a proxy that terminates TLS requires https://",
        ),
        Reason::PermissionDenied if metadata.contains_key("denied") => {
            Some("an administrator can find the deny with `flotilla access check`, and revoke it with --deny")
        }
        Reason::PermissionDenied if metadata.contains_key("principal") => {
            Some("an administrator can grant access with `flotilla access grant`")
        }
        Reason::PermissionDenied => Some(
            "authenticate with --token-file, FLOTILLA_TOKEN or a profile; a node with auth.mode = \"off\" ignores tokens",
        ),
        Reason::NotFound | Reason::LeaderNotAvailable if is_about("node") => {
            Some("`flotilla cluster nodes` lists the nodes")
        }
        Reason::LeaderNotAvailable if metadata.contains_key("unreachable") => Some(
            "check that a node is running at that address; set the address with --endpoints, FLOTILLA_ENDPOINTS or a profile",
        ),
        Reason::LeaderNotAvailable
            if ["address", "blocked_by", "lag_entries"].iter().any(|key| metadata.contains_key(*key)) =>
        {
            None
        }
        Reason::LeaderNotAvailable => Some(
            "a leader requires a majority of its replicas; `flotilla cluster health` shows the unavailable nodes",
        ),
        Reason::BatchTooLarge if metadata.contains_key("limit") => Some(
            "send smaller records, or raise the topic's limit with `flotilla topic update TOPIC --max-batch-bytes SIZE`",
        ),
        _ if metadata.get("schema_error").is_some_and(|name| name == "INCOMPATIBLE_SCHEMA") => {
            Some("`flotilla schema check SUBJECT FILE` lists the breaking changes")
        }
        Reason::NotFound if is_about("subject") || is_about("schema") => Some(
            "`flotilla schema list` lists the subjects, and `flotilla schema list SUBJECT` their versions",
        ),
        Reason::OffsetOutOfRange => Some("`flotilla topic offsets TOPIC` shows the available offsets"),
        Reason::NotFound if is_about("drain") => {
            Some("`flotilla cluster nodes` shows the state of each node")
        }
        Reason::NotFound if is_about("group") => {
            Some("`flotilla group list` lists the groups, and `flotilla queue list` the queues")
        }
        Reason::NotFound if is_about("transaction") => {
            Some("`flotilla txn list` lists the transactional ids")
        }
        Reason::NotFound if is_about("token") => Some(
            "`flotilla token list` lists the tokens; a bootstrap token stays valid until it is removed from auth.admin_token_file and the nodes are restarted",
        ),
        Reason::NotFound if is_about("access rule") => Some("`flotilla access list` lists the ACLs"),
        Reason::NotFound if is_about("dead letter") => {
            Some("`flotilla dead-letter list TOPIC -g GROUP` lists the dead letters")
        }
        Reason::NotFound if is_about("queue group") => {
            Some("`flotilla queue list` lists the queues, and `flotilla queue create` creates one")
        }
        Reason::AlreadyExists if is_about("queue group") => {
            Some("use `flotilla queue update` to change an existing queue group")
        }
        Reason::GroupTypeMismatch | Reason::NonEmptyGroup if is_about("classic group") => {
            Some("`flotilla group describe GROUP --members` lists the members")
        }
        Reason::GroupTypeMismatch => Some(
            "consumer groups and queue groups share one namespace; `flotilla group list` shows each group's type",
        ),
        Reason::TransactionTimedOut => {
            Some("raise --transaction-timeout, or commit more often with --commit-every")
        }
        Reason::ProducerFenced => Some("another producer has started with the same transactional id"),
        Reason::NonEmptyGroup if is_about("queue group") => {
            Some("stop the group's workers first, or use --force to make them fail")
        }
        Reason::NonEmptyGroup => {
            Some("stop the members that `flotilla group describe GROUP --members` lists, or use --force")
        }
        Reason::NotFound if is_about("partition") => {
            Some("`flotilla cluster partitions` lists the partitions")
        }
        Reason::NotFound if !is_about("topic") => None,
        Reason::UnknownTopicOrPartition | Reason::NotFound => Some("`flotilla topic list` lists the topics"),
        _ => None,
    }
}

/// What to do where the cluster does not take the token of this call.
fn of_token(cause: &str) -> &'static str {
    match cause {
        "missing" => "authenticate with --token-file, FLOTILLA_TOKEN, --cert or a profile",
        "expired" | "revoked" => "an administrator can create a new token with `flotilla token create`",
        "malformed" => "check the content of --token-file, FLOTILLA_TOKEN or the profile's token file",
        "too_large" => {
            "raise limits.header_list_bytes on the nodes, or request a token with fewer claims, such as groups"
        }
        _ => "check that the token from --token-file, FLOTILLA_TOKEN or the profile belongs to this cluster",
    }
}

/// The remedy for a token of the OpenID provider. Without a cause, the node could not verify the token.
fn of_openid_token(cause: Option<&str>) -> &'static str {
    match cause {
        None => "the node is reachable; check its log and its auth.openid.keys setting",
        Some("expired") => "get a new token from the OpenID provider",
        Some("early") => "check the clocks of the node and the OpenID provider",
        Some("issuer") => "the node's auth.openid.issuer must match the token's iss claim exactly",
        Some("audience") => "request a token for the audience in the node's auth.openid.audience",
        Some("principal") => {
            "the node's auth.openid.principal_claim must name a claim with 1 to 255 visible ASCII characters"
        }
        Some(_) => {
            "use a complete access token or ID token for the issuer and audience in the node's auth.openid"
        }
    }
}

/// What to change, where the command and the cluster do not agree on TLS.
fn of_tls(cause: &str) -> Option<&'static str> {
    match cause {
        "no_tls" => Some(
            "to connect without TLS, remove https://, --cafile and --cert; also check FLOTILLA_CAFILE and the profile",
        ),
        "tls_wanted" => {
            Some("enable TLS with --cafile FILE, using the CA that signed the node's certificate")
        }
        "not_trusted" => Some(
            "set --cafile FILE to the CA that signed the node's certificate (the file in the node's tls.ca setting)",
        ),
        "certificate_refused" => Some(
            "inspect the client certificate with `flotilla cert show FILE -o wide`; it must be signed by a CA in the node's tls.ca",
        ),
        "certificate_wanted" => {
            Some("set a client certificate with --cert and --cert-key; `flotilla cert client` creates one")
        }
        _ => None,
    }
}

/// Whether the cluster reported that a resource does not exist.
pub(crate) fn is_not_found(error: &Error) -> bool {
    error.reason().map(code_of) == Some(Code::NotFound)
}

fn code_of(reason: Reason) -> Code {
    match reason {
        Reason::NotFound | Reason::UnknownTopicOrPartition => Code::NotFound,
        Reason::PermissionDenied | Reason::Unauthenticated => Code::Denied,
        Reason::AlreadyExists
        | Reason::OffsetConflict
        | Reason::ProducerFenced
        | Reason::InvalidProducerEpoch
        | Reason::InvalidTxnState
        | Reason::ConcurrentTransactions
        | Reason::TransactionAbortable
        | Reason::FencedLeaderEpoch
        | Reason::UnknownMemberId
        | Reason::FencedMemberEpoch
        | Reason::StaleMemberEpoch
        | Reason::UnreleasedInstanceId
        | Reason::NonEmptyGroup
        | Reason::GroupTypeMismatch
        | Reason::LeaseExpired
        | Reason::InvalidRecordState => Code::Conflict,
        Reason::RequestTimedOut | Reason::TransactionTimedOut => Code::Timeout,
        Reason::LeaderNotAvailable
        | Reason::NotLeader
        | Reason::UnknownLeaderEpoch
        | Reason::NotCoordinator
        | Reason::CoordinatorLoading
        | Reason::NotEnoughReplicas
        | Reason::StorageFailure => Code::Unavailable,
        Reason::QuotaExceeded | Reason::Overloaded | Reason::DiskFull | Reason::GroupMaxSizeReached => {
            Code::Throttled
        }
        _ => Code::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_depends_on_the_cause() {
        for (reason, key, value, expected) in [
            (Reason::LeaderNotAvailable, "unreachable", "true", "check that a node is running"),
            (Reason::LeaderNotAvailable, "advertised_by", "2", "advertised address"),
            (Reason::RequestTimedOut, "advertised_by", "2", "advertised address"),
            (Reason::LeaderNotAvailable, "topic", "t", "majority of its replicas"),
            (Reason::LeaderNotAvailable, "lag_entries", "9", "no hint"),
            (Reason::LeaderNotAvailable, "token_source", "openid", "auth.openid.keys"),
            (Reason::InvalidArgument, "wrong_port", "http", "correct the address"),
            (Reason::BatchTooLarge, "limit", "1024", "--max-batch-bytes"),
            (Reason::NotFound, "resource", "topic", "topic list"),
            (Reason::NotFound, "resource", "partition", "cluster partitions"),
            (Reason::NotFound, "resource", "group", "group list"),
            (Reason::NotFound, "resource", "shard", "no hint"),
        ] {
            let hint = of_cause(reason, &[(key.to_owned(), value.to_owned())].into()).unwrap_or("no hint");
            assert!(hint.contains(expected), "{key}={value}: {hint}");
        }
    }

    #[test]
    fn a_hint_changes_nothing_but_what_is_hinted() {
        let plain = || Failed::NotFound("no such trace".to_owned());
        let hinted = plain().hinted("look elsewhere".to_owned());
        assert_eq!((hinted.code(), hinted.to_string()), (plain().code(), plain().to_string()));
        assert_eq!((hinted.hint(), plain().hint()), (Some("look elsewhere"), None));
        let json = hinted.to_json();
        assert_eq!(json["error"]["hint"], "look elsewhere");
        assert_eq!(
            (&json["error"]["exit_code"], &json["error"]["message"]),
            (&json!(3), &json!("no such trace"))
        );
        assert_eq!(hinted.trace_id(), None);
    }
}
