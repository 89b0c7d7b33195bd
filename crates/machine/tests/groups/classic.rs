//! Kafka's classic protocol. The harness reloads the state from its rows after every command.

use super::{group, member, topic};
use crate::harness::Checked;
use bytes::Bytes;
use flotilla_machine::groups::classic::{
    self, Classic, Commit, Error, Identity, Join, JoinAs, Joined, Profile, Request, Response, State,
    SyncGroup, Ticket, Timeout,
};
use flotilla_machine::groups::{self, Answer, Command, Groups, OffsetCommit, Refusal, Subscription};
use flotilla_machine::{Command as Entry, Kind, Outcome, Shard, level};
use flotilla_types::error::Describe;
use flotilla_types::{
    FeatureLevel, GroupId, InstanceId, LogId, LogIndex, Offset, PartitionId, ProducerEpoch, ProducerId,
    Reason, Term, TopicId, TransactionalId,
};
use proptest::prelude::{ProptestConfig, proptest};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone)]
pub(super) struct World {
    shard: Checked,
    /// The most recent response to each ticket. By default, a member's number is its ticket.
    responses: BTreeMap<Ticket, Response>,
    timers: BTreeSet<Timeout>,
}

impl World {
    pub fn new() -> Self {
        Self { shard: Checked::new(Kind::Coordinator), responses: BTreeMap::new(), timers: BTreeSet::new() }
    }

    /// Member 0 is the leader, and member 1 a follower. Both are static if `is_static` is set.
    pub fn in_state(state: State, is_static: bool) -> Self {
        let mut world = Self::new();
        for (number, join_as) in [(0, JoinAs::New), (1, JoinAs::New), (0, JoinAs::Known)] {
            let mut join = join(number, join_as);
            join.profile.instance = instance(number).filter(|_| is_static);
            world.join(join);
        }
        if state != State::CompletingRebalance {
            world.send(sync(0, 2)).unwrap();
            world.send(sync(1, 2)).unwrap();
        }
        if state == State::PreparingRebalance {
            world.join(join(0, JoinAs::Known));
        }
        assert_eq!(world.status(), (state, 2, 2));
        world.responses.clear();
        world
    }

    pub fn apply(&mut self, command: Command) -> Result<Answer, Refusal> {
        let outcome = self.shard.apply(&Entry::Group(command)).unwrap().outcome;
        let Outcome::Group(outcome) = outcome else { panic!("{outcome:?}") };
        if let Ok(Answer::Classic(effects)) = &outcome.answer {
            self.responses.extend(effects.responses.clone());
            self.timers.retain(|timeout| !effects.stopped.contains(timeout));
            self.timers.extend(effects.started.iter().map(|(timeout, _)| timeout.clone()));
            assert!(self.timers.iter().eq(self.classic().timeouts().keys()));
        }
        outcome.answer
    }

    pub fn send(&mut self, request: Request) -> Result<Answer, Refusal> {
        self.apply(command(request))
    }

    fn join(&mut self, join: Join) {
        self.send(Request::Join(join)).unwrap();
    }

    /// The keys and values of the rows of this kind and all higher ones.
    pub fn rows_from(&self, kind: u8) -> Vec<u8> {
        let rows = self.shard.shard.rows().into_iter().filter(|(key, _)| key[0] >= kind);
        rows.flat_map(|(key, value)| key.into_iter().chain(value)).collect()
    }

    pub fn groups(&self) -> &Groups {
        self.shard.shard.coordinator().unwrap().groups()
    }

    pub fn classic(&self) -> &Classic {
        self.groups().classic(&group()).unwrap()
    }

    /// The state, the generation and the number of members.
    pub fn status(&self) -> (State, i32, usize) {
        (self.classic().state(), self.classic().generation(), self.classic().members().len())
    }

    fn joined(&self, ticket: Ticket) -> &Joined {
        let Response::Joined(joined) = &self.responses[&ticket] else { panic!("{:?}", self.responses) };
        joined
    }

    fn assignment(&self, ticket: Ticket) -> &[u8] {
        let Response::Synced(synced) = &self.responses[&ticket] else { panic!("{:?}", self.responses) };
        &synced.assignment
    }
}

fn command(request: Request) -> Command {
    Command::Classic { group: group(), request: Box::new(request), now: 0 }
}

