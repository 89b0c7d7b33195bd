//! Dry runs in the audit log.

use super::*;
use crate::node::tests::console::log;
use flotilla_proto::FILE_DESCRIPTOR_SET;
use prost_types::FileDescriptorSet;

/// The number of the `validate_only` field in the request of `call`.
fn validate_only_field(call: &str) -> Option<u32> {
    let name = format!("{}Request", call.split_once('/')?.1);
    let files = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap().file;
    let request = files.iter().flat_map(|file| &file.message_type).find(|message| message.name() == name)?;
    let field = request.field.iter().find(|field| field.name() == "validate_only")?;
    field.number().try_into().ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_audit_log_marks_every_dry_run() {
    const ONLY: &str = "about=\"dry run\"";
    const SUFFIX: &str = " (dry run)\"";
    let mut expected = [
        ("Admin/CreateTopic", ONLY),
        ("Admin/UpdateTopic", ONLY),
        ("Changes/Change", ONLY),
        ("Cluster/AddNode", SUFFIX),
        ("Cluster/DrainNode", SUFFIX),
        ("Cluster/FinishRestore", SUFFIX),
        ("Cluster/MoveReplicas", SUFFIX),
        ("Cluster/RemoveNode", SUFFIX),
        ("Cluster/ResetLogTime", ONLY),
        ("Cluster/RestoreTopic", SUFFIX),
        ("Cluster/UpdateBalancer", SUFFIX),
        ("Groups/SeekGroup", ONLY),
        ("Queue/Cancel", SUFFIX),
        ("Queue/CreateSchedule", SUFFIX),
        ("Queue/DeleteQueue", ONLY),
        ("Queue/PurgeDeadLetters", ONLY),
        ("Queue/ReplayDeadLetters", ONLY),
        ("Queue/Reschedule", SUFFIX),
        ("Schemas/RegisterSchema", ONLY),
    ]
    .into_iter();
    log::capture();
    let (dev, _) = strict(AuthMode::Required).await;
    let caller = token(&dev.node.broker, "planner", None).await;
    for calls::Row { call, mut request, .. } in calls::table() {
        let Some(field) = validate_only_field(call) else { continue };
        let (name, about) = expected.next().expect(call);
        assert_eq!(call, name);
        for dry_run in [true, false] {
            // In Protobuf, the last value of a field wins.
            prost::encoding::bool::encode(field, &dry_run, &mut request);
            let position = log::position();
            let result = code(&dev.channel, Some(&caller), call, &request).await;
            assert_eq!(result, Code::PermissionDenied, "{call}");
            let text = log::since(position);
            let line = text.lines().find(|line| line.contains("principal=planner call=")).expect(call);
            assert_eq!([line.contains("dry_run=true"), line.contains(about)], [dry_run; 2], "{line}");
        }
    }
    assert_eq!(expected.next(), None);
    dev.node.stop().await;
}
