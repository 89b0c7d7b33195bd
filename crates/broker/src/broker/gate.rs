//! The gate, which applies the declaration of each public operation.
//!
//! In an `#[operations]` block, a public method has `#[gate(..)]` or `#[exempt("reason")]`. Expressions can use `self`,
//! `context` and the arguments. The steps run in the order of this table.
//!
//! | Key | Meaning |
//! | --- | --- |
//! | `list` | The body omits what the caller may not see, so this node must have all ACLs |
//! | `needs = NEEDS` | The permissions, which are checked together with the credential |
//! | `each = "text"` | Permissions that the body checks, because they apply per item or depend on a lookup |
//! | `audit`, `audit = NAME` | Logs the call, also if it is denied or cancelled. The body can use `audit`, an [`Audit`] |
//! | `about`, `dry_run`, `new`, `lines` | The requested change: see [`Audit`] |
//! | `quota = Produced`, `quota = Fetched` | The byte quota. Without `throttle` and `charge`, the body applies it |
//! | `throttle = LIMIT` | Waits for the quota, and fails after the limit |
//! | `old = FIELDS` | The values before the change |
//! | `recheck = body` | The context carries `needs`. The body calls [`Core::recheck`] between a wait and a change or lease |
//! | `recheck = each` | The body repeats the check for each item, so nothing is allocated |
//! | `recheck = response` | Like `body`, and the gate checks again before it returns the response |
//! | `charge = BYTES` | Charges the quota for the `response` |
//! | `after = FIELDS` | Replaces `new` with the values in the `response` |
//!
//! A change is not checked after it was proposed, because a denial must mean that nothing has changed.

#[cfg(any(test, feature = "testing"))]
pub(crate) mod probe;

use super::audit::Audit;
use super::needs::Need;
use crate::access::Denied;
use crate::context::Context;
use crate::core::Core;

/// The first check of one call.
pub(super) struct Gate<'a> {
    pub is_list: bool,
    /// Whether the permissions are checked again later.
    pub retains: bool,
    pub audit: Option<&'a Audit<'a>>,
}

impl Gate<'_> {
    /// Returns a context that carries the permissions, if they are retained and can be revoked.
    pub fn admit(
        self,
        core: &Core,
        context: &Context,
        needs: &mut dyn Iterator<Item = Need<'_>>,
    ) -> Result<Option<Box<Context>>, Denied> {
        if self.is_list {
            core.permit_list(context)?;
        }
        let (retains, audit) = (self.retains && !core.sees_all(context), self.audit);
        if !retains && audit.is_none() {
            return core.permit(context, needs).map(|()| None);
        }
        let mut needs: Vec<_> = needs.collect();
        needs.dedup();
        if let Some(audit) = audit {
            audit.set_resources(&needs);
        }
        core.permit(context, needs.iter().copied())?;
        Ok(retains.then(|| Box::new(context.requiring(&needs))))
    }
}