fn instance(number: usize) -> Option<InstanceId> {
    InstanceId::new(&format!("i{number}")).ok()
}

pub(super) fn join(number: usize, join_as: JoinAs) -> Join {
    join_with(number, join_as, "a")
}

/// Each character is a protocol's name and its metadata.
fn join_with(number: usize, join_as: JoinAs, protocols: &str) -> Join {
    Join {
        ticket: number as Ticket,
        member: member(number),
        join_as,
        protocol_type: "t".to_owned(),
        profile: Profile {
            instance: None,
            client_id: "c".to_owned(),
            peer: "p".to_owned(),
            session_timeout_ms: 6,
            rebalance_timeout_ms: 9,
            protocols: protocols
                .chars()
                .map(|name| (name.to_string(), Bytes::from(name.to_string())))
                .collect(),
        },
        can_skip_assignment: false,
        members_max: 100,
    }
}

fn identity(number: usize, generation: i32) -> Identity {
    Identity { member: member(number).to_string(), instance: None, generation }
}

/// Only member 0 gets an assignment.
fn sync_of(number: usize, generation: i32) -> SyncGroup {
    SyncGroup {
        ticket: number as Ticket,
        identity: identity(number, generation),
        protocol_type: None,
        protocol: None,
        assignments: BTreeMap::from([(member(0), Bytes::from_static(b"x"))]),
    }
}

pub(super) fn sync(number: usize, generation: i32) -> Request {
    Request::Sync(sync_of(number, generation))
}

fn leave(number: usize) -> Request {
    Request::Leave(vec![(member(number).to_string(), None)])
}

fn offsets() -> Vec<OffsetCommit> {
    let (topic, partition) = (TopicId(1), PartitionId(0));
    vec![OffsetCommit { topic, partition, offset: Offset(5), leader_epoch: None, metadata: String::new() }]
}

fn commit(identity: Identity) -> Request {
    Request::Commit(Commit { identity, offsets: offsets(), cleared: Vec::new() })
}

#[test]
fn a_transactional_commit_is_checked_only_if_it_names_a_member() {
    for state in [State::PreparingRebalance, State::CompletingRebalance, State::Stable] {
        for (identity, expected) in [
            (Identity { member: String::new(), instance: None, generation: -1 }, None),
            (identity(0, 2), None),
            (identity(0, 1), Some(Error::IllegalGeneration)),
            (identity(0, -1), Some(Error::IllegalGeneration)),
            (identity(5, 2), Some(Error::UnknownMemberId)),
            (Identity { instance: instance(1), ..identity(0, 2) }, Some(Error::FencedInstanceId)),
        ] {
            let mut world = World::in_state(state, true);
            let (transaction, producer, epoch) =
                (TransactionalId::new("t").unwrap(), ProducerId(7), ProducerEpoch(0));
            let commit = Box::new(classic::PendingCommit {
                transaction,
                producer,
                epoch,
                identity,
                offsets: offsets(),
            });
            let pending = Command::CommitKafkaPending { group: group(), commit, now: 0 };
            assert_eq!(world.apply(pending.clone()).err(), expected.map(Refusal::Classic), "{state:?}");
            let marker = Command::EndTransaction { group: group(), producer, epoch, commit: true, now: 0 };
            assert_eq!(
                world.apply(marker),
                Ok(Answer::TransactionEnded { offsets: u32::from(expected.is_none()) })
            );
            assert!(matches!(world.apply(pending), Err(Refusal::TransactionOver { .. })));
        }
    }
}

#[test]
fn a_rebalance_waits_for_members_and_reserved_ids_and_then_for_the_leader() {
    let mut world = World::new();
    world.join(join(0, JoinAs::Unconfirmed));
    world.join(join(1, JoinAs::Unconfirmed));
    assert_eq!(
        (&world.responses[&1], world.status()),
        (&Response::MemberIdRequired(member(1)), (State::Empty, 0, 0))
    );
    world.join(join(1, JoinAs::Known));
    assert_eq!(world.timers, BTreeSet::from([Timeout::Session(member(0)), Timeout::Join(0)]));
    world.join(join(0, JoinAs::Known));
    assert_eq!(
        (&world.joined(0).leader, world.joined(0).members.len(), world.joined(1).members.len()),
        (&member(1), 0, 2)
    );
    world.responses.clear();
    world.send(sync(0, 1)).unwrap();
    assert!(world.responses.is_empty());
    world.send(sync(1, 1)).unwrap();
    assert_eq!((world.assignment(0), world.assignment(1)), (&b"x"[..], &b""[..]));
    assert_eq!((world.status(), world.timers.len()), ((State::Stable, 1, 2), 2));
}

