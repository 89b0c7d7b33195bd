//! Verifies and administers the passwords of Kafka clients.

use crate::access::{Denied, scram};
use crate::admin::{self, AccessPage, ListAccess, PasswordInfo};
use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::cluster;
use crate::context::{Context, ShownToken};
use crate::core::pool::WhenFull;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{NodeId, Permission, Principal};
use std::sync::Arc;

/// A principal whose password was verified, and the token that ends when the password is deleted.
pub type PasswordLogin = (Principal, ShownToken);

/// The credential with which a login started. Setting the same password again changes the salt, and must not fail the login.
#[derive(Clone)]
pub struct ScramChallenge {
    user: Arc<str>,
    mechanism: Mechanism,
    credential: Credential,
    /// `None` if the user has no such password, and the credential is a decoy.
    generation: Option<u64>,
}

impl ScramChallenge {
    /// The salt and the iterations. They do not reveal whether the user exists.
    pub fn parameters(&self) -> (Vec<u8>, u32) {
        (self.credential.salt.clone(), self.credential.iterations)
    }
}

#[crate::operations]
impl Broker {
    /// Starts a SCRAM exchange.
    #[exempt("it authenticates the caller")]
    pub fn scram_challenge(&self, user: &str, mechanism: Mechanism) -> ScramChallenge {
        let routes = self.core.routes();
        // Every node has this key, and no client can read it.
        let secret = routes.access.passwords().values().next().map_or(&[][..], |first| &first.server_key);
        let decoy = scram::decoy(mechanism, secret, user);
        let credential = routes.access.password(user, mechanism).cloned().unwrap_or(decoy);
        let generation = routes.access.password_generation(user, mechanism);
        ScramChallenge { user: user.into(), mechanism, credential, generation }
    }

    /// Verifies the client's proof. Also returns the server's signature.
    #[exempt("it authenticates the caller")]
    pub fn verify_scram(
        &self,
        challenge: ScramChallenge,
        transcript: &[u8],
        proof: &[u8],
    ) -> Result<(PasswordLogin, Vec<u8>), Denied> {
        let ScramChallenge { user, mechanism, credential, generation } = challenge;
        let is_current = self.core.routes().access.password_generation(&user, mechanism) == generation;
        let verified = scram::verify(mechanism, &credential, transcript, proof).filter(|_| is_current);
        let (signature, generation) =
            verified.zip(generation).ok_or_else(|| self.core.refusal(Denied::WrongPassword))?;
        Ok(((Principal::Named(user), ShownToken::Password { mechanism, generation }), signature))
    }

    /// Whether any principal has a password.
    #[exempt("it authenticates the caller")]
    pub fn has_passwords(&self) -> bool {
        !self.core.routes().access.passwords().is_empty()
    }

    /// Verifies a password in plain text against the user's strongest credential.
    #[exempt("it authenticates the caller")]
    pub async fn verify_password(&self, user: &str, password: &str) -> Result<PasswordLogin, Denied> {
        let has_only_weaker = self.core.routes().access.password(user, Mechanism::Sha512).is_none();
        let mechanism = if has_only_weaker { Mechanism::Sha256 } else { Mechanism::Sha512 };
        let challenge = self.scram_challenge(user, mechanism);
        let ((salt, iterations), password) = (challenge.parameters(), password.to_owned());
        let prove = move || {
            scram::prove(mechanism, &scram::salt_password(mechanism, &password, &salt, iterations), &[])
        };
        let proof = self.core.pool.run_or(WhenFull::Reject, prove).await.map_err(|_| Denied::NotReady)?;
        Ok(self.verify_scram(challenge, &[], &proof)?.0)
    }

    /// Describes the user of a failed login. An unknown name is omitted, because it may be a secret in the wrong field.
    #[exempt("only the node's log receives it")]
    pub fn describe_login(&self, user: &str) -> String {
        let routes = self.core.routes();
        let stored = Mechanism::ALL.into_iter().filter(|hash| routes.access.password(user, *hash).is_some());
        let stored: Vec<&str> = stored.map(Mechanism::name).collect();
        if !stored.is_empty() {
            format!("user {user:?}, which has a password for {}", stored.join(" and "))
        } else if routes.access.acls().has_principal(user) {
            format!("user {user:?}, which has no password")
        } else {
            "an unknown user".to_owned()
        }
    }

    /// Sets a credential. Existing sessions continue. Returns the nodes that could not be notified.
    #[gate(needs = [cluster(Permission::AlterAccess)], each = "admin, if the principal has it", audit,
        about = format!("{principal:.255} {}", mechanism.name()), old = self.password_fields(&principal, mechanism),
        new = Fields::new().with("iterations", credential.iterations))]
    pub async fn set_password(
        &self,
        context: &Context,
        principal: String,
        mechanism: Mechanism,
        credential: Credential,
    ) -> Result<Vec<NodeId>, admin::Error> {
        self.admin.set_password(context, principal, mechanism, credential).await
    }

    /// Removes a credential, and ends its sessions. Returns the nodes that could not be notified.
    #[gate(needs = [cluster(Permission::AlterAccess)], each = "admin, if the principal has it", audit,
        about = format!("{principal:.255} {}", mechanism.name()), old = self.password_fields(&principal, mechanism))]
    pub async fn delete_password(
        &self,
        context: &Context,
        principal: String,
        mechanism: Mechanism,
    ) -> Result<Vec<NodeId>, admin::Error> {
        self.admin.delete_password(context, principal, mechanism).await
    }

    /// Lists credentials, without their keys.
    #[gate(needs = [cluster(Permission::DescribeAccess)])]
    pub async fn list_passwords(
        &self,
        context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<PasswordInfo>, admin::Error> {
        self.admin.list_passwords(context, list).await
    }

    fn password_fields(&self, principal: &str, mechanism: Mechanism) -> Fields {
        let iterations =
            self.core.routes().access.password(principal, mechanism).map(|stored| stored.iterations);
        Fields::new().with_some("iterations", iterations)
    }
}
