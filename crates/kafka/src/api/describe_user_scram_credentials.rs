//! DescribeUserScramCredentials: lists the mechanisms and iterations of users' passwords.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Structs, Text};
use crate::guard::{Field, field};
use flotilla_broker::routes::Routes;
use flotilla_types::scram::Mechanism;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

pub(super) const LAYOUT: &[Field] = &[field("users", Structs(&[field("name", Text)]))];

impl Handler for DescribeUserScramCredentialsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response =
            DescribeUserScramCredentialsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result = admin::access(&call).await.map(|routes| {
            let mut names: Vec<&str> = self.users.iter().flatten().map(|user| user.name.as_str()).collect();
            if names.is_empty() {
                names = routes.access.passwords().keys().map(|(name, _)| name.as_str()).collect();
                names.dedup();
            }
            for (name, is_unique) in admin::unique(&names, |name| *name) {
                let mut user =
                    DescribeUserScramCredentialsResult::default().with_user((*name).to_owned().into());
                let is_unique =
                    is_unique.map_err(|error| error.replace(Code::InvalidRequest, Code::DuplicateResource));
                let result = is_unique
                    .and_then(|()| credentials(&routes, name))
                    .map(|found| user.credential_infos = found);
                (user.error_code, user.error_message) = admin::status(&mut call, result);
                response.results.push(user);
            }
        });
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

fn credentials(routes: &Routes, name: &str) -> Result<Vec<CredentialInfo>, Error> {
    let found = Mechanism::ALL.into_iter().filter_map(|mechanism| {
        let iterations = routes.access.password(name, mechanism)?.iterations;
        Some(CredentialInfo::default().with_mechanism(mechanism as i8).with_iterations(iterations as i32))
    });
    let found: Vec<_> = found.collect();
    if found.is_empty() {
        Err(Error::new(Code::ResourceNotFound, "the user has no credential"))
    } else {
        Ok(found)
    }
}