#[test]
fn members_elect_a_protocol_that_all_support() {
    for (members, elected) in [("ab ba ba", "b"), ("ab ba", "a"), ("ab ab b", "b"), ("abc cb acb", "c")] {
        let mut world = World::new();
        let members: Vec<&str> = members.split(' ').collect();
        for (number, protocols) in members.iter().enumerate() {
            world.join(join_with(number, JoinAs::New, protocols));
        }
        world.join(join_with(0, JoinAs::Known, members[0]));
        assert_eq!(world.joined(0).protocol, elected, "{members:?}");
        assert!(world.joined(0).members.iter().all(|member| member.metadata == elected));
    }
}

#[test]
fn each_request_has_the_result_of_kafka_in_each_state() {
    use Error::{IllegalGeneration, InconsistentGroupProtocol, RebalanceInProgress, UnknownMemberId};
    use State::{CompletingRebalance as Completing, PreparingRebalance as Preparing, Stable};
    let unchanged = [Ok((Preparing, 2, 2)), Ok((Completing, 2, 2)), Ok((Stable, 2, 2))];
    let [preparing, completing, stable] = unchanged;
    let (next, shrinking) = (Ok((Completing, 3, 2)), Ok((Preparing, 2, 1)));
    let alone = Ok((Completing, 3, 1));
    let known = |number| Request::Join(join(number, JoinAs::Known));
    let new = || join(2, JoinAs::New);
    let other = || Some("other".to_owned());
    let cases = [
        (known(0), [preparing, completing, preparing]),
        (known(1), [next, completing, stable]),
        // A cooperative member joins with other metadata after it has revoked partitions.
        (Request::Join(join_with(1, JoinAs::Known, "ab")), [next, preparing, preparing]),
        (known(2), [Err(UnknownMemberId); 3]),
        (Request::Join(new()), [Ok((Preparing, 2, 3)); 3]),
        (Request::Join(join(2, JoinAs::Unconfirmed)), unchanged),
        (Request::Join(Join { members_max: 2, ..new() }), [Err(Error::GroupMaxSizeReached); 3]),
        (Request::Join(Join { protocol_type: "u".to_owned(), ..new() }), [Err(InconsistentGroupProtocol); 3]),
        (Request::Join(join_with(2, JoinAs::New, "b")), [Err(InconsistentGroupProtocol); 3]),
        (Request::Join(join_with(2, JoinAs::New, "")), [Err(InconsistentGroupProtocol); 3]),
        (sync(0, 2), [Err(RebalanceInProgress), stable, stable]),
        (sync(1, 2), [Err(RebalanceInProgress), completing, stable]),
        (sync(0, 1), [Err(IllegalGeneration); 3]),
        (sync(2, 2), [Err(UnknownMemberId); 3]),
        (
            Request::Sync(SyncGroup { protocol: other(), ..sync_of(0, 2) }),
            [Err(InconsistentGroupProtocol); 3],
        ),
        (
            Request::Sync(SyncGroup { protocol_type: other(), ..sync_of(0, 2) }),
            [Err(InconsistentGroupProtocol); 3],
        ),
        (leave(0), [shrinking; 3]),
        (leave(1), [alone, shrinking, shrinking]),
        (leave(2), unchanged),
        (Request::Expire(Timeout::Session(member(0))), [preparing, shrinking, shrinking]),
        (Request::Expire(Timeout::Session(member(1))), [alone, shrinking, shrinking]),
        (Request::Expire(Timeout::Join(2)), [alone, completing, stable]),
        (Request::Expire(Timeout::Sync(2)), [preparing, Ok((State::Empty, 3, 0)), stable]),
        (Request::Expire(Timeout::Join(1)), unchanged),
        (Request::Expire(Timeout::Sync(1)), unchanged),
        (commit(identity(1, 2)), [preparing, Err(RebalanceInProgress), stable]),
        (commit(identity(1, 1)), [Err(IllegalGeneration); 3]),
        (commit(identity(1, 3)), [Err(IllegalGeneration); 3]),
        (commit(Identity { member: String::new(), ..identity(1, -1) }), [Err(UnknownMemberId); 3]),
    ];
    for (request, results) in cases {
        for (state, expected) in [Preparing, Completing, Stable].into_iter().zip(results) {
            let mut world = World::in_state(state, false);
            let before = world.groups().clone();
            let result = world.send(request.clone()).map(|_| world.status());
            assert_eq!(result, expected.map_err(Refusal::Classic), "{request:?} in {state:?}");
            assert!(result.is_ok() || *world.groups() == before);
        }
    }
}

