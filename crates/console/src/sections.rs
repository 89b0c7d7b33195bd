//! The route table.

use crate::assets::{FAVICON, SCRIPT, STYLESHEET};
use crate::error::Error;
use crate::route::{Endpoint, Route, Section};
use crate::ui;
use crate::url::{SIGN_IN, SIGN_OUT};
use flotilla_types::Reason;
use http::{Method, StatusCode};

/// In the order of the navigation.
static SECTIONS: &[Section] = &[
    crate::overview::SECTION,
    crate::queues::SECTION,
    crate::topics::SCHEDULES_SECTION,
    crate::topics::SECTION,
    crate::groups::SECTION,
    crate::dead_letters::SECTION,
    crate::traces::SECTION,
    crate::transactions::SECTION,
    crate::schemas::SECTION,
    crate::catalog::SECTION,
    crate::nodes::SECTION,
    crate::archive::SECTION,
    crate::access::SECTION,
];

/// The routes that require no authentication.
static PUBLIC: &[Route] = &[
    Route { path: SIGN_IN, endpoint: Endpoint::SignInForm },
    Route { path: SIGN_IN, endpoint: Endpoint::SignIn },
    Route { path: SIGN_OUT, endpoint: Endpoint::SignOut },
    Route { path: STYLESHEET.path, endpoint: Endpoint::Asset(&STYLESHEET) },
    Route { path: SCRIPT.path, endpoint: Endpoint::Asset(&SCRIPT) },
    Route { path: FAVICON.path, endpoint: Endpoint::Asset(&FAVICON) },
];

/// All routes.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    SECTIONS.iter().flat_map(|section| section.routes).chain(PUBLIC)
}

pub(crate) fn find(method: &Method, path: &str) -> Result<&'static Route, Error> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    routes().find(|route| route.path == path && route.method() == method).ok_or_else(|| {
        let allowed = methods(path).join(" or ");
        if allowed.is_empty() {
            return Error::new(Reason::NotFound, format!("the console has no page {path}"))
                .with_remedy("Check the address.");
        }
        Error::invalid(format!("method {method} is not allowed, expected {allowed}"))
            .with_status(StatusCode::METHOD_NOT_ALLOWED)
    })
}

pub(crate) fn methods(path: &str) -> Vec<&'static str> {
    routes().filter(|route| route.path == path).map(Route::method).collect()
}

pub(crate) fn navigation(may_describe_cluster: bool) -> Vec<ui::Section> {
    let entry = |&Section { label, icon, key, routes, .. }: &Section| ui::Section {
        label,
        path: routes[0].path,
        icon,
        key,
    };
    SECTIONS.iter().filter(|section| may_describe_cluster || !section.describes_cluster).map(entry).collect()
}

/// The path of the navigation entry that a page belongs to.
pub(crate) fn entry_of(path: &str) -> Option<&'static str> {
    let section = SECTIONS.iter().find(|section| section.routes.iter().any(|route| route.path == path))?;
    Some(section.routes[0].path)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn each_section_has_its_own_shortcut() {
        let keys: BTreeSet<char> = super::SECTIONS.iter().map(|section| section.key).collect();
        assert_eq!(keys.len(), super::SECTIONS.len());
    }
}
