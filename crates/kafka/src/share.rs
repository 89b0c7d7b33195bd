//! What the share group APIs have in common: the session of a connection, acknowledgements, and error codes.

use crate::call::Call;
use crate::connection_error::ConnectionError;
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Array, Fixed};
use crate::guard::{Field, field};
use crate::{admin, groups, ids};
use bytes::{Buf, Bytes};
use flotilla_broker::queue::Outcome;
use flotilla_broker::queue::share::{AckBatch, SharePartition, ShareSession};
use flotilla_types::error::Describe;
use flotilla_types::{ClusterId, Failure, MemberId, Offset, Reason};
use kafka_protocol::protocol::Decodable;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The version that `kafka-protocol` has of ShareFetch and ShareAcknowledge. Version 2 only inserts fields.
pub(crate) const BASE_VERSION: i16 = 1;
/// The session epochs that open and close a session.
pub(crate) const OPEN: i32 = 0;
pub(crate) const CLOSE: i32 = -1;

pub(crate) const ACKNOWLEDGEMENT_BATCH: &[Field] = &[
    field("first_offset", Fixed(8)),
    field("last_offset", Fixed(8)),
    field("acknowledge_types", Array(&Fixed(1))),
];

/// A partition as a request names it.
pub(crate) type Key = (Uuid, i32);
/// The first offset, the last offset and the types of each acknowledgement batch.
pub(crate) type Batches<'a> = Vec<(i64, i64, &'a [i8])>;

/// The share session of a connection.
pub(crate) struct Session {
    member: MemberId,
    next_epoch: i32,
    pub inner: ShareSession,
}

/// The group, the member and the session epoch of a request.
pub(crate) struct Identity<'a> {
    pub group: Option<&'a str>,
    pub member: Option<&'a str>,
    pub epoch: i32,
}

impl Session {
    /// Continues the connection's session, or replaces it.
    pub async fn select<'a>(
        call: &Call<'_>,
        slot: &'a mut Option<Self>,
        identity: &Identity<'_>,
    ) -> Result<&'a mut Self, Error> {
        let broker = &call.service.broker;
        let group = groups::group_id(identity.group.unwrap_or_default())?;
        let member = member_id(identity.member.unwrap_or_default())?;
        broker.permit_share_session(&call.context, &group).map_err(|error| group_error(&error))?;
        if identity.epoch == OPEN {
            Self::close(slot).await;
            return Ok(slot.insert(Self {
                inner: broker.open_share_session(&call.context, group, &member),
                member,
                next_epoch: 1,
            }));
        }
        let session =
            slot.as_mut().filter(|session| *session.inner.group() == group && session.member == member);
        let session = session.ok_or_else(|| {
            Error::new(Code::ShareSessionNotFound, "the connection has no share session of this member")
        })?;
        if identity.epoch != CLOSE && identity.epoch != session.next_epoch {
            let message = format!("the session epoch is {}, expected {}", identity.epoch, session.next_epoch);
            return Err(Error::new(Code::InvalidShareSessionEpoch, message));
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }

    /// Releases the records of the connection's session, if it has one.
    pub async fn close(slot: &mut Option<Self>) {
        if let Some(mut session) = slot.take() {
            session.inner.forget(&|_| true).await;
        }
    }

    /// Returns a result for each partition that has acknowledgements.
    pub async fn acknowledge(
        &mut self,
        call: &Call<'_>,
        requests: Vec<(Key, Batches<'_>)>,
        is_closing: bool,
    ) -> BTreeMap<Key, Result<(), Error>> {
        let mut merged: BTreeMap<Key, Batches<'_>> = BTreeMap::new();
        for (key, batches) in requests.into_iter().filter(|(_, batches)| !batches.is_empty()) {
            merged.entry(key).or_default().extend(batches);
        }
        let (mut results, mut checked) = (BTreeMap::new(), BTreeMap::new());
        for (key, batches) in merged {
            match partition(call, key)
                .and_then(|partition| Ok((partition, parse_batches(&batches, call.version, is_closing)?)))
            {
                Ok((partition, batches)) => _ = checked.insert(partition, batches),
                Err(error) => _ = results.insert(key, Err(error)),
            }
        }
        for (partition, result) in self.inner.acknowledge(&call.context, checked).await {
            results.insert(key(call.service.broker.cluster(), &partition), result.map_err(acknowledge_error));
        }
        results
    }
}

pub(crate) fn member_id(id: &str) -> Result<MemberId, Error> {
    MemberId::new(id).map_err(|error| Error::new(Code::InvalidRequest, format!("member id: {error}")))
}

pub(crate) fn partition(call: &Call<'_>, (uuid, index): Key) -> Result<SharePartition, Error> {
    let (topic, topic_id) = ids::find_topic(&call.service.broker.routes(), uuid)?;
    Ok(SharePartition { topic, topic_id, partition: ids::partition(index)? })
}

