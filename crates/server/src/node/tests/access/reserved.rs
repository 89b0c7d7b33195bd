//! Every call is implemented, and reserved fields and unknown enum values are rejected instead of ignored.

use super::*;
use v1::topic_config::Flush;

/// The method and its encoded request.
type Call = (&'static str, Vec<u8>);

const UNKNOWN: i32 = 99;

fn with<T: Default>(change: impl FnOnce(&mut T)) -> T {
    let mut message = T::default();
    change(&mut message);
    message
}

/// A valid request from the table of calls, with one change.
fn changed<T: Message + Default>(call: &'static str, change: impl FnOnce(&mut T)) -> Call {
    let row = calls::table().into_iter().rfind(|row| row.call == call).unwrap();
    let mut request = T::decode(&row.request[..]).unwrap();
    change(&mut request);
    (call, request.encode_to_vec())
}

fn create_topic(change: fn(&mut v1::TopicConfig)) -> Call {
    changed("Admin/CreateTopic", |r: &mut v1::CreateTopicRequest| {
        r.topic.as_mut().unwrap().config = Some(with(change));
    })
}

fn update_topic(change: fn(&mut v1::TopicConfig)) -> Call {
    changed("Admin/UpdateTopic", |r: &mut v1::UpdateTopicRequest| {
        r.topic.as_mut().unwrap().config = Some(with(change));
        r.update_mask = calls::mask("config");
    })
}

fn acl(change: fn(&mut v1::Acl)) -> Call {
    changed("Admin/CreateAcl", |r: &mut v1::CreateAclRequest| change(r.acl.as_mut().unwrap()))
}

fn heartbeat(change: fn(&mut v1::HeartbeatRequest)) -> Call {
    changed("Groups/Heartbeat", change)
}

fn consume(change: fn(&mut v1::consume_request::Open)) -> Call {
    let request = Some(v1::consume_request::Request::Open(with(change)));
    ("Log/Consume", v1::ConsumeRequest { request }.encode_to_vec())
}

/// Each use of a reserved field, with the alternative that its error must name.
fn reserved() -> Vec<(Call, &'static str)> {
    let quota = changed("Admin/SetQuota", |r: &mut v1::SetQuotaRequest| {
        r.quota.as_mut().unwrap().client_id.push('c');
    });
    vec![
        (create_topic(|config| config.set_flush(Flush::Periodic)), "FLUSH_BEFORE_ACK"),
        (update_topic(|config| config.set_flush(Flush::Periodic)), "FLUSH_BEFORE_ACK"),
        (acl(|acl| acl.deny = true), "use ChangeAcls"),
        (quota, "use SetQuotaEntry"),
        (heartbeat(|r| r.set_group_type(v1::GroupType::Queue)), "Queue.Receive"),
        (consume(|open| open.group_id.push('g')), "Groups.Heartbeat"),
        (consume(|open| open.member_id.push('m')), "Groups.Heartbeat"),
        (consume(|open| open.member_epoch = 1), "Groups.Heartbeat"),
    ]
}

/// Enum values of a newer API. Those of batches and settlements fail per item, and are tested with their calls.
fn unknown() -> Vec<Call> {
    vec![
        create_topic(|config| config.cleanup = UNKNOWN),
        create_topic(|config| config.flush = UNKNOWN),
        create_topic(|config| config.schema_check = UNKNOWN),
        acl(|acl| acl.resource_type = UNKNOWN),
        changed("Admin/CheckAccess", |r: &mut v1::CheckAccessRequest| r.resource_type = UNKNOWN),
        changed("Cluster/UpdateFeatures", |r: &mut v1::UpdateFeaturesRequest| r.action = UNKNOWN),
        heartbeat(|r| r.group_type = UNKNOWN),
        heartbeat(|r| r.leave = Some(UNKNOWN)),
        changed("Groups/ListGroups", |r: &mut v1::ListGroupsRequest| r.group_types.push(UNKNOWN)),
        changed("Groups/UpdateGroup", |r: &mut v1::UpdateGroupRequest| {
            r.group.as_mut().unwrap().queue_policy.as_mut().unwrap().order = UNKNOWN;
        }),
        consume(|open| open.isolation_level = UNKNOWN),
        changed("Log/Fetch", |r: &mut v1::FetchRequest| r.isolation_level = UNKNOWN),
        changed("Log/ListOffsets", |r: &mut v1::ListOffsetsRequest| r.isolation_level = UNKNOWN),
        changed("Queue/Receive", |r: &mut v1::ReceiveRequest| {
            if let Some(v1::receive_request::Request::Open(open)) = &mut r.request {
                open.probe = UNKNOWN;
            }
        }),
        changed("Queue/ReplayDeadLetters", |r: &mut v1::ReplayDeadLettersRequest| r.mode = UNKNOWN),
        changed("Schemas/CheckCompatibility", |r: &mut v1::CheckCompatibilityRequest| {
            r.compatibility = UNKNOWN;
        }),
        changed("Schemas/RegisterSchema", |r: &mut v1::RegisterSchemaRequest| {
            r.schema.as_mut().unwrap().format = UNKNOWN;
        }),
        changed("Schemas/UpdateSubject", |r: &mut v1::UpdateSubjectRequest| {
            r.subject.as_mut().unwrap().compatibility = UNKNOWN;
        }),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_unknown_values_are_unimplemented() {
    let dev = dev().await;
    topic(&dev.node.broker, "t").await;
    let mut rejected: Vec<_> =
        reserved().into_iter().map(|(call, hint)| (call, Code::InvalidArgument, hint)).collect();
    rejected.extend(unknown().into_iter().map(|call| (call, Code::Unimplemented, "is 99")));
    for ((call, request), expected, hint) in rejected {
        let status = ask(&dev.channel, None, call, &request).await.expect_err(call);
        assert_eq!(status.code(), expected, "{call}: {status:?}");
        assert!(status.message().contains(hint), "{call}: {status:?}");
    }

    let table = calls::table();
    for call in calls::of_the_contract() {
        assert!(table.iter().any(|row| row.call == call), "{call} has no request");
    }
    for calls::Row { call, request, .. } in &table {
        assert_ne!(code(&dev.channel, None, call, request).await, Code::Unimplemented, "{call}");
    }
}