#[test]
fn a_static_member_replaces_and_fences_its_predecessor() {
    let restart = |can_skip_assignment| {
        let mut join = Join { can_skip_assignment, ..join(2, JoinAs::Unconfirmed) };
        join.profile.instance = instance(0);
        join
    };
    for (can_skip, leader, members) in [(true, 2, 2), (false, 0, 0)] {
        let mut world = World::in_state(State::Stable, true);
        world.join(restart(can_skip));
        let joined = world.joined(2);
        assert_eq!(
            (joined.skip_assignment, &joined.leader, joined.members.len()),
            (can_skip, &member(leader), members)
        );
        world.send(sync(2, 2)).unwrap();
        assert_eq!((world.assignment(2), world.status()), (&b"x"[..], (State::Stable, 2, 2)));
        let old = || Identity { instance: instance(0), ..identity(0, 2) };
        for request in [
            commit(old()),
            Request::Sync(SyncGroup { identity: old(), ..sync_of(0, 2) }),
            Request::Join(Join { member: member(0), join_as: JoinAs::Known, ..restart(can_skip) }),
        ] {
            assert_eq!(world.send(request), Err(Refusal::Classic(Error::FencedInstanceId)));
        }
    }
    for (state, ticket, error) in [
        (State::PreparingRebalance, 0, Error::FencedInstanceId),
        (State::CompletingRebalance, 1, Error::RebalanceInProgress),
    ] {
        let mut world = World::in_state(state, true);
        world.send(sync(1, 2)).ok();
        world.join(restart(true));
        assert_eq!(world.responses, BTreeMap::from([(ticket, Response::Failed(error))]));
        assert_eq!(world.status(), (State::PreparingRebalance, 2, 2));
    }
}

#[test]
fn an_absent_static_member_outlasts_the_join_phase_until_it_is_removed() {
    let mut world = World::in_state(State::Stable, true);
    world.join(join(2, JoinAs::New));
    world.send(Request::Expire(Timeout::Join(2))).unwrap();
    assert_eq!((&world.joined(2).leader, world.joined(2).members.len()), (&member(2), 3));
    let members = [("", 0), ("", 0), ("m2", 1)].map(|(id, number)| (id.to_owned(), instance(number)));
    let Ok(Answer::Classic(effects)) = world.send(Request::Leave(members.to_vec())) else {
        panic!("the leave failed")
    };
    assert_eq!(effects.left, [Ok(()), Err(Error::UnknownMemberId), Err(Error::FencedInstanceId)]);
    world.send(Request::Expire(Timeout::Join(3))).unwrap();
    assert_eq!(world.status(), (State::PreparingRebalance, 3, 1), "no member can lead");
    world.send(Request::Expire(Timeout::Session(member(1)))).unwrap();
    assert_eq!((world.status(), world.timers.len()), ((State::Empty, 4, 0), 0));
}

#[test]
fn other_commands_require_a_group_without_classic_members() {
    let grpc_join = Command::Join(Box::new(groups::Join {
        group: group(),
        member: member(9),
        instance: None,
        holder_gone: false,
        subscription: Subscription { topics: BTreeSet::from([topic(0)]), ..Subscription::default() },
        peer: String::new(),
        members_max: 9,
        metadata: groups::TopicMetadata::default(),
        now: 0,
    }));
    let (now, filter) = (0, Some("f".to_owned()));
    for (command, reason, excludes_classic) in [
        (grpc_join, Reason::GroupTypeMismatch, true),
        (Command::Configure { group: group(), paused_until: Some(9), now }, Reason::NonEmptyGroup, true),
        (Command::SetFilter { group: group(), filter, create: true, now }, Reason::NonEmptyGroup, true),
        (Command::Seek { group: group(), offsets: offsets(), now }, Reason::NonEmptyGroup, false),
        (
            Command::Commit { group: group(), member: None, number: 0, offsets: offsets(), now },
            Reason::NonEmptyGroup,
            false,
        ),
        (Command::Delete { group: group(), force: false, now }, Reason::NonEmptyGroup, false),
    ] {
        let mut world = World::in_state(State::Stable, false);
        assert_eq!(world.apply(command.clone()).unwrap_err().describe().reason, reason, "{command:?}");
        world.send(leave(0)).unwrap();
        world.send(leave(1)).unwrap();
        world.apply(command.clone()).unwrap();
        let rejection =
            world.send(Request::Join(join(0, JoinAs::New))).err().map(|error| error.describe().reason);
        assert_eq!(rejection, excludes_classic.then_some(Reason::GroupTypeMismatch), "{command:?}");
    }
}