pub(crate) fn key(cluster: ClusterId, partition: &SharePartition) -> Key {
    (ids::topic_uuid(cluster, partition.topic_id), partition.partition.get() as i32)
}

/// Like [`admin::status`]. The request has only the ID of a topic, so a denial must not reveal its name.
pub(crate) fn status(call: &mut Call<'_>, mut result: Result<(), Error>) -> admin::Status {
    if let Err(error) = &mut result
        && error.code == Code::TopicAuthorizationFailed
    {
        error.failure.message = format!("{} may not read the topic with this ID", call.context.principal);
    }
    admin::status(call, result)
}

pub(crate) fn by_topic<T>(results: BTreeMap<Key, T>) -> BTreeMap<Uuid, Vec<(i32, T)>> {
    let mut topics: BTreeMap<Uuid, Vec<(i32, T)>> = BTreeMap::new();
    for ((topic, index), result) in results {
        topics.entry(topic).or_default().push((index, result));
    }
    topics
}

/// Checks the order and the lengths before any range is expanded.
fn parse_batches(
    batches: &[(i64, i64, &[i8])],
    version: i16,
    is_closing: bool,
) -> Result<Vec<AckBatch>, Error> {
    let invalid = |why: String| Error::new(Code::InvalidRequest, why);
    let outcome = |kind: &i8| match kind {
        0 => Ok(None),
        1 => Ok(Some(Outcome::Acknowledge)),
        // A client that closes its session releases even the records that it has only prefetched.
        2 if is_closing => Ok(Some(Outcome::Release)),
        2 => Ok(Some(Outcome::Retry)),
        3 => Ok(Some(Outcome::Reject)),
        4 if version > BASE_VERSION => Ok(Some(Outcome::Extend)),
        _ => Err(invalid(format!("acknowledge type {kind} is not valid in version {version}"))),
    };
    let mut previous = -1;
    let parse = |&(first, last, kinds): &(i64, i64, &[i8])| {
        if first <= std::mem::replace(&mut previous, last) || last < first {
            return Err(invalid(format!(
                "the acknowledged offsets {first} to {last} are out of order or overlap others"
            )));
        }
        if kinds.is_empty() || (kinds.len() > 1 && kinds.len() as i64 - 1 != last - first) {
            return Err(invalid(format!(
                "offsets {first} to {last} have {} acknowledge types, expected one, or one for each",
                kinds.len()
            )));
        }
        let outcomes = kinds.iter().map(outcome).collect::<Result<_, _>>()?;
        Ok(AckBatch { first: Offset(first as u64), last: Offset(last as u64), outcomes })
    };
    batches.iter().map(parse).collect()
}

fn acknowledge_error(failure: Failure) -> Error {
    let code = match failure.reason {
        _ if failure.outcome_unknown => Code::RequestTimedOut,
        Reason::LeaseExpired | Reason::InvalidRecordState | Reason::OffsetOutOfRange => {
            Code::InvalidRecordState
        }
        _ => return Scope::Read.failure(failure),
    };
    Error { code, failure: Box::new(failure) }
}

/// Converts the error of a request about a whole group.
pub(crate) fn group_error(error: &impl Describe) -> Error {
    let error = groups::coordinator_error(error.describe());
    let is_about_topic =
        error.failure.metadata.iter().any(|(key, value)| *key == "resource" && value.starts_with("topic"));
    let code = match error.failure.reason {
        _ if error.failure.outcome_unknown => error.code,
        Reason::PermissionDenied if is_about_topic => Code::TopicAuthorizationFailed,
        Reason::UnknownTopicOrPartition => Code::UnknownTopicOrPartition,
        Reason::NotFound | Reason::GroupTypeMismatch => Code::GroupIdNotFound,
        Reason::NonEmptyGroup => Code::NonEmptyGroup,
        _ => error.code,
    };
    Error { code, ..error }
}

/// Decodes a request that starts with the group and the member id. After them and `before` more bytes, version 2 has `N`
/// bytes that version 1 lacks. The guard has checked the lengths.
pub(crate) fn decode<R: Decodable, const N: usize>(
    body: &mut Bytes,
    version: i16,
    before: usize,
) -> Result<(R, [u8; N]), ConnectionError> {
    let mut inserted = [0; N];
    if version > BASE_VERSION {
        let mut rest = &body[..];
        skip_string(&mut rest);
        skip_string(&mut rest);
        let at = body.len() - rest.len() + before;
        inserted.copy_from_slice(&body[at..at + N]);
        *body = [&body[..at], &body[at + N..]].concat().into();
    }
    let request =
        R::decode(body, BASE_VERSION).map_err(|error| ConnectionError::Malformed(error.to_string()))?;
    Ok((request, inserted))
}

fn skip_string(rest: &mut &[u8]) {
    let mut length = 0usize;
    for shift in (0..35).step_by(7) {
        let byte = rest.get_u8();
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    rest.advance(length.saturating_sub(1));
}
