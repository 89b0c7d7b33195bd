//! Access control: ACLs, tokens, quotas and the user's own permissions.

mod acl_changes;
mod acls;
mod check;
mod fields;
mod lockout;
mod page;
mod principal;
mod quota_changes;
mod quotas;
mod token_changes;
mod tokens;
mod warnings;

pub(crate) use acls::of_topic;
pub(crate) use page::OWN;

use crate::route::{Route, Section};
use crate::ui;
use std::future::ready;

pub(crate) const SECTION: Section = Section {
    label: "Access",
    icon: ui::Icon::Access,
    key: 'a',
    describes_cluster: false,
    routes: &[
        Route::get(page::ACLS, |request| Box::pin(page::for_administrator(request, acls::show))),
        Route::get(page::TOKENS, |request| Box::pin(page::for_administrator(request, tokens::show))),
        Route::get(page::QUOTAS, |request| Box::pin(page::for_administrator(request, quotas::show))),
        Route::get(page::PRINCIPAL_PAGE, |request| {
            Box::pin(page::for_administrator(request, principal::show))
        }),
        Route::get(page::CHECK, |request| Box::pin(check::show(request))),
        Route::get(OWN, |request| Box::pin(ready(principal::show_own(request)))),
        Route::form::<acl_changes::Grant>(),
        Route::action::<acl_changes::Grant>(),
        Route::form::<acl_changes::Deny>(),
        Route::action::<acl_changes::Deny>(),
        Route::form::<acl_changes::Revoke>(),
        Route::action::<acl_changes::Revoke>(),
        Route::form::<token_changes::Create>(),
        Route::action::<token_changes::Create>(),
        Route::form::<token_changes::Rotate>(),
        Route::action::<token_changes::Rotate>(),
        Route::form::<token_changes::Revoke>(),
        Route::action::<token_changes::Revoke>(),
        Route::form::<quota_changes::Set>(),
        Route::action::<quota_changes::Set>(),
        Route::form::<quota_changes::Remove>(),
        Route::action::<quota_changes::Remove>(),
    ],
};
