//! Loads the objects of a cluster, and determines whether the caller sees all of them.

use crate::exit::{Failed, is_not_found};
use crate::session::Session;
use flotilla_client::admin::{Compatibility, RegisteredSchema, Subject, TopicDescription};
use flotilla_client::queue::admin::{QueueGroup, QueueSettings, Schedule};
use flotilla_client::{Admin, Client, Error, Token};
use flotilla_types::access::{Acl, Effect};
use flotilla_types::file::FileKind;
use flotilla_types::quota::QuotaEntry;
use flotilla_types::{ClusterId, Permission, Reason, ResourceClass, token};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const REQUESTS_IN_FLIGHT: usize = 16;

pub(super) struct State {
    pub topics: BTreeMap<String, TopicDescription>,
    pub queues: BTreeMap<String, (QueueGroup, QueueSettings)>,
    pub schedules: BTreeMap<String, Schedule>,
    /// Each subject with its versions in order, except the soft-deleted ones.
    pub subjects: BTreeMap<String, (Subject, Vec<RegisteredSchema>)>,
    /// The versions that another one references, even a soft-deleted one. The registry does not delete them.
    pub referenced: BTreeSet<(String, i32)>,
    /// The highest version of each subject, even a soft-deleted one.
    pub last_versions: BTreeMap<String, i32>,
    /// `None` if the caller may not read it.
    pub compatibility: Option<Compatibility>,
    /// The error is the denial for a caller who is not an administrator.
    pub security: Result<Security, Error>,
    /// Whether the cluster was created with `flotilla-server --dev`.
    pub is_development: bool,
}

pub(super) struct Security {
    pub acls: Vec<Acl>,
    pub quotas: Vec<QuotaEntry>,
    pub caller: Caller,
}

pub(super) enum Caller {
    /// ACLs do not apply to it.
    Bootstrap,
    Principal(String),
    /// Only the node knows the principal of a certificate or an OpenID token.
    Unknown,
}

impl State {
    pub(super) async fn load(session: &Session, client: &Client) -> Result<Self, Failed> {
        let admin = &client.admin();
        let security = match tokio::try_join!(admin.acls(None), admin.quota_entries()) {
            Err(error) if is_denied(&error) => Err(error),
            result => {
                let (list, quotas) = result?;
                Ok(Security { acls: list.acls, quotas, caller: caller(session, admin).await? })
            }
        };
        let compatibility = match admin.global_compatibility().await {
            Err(error) if is_denied(&error) => None,
            result => Some(result?),
        };
        let versions = admin.schema_versions("", true).await?;
        let references = versions.iter().flat_map(|version| &version.references);
        let referenced = references.map(|to| (to.subject.clone(), to.version)).collect();
        let numbers: BTreeSet<_> =
            versions.iter().map(|found| (found.subject.clone(), found.version)).collect();
        let (topics, queues, schedules, subjects) = tokio::try_join!(
            admin.describe_topics(),
            queues(admin),
            admin.list_schedules(None),
            subjects(admin, versions)
        )?;
        Ok(Self {
            topics: topics.into_iter().map(|found| (found.topic.topic.clone(), found)).collect(),
            queues,
            schedules: schedules.into_iter().map(|found| (found.spec.name.clone(), found)).collect(),
            subjects,
            referenced,
            last_versions: numbers.into_iter().collect(),
            compatibility,
            security,
            is_development: client.cluster_id().parse().is_ok_and(|id| ClusterId(id).is_development()),
        })
    }

    /// Fails if the lists omit objects or their content, which they do without a notice. Returns a warning if that is
    /// uncertain.
    pub(super) fn check_complete(&self) -> Result<Option<String>, String> {
        let security = match &self.security {
            Ok(security) => security,
            // Nothing else is hidden from a client without credentials that the node accepts.
            Err(error) => {
                let restricted =
                    |principal| Err(format!("principal {principal} does not have admin on the cluster"));
                return error.metadata().get("principal").map_or(Ok(None), restricted);
            }
        };
        let mut hiding = security.acls.iter().filter(|acl| hides(acl));
        match &security.caller {
            Caller::Bootstrap => Ok(None),
            Caller::Principal(name) => hiding
                .find(|acl| [name.as_str(), "*"].contains(&acl.principal.as_str()))
                .map_or(Ok(None), |acl| Err(format!("the ACL `{acl}` applies to you"))),
            Caller::Unknown => Ok(hiding.next().map(|acl| {
                format!("objects are missing if a deny ACL such as `{acl}` applies to you; a bootstrap token sees all")
            })),
        }
    }
}

fn hides(acl: &Acl) -> bool {
    let denied = acl.operations.denied(acl.resource.class());
    let reads = [Permission::Read, Permission::Describe, Permission::DescribeConfigs];
    acl.effect == Effect::Deny
        && acl.resource.class() != ResourceClass::TransactionalId
        && reads.into_iter().any(|permission| denied.has(permission))
}

pub(super) fn is_denied(error: &Error) -> bool {
    error.reason() == Some(Reason::PermissionDenied)
}

async fn caller(session: &Session, admin: &Admin) -> Result<Caller, Failed> {
    let text = match session.settings()?.1.token {
        Some(Token::Text(text)) => text,
        Some(Token::File(file)) => FileKind::TOKEN.read_text(&file).unwrap_or_default(),
        None => String::new(),
    };
    let Some(token) = token::Token::parse(text.trim()) else { return Ok(Caller::Unknown) };
    let stored = admin.tokens(None).await?.into_iter().find(|info| info.token_id == token.id().to_string());
    Ok(stored.map_or(Caller::Bootstrap, |info| Caller::Principal(info.principal)))
}

async fn queues(admin: &Admin) -> Result<BTreeMap<String, (QueueGroup, QueueSettings)>, Error> {
    let describe = async |id: String| admin.queue_group_with_settings(&id).await;
    let ids = admin.queue_groups().await?.into_iter().map(|group| group.group_id);
    let (mut found, mut queues) =
        (stream::iter(ids).map(describe).buffered(REQUESTS_IN_FLIGHT), BTreeMap::new());
    while let Some(result) = found.next().await {
        // A group may be deleted after it was listed, and the owner of a topic may not describe all its readers.
        if !result.as_ref().is_err_and(|error| is_not_found(error) || is_denied(error)) {
            let (group, settings) = result?;
            queues.insert(group.group_id.clone(), (group, settings));
        }
    }
    // A group whose topics were all deleted can be neither exported nor updated.
    queues.retain(|_, (group, _)| !group.topics.is_empty());
    Ok(queues)
}

/// Fetches the definitions of the listed versions that are not deleted.
async fn subjects(
    admin: &Admin,
    mut versions: Vec<RegisteredSchema>,
) -> Result<BTreeMap<String, (Subject, Vec<RegisteredSchema>)>, Error> {
    versions.retain(|version| !version.deleted);
    let listed = admin.subjects(false).await?.into_iter();
    let mut subjects: BTreeMap<_, _> =
        listed.map(|found| (found.subject.clone(), (found, Vec::new()))).collect();
    let fetch = async |listed: RegisteredSchema| admin.schema(&listed.subject, Some(listed.version)).await;
    let mut versions = stream::iter(versions).map(fetch).buffered(REQUESTS_IN_FLIGHT);
    while let Some(version) = versions.try_next().await? {
        if let Some((_, all)) = subjects.get_mut(&version.subject) {
            all.push(version);
        }
    }
    subjects.retain(|_, (_, versions)| !versions.is_empty());
    Ok(subjects)
}
