//! An authenticated request, and the parameters in its path.

use super::query::Query;
use super::routes::Route;
use super::wire;
use crate::web::error::{Code, Error};
use flotilla_broker::schemas::RegistryView;
use flotilla_broker::{Broker, Context};
use flotilla_types::{SchemaId, SchemaVersion, SubjectName};

pub(super) struct Request<'a> {
    pub broker: &'a Broker,
    pub context: &'a Context,
    pub route: Route,
    pub query: Query,
    pub body: Vec<u8>,
}

impl Request<'_> {
    pub async fn view(&self) -> Result<RegistryView<'_>, Error> {
        Ok(self.broker.view_registry(self.context).await?)
    }

    pub fn subject(&self) -> Result<SubjectName, Error> {
        wire::subject(self.route.parameter("subject").unwrap_or_default())
    }

    /// The subject, or `None` for the global settings.
    pub fn scope(&self) -> Result<Option<SubjectName>, Error> {
        self.route.parameter("subject").map(wire::subject).transpose()
    }

    /// `None` selects the latest version.
    pub fn version(&self) -> Result<Option<SchemaVersion>, Error> {
        let text = self.route.parameter("version").unwrap_or_default();
        match text.parse::<i32>() {
            Ok(number @ 1..) => Ok(Some(SchemaVersion(number as u32))),
            _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
            _ => Err(Error::new(
                Code::InvalidVersion,
                format!("version is {text:.80}, expected 1 to {} or latest", i32::MAX),
            )),
        }
    }

    pub fn id(&self) -> Result<SchemaId, Error> {
        let text = self.route.parameter("id").unwrap_or_default();
        text.parse().map(SchemaId).map_err(|_| {
            Error::new(Code::NotFound, format!("schema id is {text:.80}, expected 1 to {}", i32::MAX))
        })
    }
}
