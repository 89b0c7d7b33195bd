//! The listener, authentication and the broker serve every protocol, so they must not depend on gRPC or HTTP. Protocols
//! must not be able to bypass the broker's API.

use crate::repository::Repository;
use crate::tokens::{is_test_file, tokens};
use std::collections::BTreeSet;

const NEUTRAL: &[&str] = &["crates/server/src/auth", "crates/server/src/listener", "crates/broker/src"];
/// While the core is private to its crate, the compiler prevents a protocol from evaluating ACLs or charging quotas.
const PUBLIC_CORE: [&str; 3] = ["pub", "struct", "Core"];
/// Crates and modules. Each name also covers those that continue with an underscore, such as `hyper_util`.
const FORBIDDEN: &[&str] = &["tonic", "hyper", "axum", "http", "grpc"];

/// Reports each forbidden name that a protocol-neutral file uses outside of tests, and a public core.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = BTreeSet::new();
    for (path, text) in repository.sources() {
        let is_neutral = NEUTRAL
            .iter()
            .any(|module| path.strip_prefix(module).is_some_and(|rest| rest.starts_with(['.', '/'])));
        if !is_neutral || is_test_file(path) {
            continue;
        }
        let code = tokens(text);
        if code.windows(PUBLIC_CORE.len()).any(|window| window == PUBLIC_CORE) {
            found.insert(format!("{path} makes Core public, but protocols may call only broker/broker/api"));
        }
        for token in code {
            if token.split('_').next().is_some_and(|name| FORBIDDEN.contains(&name)) {
                found.insert(format!("{path} uses {token}, but must not depend on a protocol"));
            }
        }
    }
    found.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn a_protocol_in_neutral_code_is_found() {
        for (path, code, name) in [
            ("crates/server/src/auth.rs", "use tonic::Status;", "tonic"),
            ("crates/server/src/auth/openid.rs", "fn of(request: &http::Request<()>) {}", "http"),
            ("crates/server/src/listener.rs", "use axum::Router;", "axum"),
            ("crates/server/src/listener/client.rs", "use hyper_util::rt::TokioIo;", "hyper_util"),
            ("crates/server/src/listener/client.rs", "use crate::grpc::status;", "grpc"),
            ("crates/broker/src/access.rs", "use http::HeaderMap;", "http"),
        ] {
            let expected = format!("{path} uses {name}, but must not depend on a protocol");
            assert_eq!(rejected(check, &[(path, code)]), expected);
        }
    }

    #[test]
    fn a_public_core_is_found() {
        let path = "crates/broker/src/core.rs";
        let expected = format!("{path} makes Core public, but protocols may call only broker/broker/api");
        assert_eq!(rejected(check, &[(path, "pub struct Core {}")]), expected);
        accepted(check, &[(path, "pub(crate) struct Core {}")]);
    }

    #[test]
    fn tests_and_other_modules_may_use_a_protocol() {
        accepted(
            check,
            &[
                ("crates/server/src/auth.rs", "#[cfg(test)]\nmod tests { use axum::Router; }"),
                ("crates/server/src/auth/openid/source.rs", "use flotilla_http_client::Url;"),
                ("crates/server/src/auth/openid/tests.rs", "use axum::Router;"),
                ("crates/server/src/grpc.rs", "use tonic::Status;"),
            ],
        );
    }
}
