//! Who makes a call. The only place where credentials become a principal; what it may do is the broker's to decide.
//!
//! Asked for each call before any service sees it, so that calls of later versions and reflection are covered too.

mod openid;

pub use openid::Provider;

use crate::config::{Auth, AuthMode};
use crate::grpc::status;
use crate::listener::Newcomer;
use crate::metrics::{CallerLabel, Metrics};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flotilla_broker::{Broker, Denied, ShownToken, Used};
use flotilla_types::{Principal, TimestampMs, Token, TokenHash};
use http::{HeaderValue, header};
use sha2::{Digest, Sha256};
use std::path::Path;
use std::sync::Arc;
use tonic::transport::server::TcpConnectInfo;

/// Load balancers ask this without credentials, and learn no more than whether the node serves.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Who makes a call.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Who it is.
    pub principal: Principal,
    /// The token or certificate that says so. Streams end with it.
    pub token: Option<ShownToken>,
}

impl From<Principal> for Caller {
    fn from(principal: Principal) -> Self {
        Self { principal, token: None }
    }
}

/// Why a caller is refused.
#[derive(Debug)]
pub struct Refused {
    /// What the client is told.
    pub denied: Denied,
    /// What the log says: the same, or more.
    pub why: String,
}

impl From<Denied> for Refused {
    fn from(denied: Denied) -> Self {
        Self { why: denied.to_string(), denied }
    }
}

/// Whom a connection's certificate names, which TLS has verified. All requests of the connection have it.
#[derive(Clone, Debug)]
pub struct Certified {
    /// The principal.
    pub name: Arc<str>,
    /// When the certificate expires.
    pub ends_at: TimestampMs,
}

/// Tokens from the node's own configuration. Whoever has one may do everything on this node.
#[derive(Clone, Debug, Default)]
pub struct AdminTokens(Arc<[TokenHash]>);

impl AdminTokens {
    /// Reads the file that the configuration names, if it names one: a token a line.
    pub fn read(auth: &Auth) -> Result<Self, String> {
        let file = &auth.admin_token_file;
        if file.as_os_str().is_empty() {
            return Ok(Self::default());
        }
        // Whoever sets the token instead of its file must not find it in the log.
        if file.to_str().is_some_and(|text| Token::parse(text).is_some()) {
            return Err("contains a token, expected the path of a token file".to_owned());
        }
        read(file).map(Self).map_err(|why| format!("{}: {why}", file.display()))
    }

    fn has(&self, hash: &TokenHash) -> bool {
        self.0.iter().any(|known| known.matches(hash))
    }
}

