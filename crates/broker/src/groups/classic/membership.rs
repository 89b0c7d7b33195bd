//! Joins, syncs, heartbeats and leaves. Only heartbeats are served without a log entry.

use super::MembershipError::{InconsistentGroupProtocol, RebalanceInProgress, UnknownMemberId};
use super::sessions::after;
use super::{Error, Identity, Join, Joined, State, SyncGroup, Synced};
use crate::context::Context;
use crate::groups::lead::look;
use crate::groups::memory::Memory;
use crate::groups::{GroupCoordinator, instead};
use flotilla_machine::groups::classic::{self as rules, JoinAs, Profile, Request, Response, Ticket, Timeout};
use flotilla_machine::groups::{Answer, Command, Group, TEXT_MAX};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::limits::MEMBER_ID_MAX_LEN;
use flotilla_types::{GroupId, InstanceId, MemberId, Reason, ShardId, text};
use std::time::Duration;
use tokio::sync::oneshot;

/// Unregisters a waiting request when it fails or is canceled.
struct Waiting<'a> {
    memory: &'a Memory,
    shard: ShardId,
    key: (GroupId, Ticket),
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.memory.classic(self.shard, |sessions| sessions.waiting.remove(&self.key));
    }
}

impl GroupCoordinator {
    pub async fn join_classic(
        &self,
        context: &Context,
        mut join: Join,
        reservation: impl Send,
    ) -> Result<Joined, Error> {
        let group = join.group.clone();
        // The reason has no size limit, so it is not kept during the wait.
        if let Some(reason) = join.reason.take().filter(|reason| !reason.is_empty()) {
            let reason = sanitize(&reason, TEXT_MAX);
            tracing::debug!(%group, reason, client = %context.client, "Kafka member is joining");
        }
        let result = self.try_join_classic(context, join, reservation).await;
        result.inspect_err(|error| log_rejection(context, &group, error)).map_err(|error| match error {
            Error::Other(failure) if failure.reason == Reason::GroupTypeMismatch => {
                Error::Membership(InconsistentGroupProtocol)
            }
            other => other,
        })
    }

    async fn try_join_classic(
        &self,
        context: &Context,
        join: Join,
        reservation: impl Send,
    ) -> Result<Joined, Error> {
        let (config, requested) =
            (&self.config.groups, Duration::from_millis(join.session_timeout_ms.max(0) as u64));
        if !(config.session_timeout_min..=config.session_timeout_max).contains(&requested) {
            return Err(Error::InvalidSessionTimeout);
        }
        let shard = self.coordinator(&join.group)?;
        let is_available = self.check_name(&shard, &join.group, instead::OF_JOIN).await;
        is_available.map_err(|error| Error::Other(error.describe()))?;
        let ticket = self.ticket(&shard);
        let (member, join_as) = if join.member.is_empty() {
            let prefix = join.instance.as_ref().map_or(join.client_id.as_str(), InstanceId::as_str);
            (
                member_id(prefix, ticket),
                if join.require_member_id { JoinAs::Unconfirmed } else { JoinAs::New },
            )
        } else {
            (join.member, JoinAs::Known)
        };
        let session_timeout_ms = join.session_timeout_ms as u32;
        let rebalance_timeout_ms =
            if join.rebalance_timeout_ms > 0 { join.rebalance_timeout_ms as u32 } else { session_timeout_ms };
        let request = rules::Join {
            ticket,
            member: MemberId::new(&member).map_err(|_| UnknownMemberId)?,
            join_as,
            protocol_type: join.protocol_type,
            profile: Profile {
                instance: join.instance,
                client_id: sanitize(&join.client_id, TEXT_MAX),
                peer: sanitize(&context.client, TEXT_MAX),
                session_timeout_ms,
                rebalance_timeout_ms,
                protocols: join.protocols,
            },
            can_skip_assignment: join.can_skip_assignment,
            members_max: self.config.groups.members_max,
        };
        if self.is_mixable(&shard, &join.group) {
            return Box::pin(self.join_mixed(context, &shard, &join.group, request)).await;
        }
        self.delay_first_rebalance(&shard, &join.group, &request).await;
        let response =
            self.await_response(&shard, &join.group, ticket, Request::Join(request), reservation).await;
        // A KIP-848 member has joined in the meantime, and the client's retry joins the mixed group.
        if matches!(response, Err(Error::Other(_))) && self.is_mixable(&shard, &join.group) {
            return Err(RebalanceInProgress.into());
        }
        let Response::Joined(joined) = response? else { return Err(Error::unexpected()) };
        self.renew_session(&shard, &join.group, &member);
        Ok(joined)
    }