#[test]
fn a_group_with_members_does_not_expire_but_can_be_deleted_by_force() {
    let mut world = World::in_state(State::Stable, false);
    world.send(commit(identity(0, 2))).unwrap();
    let mut deleted = world.clone();
    deleted.apply(Command::Delete { group: group(), force: true, now: 0 }).unwrap();
    assert_eq!(deleted.send(commit(identity(0, 2))), Err(Refusal::Classic(Error::IllegalGeneration)));
    for (leaving, now, remaining) in [(0, 100, 1), (1, 110, 1), (2, 111, 0)] {
        world.send(leave(leaving)).unwrap();
        world.apply(Command::ExpireOffsets { retention_ms: 10, now }).unwrap();
        assert_eq!(world.groups().len(), remaining, "at {now}");
    }
}

fn join_of_size(number: usize, bytes: usize) -> Request {
    let mut join = join(number, JoinAs::New);
    join.profile.protocols[0].1 = Bytes::from(vec![0_u8; bytes - 1]);
    Request::Join(join)
}

#[test]
fn requests_have_size_limits() {
    fn assign(sizes: &[usize]) -> Request {
        let all =
            sizes.iter().enumerate().map(|(number, size)| (member(number), Bytes::from(vec![0_u8; *size])));
        Request::Sync(SyncGroup { assignments: all.collect(), ..sync_of(0, 1) })
    }
    type Build = fn(usize) -> Request;
    let cases: [(usize, Build); 8] = [
        (classic::MEMBER_MAX_BYTES, |size| join_of_size(0, size)),
        (classic::PROTOCOLS_MAX, |count| Request::Join(join_with(0, JoinAs::New, &"a".repeat(count)))),
        (255, |len| Request::Join(Join { protocol_type: "t".repeat(len), ..join(0, JoinAs::New) })),
        (255, |len| commit(Identity { member: "m".repeat(len), ..identity(0, 1) })),
        (classic::MEMBER_MAX_BYTES, |size| assign(&[size])),
        (classic::SYNC_MAX_BYTES, |size| assign(&[vec![size / 8; 8], vec![size % 8]].concat())),
        (10_000, |count| assign(&vec![0; count])),
        (10_000, |count| Request::Leave(vec![(String::new(), None); count])),
    ];
    for (limit, build) in cases {
        assert_eq!(build(limit).check(), Ok(()));
        let message = build(limit + 1).check().unwrap_err().to_string();
        assert!(message.ends_with(&format!("is {}, limit {limit}", limit + 1)), "{message}");
    }
}

#[test]
fn groups_and_coordinators_have_size_limits() {
    let mut shard = Shard::new(Kind::Coordinator);
    let mut limits = Vec::new();
    for number in 0..68_usize {
        let group = GroupId::new(&format!("g{}", number / 16)).unwrap();
        let request = Box::new(join_of_size(number, classic::MEMBER_MAX_BYTES));
        let at = LogId { term: Term(1), index: LogIndex(number as u64 + 1) };
        let applied = shard.apply(at, &Entry::Group(Command::Classic { group, request, now: 0 })).unwrap();
        if let Outcome::Group(outcome) = applied.outcome
            && let Err(Refusal::TooLarge { limit, .. }) = outcome.answer
        {
            limits.push((number, limit));
        }
    }
    assert_eq!(limits[..4], [15, 31, 47, 63].map(|number| (number, classic::GROUP_MAX_BYTES)));
    assert_eq!(limits[4..], [(67, classic::COORDINATOR_MAX_BYTES)]);
}