fn read(file: &Path) -> Result<Arc<[TokenHash]>, String> {
    let bytes = std::fs::read(file).map_err(|error| error.to_string())?;
    let text = flotilla_types::text::decode(&bytes)?;
    let lines = (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    // What a line has may be a secret with a slip, so it is not shown.
    let token = |(number, line): (usize, &str)| {
        Token::parse(line).ok_or_else(|| {
            format!("line {number} is not a valid token; create one with `flotilla token generate`")
        })
    };
    let tokens = lines.map(token).collect::<Result<Vec<Token>, String>>()?;
    if tokens.is_empty() {
        return Err("contains no token; create one with `flotilla token generate`".to_owned());
    }
    Ok(tokens.iter().map(hash).collect())
}

/// What the cluster keeps of a token.
pub fn hash(token: &Token) -> TokenHash {
    TokenHash(Sha256::digest(token.reveal()).into())
}

/// Finds out who makes a call.
#[derive(Clone, Debug)]
pub struct Authenticator {
    broker: Arc<Broker>,
    /// Whether a call without credentials is refused.
    is_required: bool,
    administrators: AdminTokens,
    /// Whose tokens count besides the cluster's own.
    provider: Option<Arc<Provider>>,
    metrics: Metrics,
}

impl Authenticator {
    /// For the client listener.
    pub fn new(
        broker: Arc<Broker>,
        mode: AuthMode,
        administrators: AdminTokens,
        provider: Option<Arc<Provider>>,
        metrics: Metrics,
    ) -> Self {
        Self { broker, is_required: mode == AuthMode::Required, administrators, provider, metrics }
    }

    fn identify(&self, request: &Request) -> Result<Caller, Refused> {
        let mut given = request.headers().get_all(header::AUTHORIZATION).iter();
        match (given.next(), given.next()) {
            (Some(credentials), None) => self.of_credentials(credentials),
            (Some(_), Some(_)) => Err(Denied::Malformed.into()),
            // Else clients that have certificates already would need rules before an administrator could make some.
            (None, _) if !self.is_required => Ok(Principal::Anonymous.into()),
            (None, _) => {
                let shown = request.extensions().get::<Certified>().ok_or(Denied::NoToken)?;
                let token = Some(ShownToken::Provided { ends_at: shown.ends_at });
                Ok(Caller { principal: Principal::Named(Arc::clone(&shown.name)), token })
            }
        }
    }

    fn of_credentials(&self, credentials: &HeaderValue) -> Result<Caller, Refused> {
        let text = credentials.to_str().ok().and_then(|text| {
            let (scheme, token) = text.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
        });
        let text = text.ok_or(Denied::Malformed)?;
        let Some(token) = Token::parse(text) else {
            return self.provider.as_ref().ok_or(Denied::Malformed)?.identify(text);
        };
        let hash = hash(&token);
        if self.administrators.has(&hash) {
            return Ok(Principal::Administrator.into());
        }
        let principal = self.broker.authenticate(token.id(), &hash)?;
        Ok(Caller { principal, token: Some(ShownToken::Own(token.id())) })
    }

    fn note(&self, request: &Request, found: &Result<Caller, Refused>) {
        let has_certificate = request.extensions().get::<Certified>().is_some();
        let caller = match found {
            Ok(Caller { principal: Principal::Anonymous, .. }) if !has_certificate => "anonymous",
            Ok(_) => "known",
            Err(_) => "refused",
        };
        self.metrics.callers.get_or_create(&CallerLabel { caller }).inc();
        if caller != "known" {
            // How operators find the clients that have no token yet, or a wrong one.
            let connection = request.extensions().get::<TcpConnectInfo>();
            let client = connection.and_then(TcpConnectInfo::remote_addr);
            let why = found.as_ref().err().map_or("no credentials", |refused| refused.why.as_str());
            tracing::debug!(?client, call = request.uri().path(), %why, "{caller} caller");
        }
    }
}

/// Lets a call through with its [`Caller`], when its quota has room, or refuses it.
pub async fn authenticate(
    State(authenticator): State<Authenticator>,
    mut request: Request,
    next: Next,
) -> Response {
    if request.uri().path().starts_with(HEALTH) {
        return next.run(request).await;
    }
    let mut found = authenticator.identify(&request);
    if let (Err(refused), Some(provider)) = (&found, &authenticator.provider) {
        match provider.refresh_for(refused).await {
            Ok(false) => {}
            Ok(true) => found = authenticator.identify(&request),
            Err(refused) => found = Err(refused),
        }
    }
    authenticator.note(&request, &found);
    if let Ok(Caller { principal, .. }) = &found {
        if *principal != Principal::Anonymous
            && let Some(newcomer) = request.extensions().get::<Arc<Newcomer>>()
        {
            newcomer.becomes_known();
        }
        if !authenticator.broker.charge(principal, Used::Requests, 0).is_zero() {
            authenticator.broker.await_quota(principal, Used::Requests).await;
            // What says who calls may have ended meanwhile.
            found = authenticator.identify(&request);
        }
    }
    match found {
        Ok(caller) => {
            authenticator.broker.charge(&caller.principal, Used::Requests, 1);
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        Err(Refused { denied, .. }) => {
            let refused = status::from_error(&denied).into_http::<tonic::body::Body>();
            refused.map(axum::body::Body::new).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(text: &str) -> Result<AdminTokens, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        AdminTokens::read(&Auth { admin_token_file: file.path().to_owned(), ..Auth::default() })
    }

    #[test]
    fn a_file_of_tokens_is_read_and_never_shown() {
        let (one, other) = (Token::random(), Token::random());
        let read = tokens(&format!("{}\r\n\n  {}\n", one.reveal(), other.reveal())).unwrap();
        assert!(read.has(&hash(&one)) && read.has(&hash(&other)) && !read.has(&hash(&Token::random())));
        assert!(!AdminTokens::read(&Auth::default()).unwrap().has(&hash(&one)), "no file, no administrator");
        let cut = &one.reveal()[..80];
        let refused = tokens(cut).unwrap_err();
        assert!(
            refused.contains("line 1 is not a valid token") && !refused.contains(&cut[30..]),
            "{refused}"
        );
        assert!(tokens("\n").unwrap_err().contains("contains no token"));
        let missing = Auth { admin_token_file: "/no/such.token".into(), ..Auth::default() };
        assert!(AdminTokens::read(&missing).unwrap_err().starts_with("/no/such.token: No such file"));
        let pasted = Auth { admin_token_file: one.reveal().into(), ..Auth::default() };
        let refused = AdminTokens::read(&pasted).unwrap_err();
        assert_eq!(refused, "contains a token, expected the path of a token file");
    }
}
