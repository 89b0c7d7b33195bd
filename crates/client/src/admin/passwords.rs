//! The SCRAM passwords of Kafka clients. These calls require the `admin` permission on the cluster.
//!
//! The calls are methods of [`Admin`].

use super::access::{filter, nodes};
use super::{Admin, PAGE_SIZE, admin};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::v1;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{NodeId, Reason};

/// The metadata of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordInfo {
    /// The principal that the password authenticates. Kafka clients send it as the user name.
    pub principal: String,
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The number of rounds of PBKDF2.
    pub iterations: u32,
}

impl PasswordInfo {
    fn from_wire(wire: v1::Password) -> Result<Self> {
        let Some(mechanism) = Mechanism::from_number(wire.mechanism.into()) else {
            let message = format!("password mechanism {} is unknown; upgrade the client", wire.mechanism);
            return Err(Error::fatal(Reason::UnsupportedVersion, message));
        };
        Ok(Self { principal: wire.principal, mechanism, iterations: wire.iterations as u32 })
    }
}

fn mechanism_to_wire(mechanism: Option<Mechanism>) -> i32 {
    mechanism.map_or(0, |mechanism| mechanism as i32)
}

impl Admin {
    /// Sets the password of a principal for one mechanism, or for both. Existing connections
    /// stay open. Returns the nodes that could not be notified.
    pub async fn set_password(
        &self,
        principal: &str,
        mechanism: Option<Mechanism>,
        password: &str,
    ) -> Result<Vec<NodeId>> {
        let request = v1::SetPasswordRequest {
            principal: principal.to_owned(),
            mechanism: mechanism_to_wire(mechanism),
            password: password.to_owned(),
            credential: None,
        };
        self.send_password(request).await
    }

    /// Like [`Self::set_password`], with the credential that another system has derived from the password.
    pub async fn import_password(
        &self,
        principal: &str,
        mechanism: Mechanism,
        credential: &Credential,
    ) -> Result<Vec<NodeId>> {
        let credential = v1::ScramCredential {
            salt: credential.salt.clone().into(),
            iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
            stored_key: credential.stored_key.clone().into(),
            server_key: credential.server_key.clone().into(),
        };
        let request = v1::SetPasswordRequest {
            principal: principal.to_owned(),
            mechanism: mechanism as i32,
            password: String::new(),
            credential: Some(credential),
        };
        self.send_password(request).await
    }

    async fn send_password(&self, request: v1::SetPasswordRequest) -> Result<Vec<NodeId>> {
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).set_password(request).await }
        });
        Ok(nodes(&answer.await?.unreached_node_ids))
    }

    /// Deletes the password of a principal for one mechanism, or for both, and closes the connections that use it.
    /// Returns the nodes that could not be notified. Fails with `NOT_FOUND` if there is no such password.
    pub async fn delete_password(
        &self,
        principal: &str,
        mechanism: Option<Mechanism>,
    ) -> Result<Vec<NodeId>> {
        let (principal, mechanism) = (principal.to_owned(), mechanism_to_wire(mechanism));
        let request = v1::DeletePasswordRequest { principal, mechanism };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).delete_password(request).await }
        });
        Ok(nodes(&answer.await?.unreached_node_ids))
    }

    /// Lists all passwords, or those of one principal.
    pub async fn passwords(&self, principal: Option<&str>) -> Result<Vec<PasswordInfo>> {
        let mut passwords = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                v1::ListPasswordsRequest { page_size: PAGE_SIZE, page_token, filter: filter(principal) };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_passwords(request).await }
            });
            let page = answer.await?;
            passwords.extend(page.passwords);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return passwords.into_iter().map(PasswordInfo::from_wire).collect();
            }
        }
    }
}