pub(super) fn assert_hex(actual: &[u8], expected: &str) {
    let digits = expected.replace(' ', "");
    let bytes = (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap());
    assert_eq!(actual, bytes.collect::<Vec<_>>(), "{expected}");
}

#[test]
fn commands_and_rows_keep_their_bytes() {
    let (ticket, id) = ("00".repeat(16), "020000006d30");
    let profile = "00 0100000063 0100000070 06000000 09000000 01000000 0100000061 0100000061";
    let clear = Commit {
        identity: identity(0, -1),
        offsets: Vec::new(),
        cleared: vec![(TopicId(1), PartitionId(2))],
    };
    let expire = Request::ExpireTopics { generation: 1, subscribed: BTreeSet::new(), retention_ms: 2 };
    for (request, fields) in [
        (
            Request::Join(join(0, JoinAs::New)),
            format!("01 {ticket} {id} 02 0100000074 {profile} 00 64000000"),
        ),
        (sync(0, 1), format!("02 {ticket} {id} 00 01000000 00 00 01000000 {id} 0100000078")),
        (leave(0), format!("03 01000000 {id} 00")),
        (Request::Expire(Timeout::Session(member(0))), format!("04 {id}")),
        (Request::Expire(Timeout::Join(1)), "05 01000000".to_owned()),
        (Request::Expire(Timeout::Sync(1)), "06 01000000".to_owned()),
        (Request::Commit(clear), format!("07 {id} 00 ffffffff 00000000 01000000 0100000000000000 02000000")),
        (expire, "08 01000000 00000000 0200000000000000".to_owned()),
    ] {
        let entry = Entry::Group(command(request));
        let bytes = entry.encode();
        assert_hex(&bytes, &format!("01 51 0100000067 {fields} 0000000000000000"));
        assert_eq!(
            (Entry::decode(&bytes).unwrap(), level::of_command(&bytes)),
            (entry, FeatureLevel::OLDEST)
        );
    }
    let mut world = World::new();
    world.join(join(0, JoinAs::New));
    world.send(sync(0, 1)).unwrap();
    world.join(join(1, JoinAs::Unconfirmed));
    let expected = format!(
        "4b67 01 03 01000000 0100000074 0100000061 01 {id} 4c67006d30 01 {profile} 4d67006d30 01 00 01 \
         4e67006d30 01 0100000078 4f67006d31 01 06000000"
    );
    assert_hex(&world.rows_from(75), &expected);
}

/// Applies arbitrary requests, and then only timeouts.
fn run(steps: Vec<(u8, usize, usize)>) {
    let mut world = World::in_state(State::Stable, false);
    let mut accepted = BTreeSet::new();
    for (ticket, (kind, number, choice)) in (0_u128..).zip(steps) {
        let request = match kind {
            0..=3 => {
                let join_as =
                    [JoinAs::Known, JoinAs::Known, JoinAs::New, JoinAs::Unconfirmed][usize::from(kind)];
                let mut join = join_with(number, join_as, ["a", "ab", "ba", "b"][choice]);
                join.profile.instance = instance(0).filter(|_| number > 2);
                Request::Join(Join { ticket, members_max: 3, ..join })
            }
            4..=5 => Request::Sync(SyncGroup { ticket, ..sync_of(number, world.status().1) }),
            6 => leave(number),
            _ => Request::Expire(world.timers.iter().nth(choice).cloned().unwrap_or(Timeout::Join(0))),
        };
        if world.send(request).is_ok() && kind <= 5 {
            accepted.insert(ticket);
        }
        let classic = world.classic();
        let waiting = classic.members().values().filter(|member| member.is_waiting()).count();
        assert_eq!(accepted.len(), world.responses.len() + waiting);
        assert_eq!(classic.state() == State::Empty, classic.members().is_empty());
        if classic.state() != State::PreparingRebalance {
            assert!(classic.members().values().all(|member| member.metadata(classic.protocol()).is_some()));
        }
    }
    for _ in 0..10 {
        for timeout in world.timers.clone() {
            world.send(Request::Expire(timeout)).unwrap();
        }
    }
    assert_eq!((world.status().0, world.timers.len()), (State::Empty, 0));
    assert!(world.responses.keys().eq(&accepted));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn every_accepted_request_gets_a_response(steps in proptest::collection::vec((0..8_u8, 0..5_usize, 0..4_usize), 0..80)) {
        run(steps);
    }
}
