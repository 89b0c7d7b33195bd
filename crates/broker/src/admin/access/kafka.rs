//! Changes of SCRAM credentials.

use super::{Admin, Change, Error, ListAccess};
use crate::context::Context;
use crate::core::AccessPage;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{NodeId, Permission, Resource};

/// A credential without its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordInfo {
    /// The principal, which is also the user name.
    pub principal: String,
    /// The hash function.
    pub mechanism: Mechanism,
    /// The number of rounds of PBKDF2.
    pub iterations: u32,
}

impl Admin {
    pub async fn set_password(
        &self,
        context: &Context,
        principal: String,
        mechanism: Mechanism,
        credential: Credential,
    ) -> Result<Vec<NodeId>, Error> {
        self.counted(credential.check(mechanism).map_err(Error::Refused))?;
        self.permit_password(context, &principal).await?;
        let change = Change::SetPassword { principal, mechanism, credential: Some(credential) };
        Ok(self.change_access(change).await?.1)
    }

    pub async fn delete_password(
        &self,
        context: &Context,
        principal: String,
        mechanism: Mechanism,
    ) -> Result<Vec<NodeId>, Error> {
        self.permit_password(context, &principal).await?;
        if self.routes().access.password(&principal, mechanism).is_none() {
            let name = format!("{} of {principal:.255}", mechanism.name());
            return self.counted(Err(Error::NotFound { what: "password", name }));
        }
        Ok(self.change_access(Change::SetPassword { principal, mechanism, credential: None }).await?.1)
    }

    /// The password of a principal with `Admin` requires `Admin`, because the caller could log in with it. A deny may
    /// only suspend that principal, so it does not count.
    async fn permit_password(&self, context: &Context, principal: &str) -> Result<(), Error> {
        self.freshen().await?;
        let is_admin =
            self.routes().acls_of(principal).allowing(Permission::Admin, Resource::CLUSTER).next().is_some();
        let permission = if is_admin { Permission::Admin } else { Permission::AlterAccess };
        Ok(self.permit(context, [(permission, Resource::CLUSTER)])?)
    }

    pub async fn list_passwords(
        &self,
        _context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<PasswordInfo>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let selected = routes.access.passwords().iter().filter(|((principal, _), _)| list.wants(principal));
        let passwords = selected.map(|((principal, mechanism), credential)| PasswordInfo {
            principal: principal.clone(),
            mechanism: *mechanism,
            iterations: credential.iterations,
        });
        // A tab sorts before every character of a name.
        Ok(list.page(passwords, |password| format!("{}\t{}", password.principal, password.mechanism.name())))
    }
}