    /// Before the first member of an empty group joins, reserves a member id that no client receives. The rebalance waits
    /// for it until its session, which is the delay, expires.
    async fn delay_first_rebalance(&self, shard: &Shard, group: &GroupId, first: &rules::Join) {
        let delay_ms =
            u32::try_from(self.config.groups.initial_rebalance_delay.as_millis()).unwrap_or(u32::MAX);
        let session_timeout_ms = delay_ms.min(first.profile.rebalance_timeout_ms);
        let is_vacant = || {
            look(shard, |groups| groups.classic(group).is_none_or(rules::Classic::is_vacant)).unwrap_or(false)
        };
        if session_timeout_ms == 0 || first.join_as == JoinAs::Known || !is_vacant() {
            return;
        }
        let ticket = self.ticket(shard);
        let Ok(member) = MemberId::new(&member_id("initial-delay", ticket)) else { return };
        let profile = Profile { instance: None, session_timeout_ms, ..first.profile.clone() };
        let reserve = rules::Join { ticket, member, join_as: JoinAs::Unconfirmed, profile, ..first.clone() };
        // The join that follows reports any error.
        self.propose_classic(shard, group, Request::Join(reserve)).await.ok();
    }

    pub async fn sync_classic(
        &self,
        context: &Context,
        sync: SyncGroup,
        reservation: impl Send,
    ) -> Result<Synced, Error> {
        let shard = self.coordinator(&sync.group)?;
        if look(&shard, |groups| groups.get(&sync.group).is_some_and(Group::is_mixed))? {
            return Box::pin(self.sync_mixed(&shard, sync)).await;
        }
        let SyncGroup { group, identity, protocol_type, protocol, assignments } = sync;
        let (ticket, member) = (self.ticket(&shard), identity.member.clone());
        let assignments = assignments
            .into_iter()
            .filter_map(|(id, bytes)| Some((MemberId::new(&id).ok()?, bytes)))
            .collect();
        let request =
            Request::Sync(rules::SyncGroup { ticket, identity, protocol_type, protocol, assignments });
        let response = self.await_response(&shard, &group, ticket, request, reservation).await;
        let response = response.inspect_err(|error| log_rejection(context, &group, error))?;
        let Response::Synced(synced) = response else { return Err(Error::unexpected()) };
        self.renew_session(&shard, &group, &member);
        Ok(synced)
    }

    pub async fn classic_heartbeat(&self, group: &GroupId, identity: &Identity) -> Result<(), Error> {
        let shard = self.coordinator(group)?;
        // A deposed leader would keep a removed member consuming, or reject a member that joined elsewhere.
        self.confirm(group, &shard).await?;
        let must_rejoin = look(&shard, |groups| -> Result<bool, rules::Error> {
            let group = groups.get(group).ok_or(UnknownMemberId)?;
            match group.classic() {
                Some(classic) => {
                    classic.check(identity).map(|_| classic.state() == State::PreparingRebalance)
                }
                None => group.check_classic(identity).map(|(_, member, _)| member.must_rejoin()),
            }
        })??;
        self.renew_session(&shard, group, &identity.member);
        if must_rejoin { Err(Error::Membership(RebalanceInProgress)) } else { Ok(()) }
    }

