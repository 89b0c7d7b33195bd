//! Passwords, and ACLs and quotas in Kafka's terms.

use crate::access::{Denied, scram};
use crate::admin::{self, AccessPage, KafkaRule, ListAccess, PasswordInfo};
use crate::broker::needs::cluster;
use crate::broker::{Broker, audit};
use crate::context::{Context, ShownToken};
use crate::core::pool::WhenFull;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{NodeId, Operation, Principal};

/// A principal whose password was verified, and the token that ends when the password does.
pub type PasswordLogin = (Principal, ShownToken);

impl Broker {
    /// The salt and the iterations for the first SCRAM response. They do not reveal whether the user exists.
    pub fn scram_parameters(&self, user: &str, mechanism: Mechanism) -> (Vec<u8>, u32) {
        let Credential { salt, iterations, .. } = self.credential(user, mechanism);
        (salt, iterations)
    }

    /// Verifies the client's proof of a SCRAM exchange. Also returns the server's signature.
    pub fn verify_scram(
        &self,
        user: &str,
        mechanism: Mechanism,
        transcript: &[u8],
        proof: &[u8],
    ) -> Result<(PasswordLogin, Vec<u8>), Denied> {
        let credential = self.credential(user, mechanism);
        let signature = scram::verify(mechanism, &credential, transcript, proof);
        let signature = signature.ok_or_else(|| self.core.refusal(Denied::WrongPassword))?;
        let token = ShownToken::Password { mechanism, fingerprint: scram::fingerprint(&credential) };
        Ok(((Principal::Named(user.into()), token), signature))
    }

    /// Whether any principal has a password.
    pub fn has_passwords(&self) -> bool {
        !self.core.routes().access.passwords().is_empty()
    }

    /// Verifies a password in plain text against the user's strongest credential.
    #[crate::boxed]
    pub async fn verify_password(&self, user: &str, password: &str) -> Result<PasswordLogin, Denied> {
        let has_only_weaker = self.core.routes().access.password(user, Mechanism::Sha512).is_none();
        let mechanism = if has_only_weaker { Mechanism::Sha256 } else { Mechanism::Sha512 };
        let ((salt, iterations), password) = (self.scram_parameters(user, mechanism), password.to_owned());
        let prove = move || {
            scram::prove(mechanism, &scram::salt_password(mechanism, &password, &salt, iterations), &[])
        };
        let proof = self.core.pool.run_or(WhenFull::Reject, prove).await.map_err(|_| Denied::NotReady)?;
        Ok(self.verify_scram(user, mechanism, &[], &proof)?.0)
    }

    fn credential(&self, user: &str, mechanism: Mechanism) -> Credential {
        let routes = self.core.routes();
        // Every node has this key, and no client can read it.
        let secret = routes.access.passwords().values().next().map_or(&[][..], |first| &first.server_key);
        let decoy = scram::decoy(mechanism, secret, user);
        routes.access.password(user, mechanism).cloned().unwrap_or(decoy)
    }

    /// Grants or revokes an ACL. Call [`Broker::await_propagation`] after the last one.
    #[crate::boxed]
    pub async fn change_kafka_rule(
        &self,
        context: &Context,
        rule: KafkaRule,
        is_grant: bool,
    ) -> Result<(), admin::Error> {
        let needs = [cluster(Operation::Admin)];
        let entry = audit::Entry::new(context, if is_grant { "grant" } else { "revoke" }, needs);
        let entry = entry.map(|entry| entry.about(&rule));
        let result = match self.core.permit(context, needs) {
            Ok(()) => self.admin.change_kafka_rule(rule, is_grant).await,
            Err(denied) => Err(denied.into()),
        };
        if let Some(entry) = entry {
            entry.log(context, result.as_ref().err());
        }
        result
    }

    administered_by! { admin:
        /// Sets a credential, and closes the connections that use the previous one. Returns the nodes that could not be
        /// notified.
        set_password(principal: String, mechanism: Mechanism, credential: Credential) -> Result<Vec<NodeId>, admin::Error>,
            needs [cluster(Operation::Admin)], about format_args!("{principal:.255} {}", mechanism.name());
        /// Like [`Broker::set_password`], but removes the credential.
        delete_password(principal: String, mechanism: Mechanism) -> Result<Vec<NodeId>, admin::Error>,
            needs [cluster(Operation::Admin)], about format_args!("{principal:.255} {}", mechanism.name());
        /// Changes the listed limits of a quota, and keeps the others. 0 removes a limit.
        alter_quota(principal: String, produce_bytes: Option<u64>, fetch_bytes: Option<u64>) -> Result<(), admin::Error>,
            needs [cluster(Operation::Admin)], about format_args!("{principal:.255} produce {produce_bytes:?} fetch {fetch_bytes:?}");
    }

    handled_by! { admin:
        /// Lists credentials, without their keys.
        list_passwords(list: ListAccess) -> Result<AccessPage<PasswordInfo>, admin::Error>,
            needs [cluster(Operation::Admin)];
        /// Lists all ACLs.
        list_kafka_rules() -> Result<Vec<KafkaRule>, admin::Error>, needs [cluster(Operation::Admin)];
    }
}