    pub async fn leave_classic(
        &self,
        group: &GroupId,
        members: Vec<(String, Option<InstanceId>)>,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let shard = self.coordinator(group)?;
        let count = members.len();
        let outcome = match self.propose_classic(&shard, group, Request::Leave(members)).await {
            // There is no such classic group.
            Err(Error::Membership(UnknownMemberId)) => {
                return Ok(vec![Err(Error::Membership(UnknownMemberId)); count]);
            }
            result => result?,
        };
        let Answer::Classic(effects) = outcome else { return Err(Error::unexpected()) };
        Ok(effects.left.into_iter().map(|result| result.map_err(Error::from)).collect())
    }

    pub(super) async fn propose_classic(
        &self,
        shard: &Shard,
        group: &GroupId,
        request: Request,
    ) -> Result<Answer, Error> {
        request.check()?;
        let command =
            Command::Classic { group: group.clone(), request: Box::new(request), now: self.clock.wall() };
        Ok(self.decide(group, shard, command).await?.answer?)
    }

    /// Proposes a request, and waits until a command responds to its ticket or this node loses the leadership.
    async fn await_response(
        &self,
        shard: &Shard,
        group: &GroupId,
        ticket: Ticket,
        request: Request,
        reservation: impl Send,
    ) -> Result<Response, Error> {
        let (sender, receiver) = oneshot::channel();
        let waiting = Waiting { memory: &self.local.memory, shard: shard.id(), key: (group.clone(), ticket) };
        let registered = waiting.memory.classic(shard.id(), |sessions| {
            sessions.waiting.insert(waiting.key.clone(), sender);
        });
        registered.ok_or_else(|| self.elsewhere(group))?;
        self.propose_classic(shard, group, request).await?;
        // What remains of the request is in the state machine, which has its own size limits.
        drop(reservation);
        match receiver.await.map_err(|_| self.elsewhere(group))? {
            Response::MemberIdRequired(member) => Err(Error::MemberIdRequired(member)),
            Response::Failed(error) => Err(error.into()),
            response => Ok(response),
        }
    }

    pub(super) fn renew_session(&self, shard: &Shard, group: &GroupId, member: &str) {
        let found = look(shard, |groups| {
            let (id, member) = groups.classic(group)?.members().get_key_value(member)?;
            Some((Timeout::Session(id.clone()), member.profile().session_timeout_ms))
        });
        let Ok(Some((session, timeout_ms))) = found else {
            return self.renew_mixed_session(shard, group, member);
        };
        let (deadline, wall) = (after(self.clock.monotonic(), timeout_ms), self.clock.wall());
        let timer = (group.clone(), session);
        if self.local.memory.classic(shard.id(), |sessions| sessions.renew(timer, deadline, wall))
            == Some(true)
        {
            self.local.nudge();
        }
    }

    /// Includes the term, so that leaders with the same random seed issue different tickets.
    pub(in crate::groups) fn ticket(&self, shard: &Shard) -> Ticket {
        let low = self.random.bits() ^ shard.leadership().term.get();
        (u128::from(self.random.bits()) << 64) | u128::from(low)
    }
}

/// `PREFIX-UUID`, as in Kafka. Some clients recognize a static leader by the prefix.
pub(crate) fn member_id(prefix: &str, unique: u128) -> String {
    let mut suffix = format!("{unique:032x}");
    for position in [20, 16, 12, 8, 0] {
        suffix.insert(position, '-');
    }
    format!("{}{suffix}", sanitize(prefix, MEMBER_ID_MAX_LEN - suffix.len()))
}

/// Truncates a client's text, and replaces its control characters.
pub(crate) fn sanitize(value: &str, max_bytes: usize) -> String {
    value[..value.floor_char_boundary(max_bytes)].replace(text::is_unsafe, "_")
}

/// Kafka's group responses have no error message, so permanent errors are explained in the log.
fn log_rejection(context: &Context, group: &GroupId, error: &Error) {
    let Error::Other(failure) = error else { return };
    if matches!(failure.reason, Reason::GroupTypeMismatch | Reason::InvalidArgument | Reason::QuotaExceeded) {
        tracing::warn!(%group, %error, client = %context.client, "rejected a Kafka group member");
    }
}
