//! Commands whose data changes while they wait for confirmation.

use super::shell::Fixture;
use futures::StreamExt;

/// Creates the topic `$ID` with one record and its dead letter. `reject N` adds a record and dead letter N.
/// `$DIR/token` may purge dead letters, but not list them. `begin` leaves a transaction open and prints its id.
const SETUP: &str = "reject() {
    echo a | flotilla produce $ID; flotilla queue receive $ID -g $ID -n 1 --reject no
    until flotilla dead-letter show $ID $1 -g $ID; do sleep 0.05; done
}
begin() {
    while echo a; do sleep 0.1; done | \"$CLI\" produce $ID --transactional-id $ID --transaction-timeout 15m >&2 &
    until flotilla txn describe $ID | grep ONGOING >&2; do sleep 0.05; done; kill -9 $!; echo $ID
}
flotilla access grant $ID delete group:$ID; flotilla access grant $ID read topic:$ID; flotilla token create $ID >$DIR/token
flotilla topic create $ID -p 1; reject 0
until flotilla dead-letter list $ID -g $ID --age '>1ms' | grep REJECTED; do sleep 0.05; done";
const ONLY_NEW: &str = "flotilla dead-letter show $ID 1 -g $ID; ! flotilla dead-letter show $ID 0 -g $ID";

/// The command, a change during its prompt, a part of its output, and a condition that holds afterwards.
const CASES: &[[&str; 4]] = &[
    ["dead-letter purge $ID -g $ID", "reject 1", "delete 1 dead letter", ONLY_NEW],
    ["dead-letter purge $ID -g $ID --age '>1ms'", "reject 1", "delete 1 dead letter", ONLY_NEW],
    ["dead-letter purge $ID -g $ID 0 1", "reject 1", "only 1 of the 2", ONLY_NEW],
    [
        "dead-letter purge $ID -g $ID --token-file $DIR/token",
        "true",
        "DONE",
        "! flotilla dead-letter show $ID 0 -g $ID",
    ],
    [
        "dead-letter purge $ID -g $ID --token-file $DIR/token",
        "reject 1",
        "matching dead letters changed",
        "flotilla dead-letter show $ID 0 -g $ID",
    ],
    [
        "dead-letter purge $ID -g $ID",
        "flotilla dead-letter purge $ID -g $ID --yes; flotilla queue update $ID --dead-letter-topic $ID.new; reject 0",
        "was removed or replaced",
        "flotilla dead-letter show $ID 0 -g $ID",
    ],
    [
        "txn abort $(begin)",
        "flotilla txn abort $ID --yes; begin",
        "nothing was aborted",
        "flotilla txn describe $ID | grep ONGOING",
    ],
    [
        "topic trim $ID --before end",
        "echo b | flotilla produce $ID",
        "delete records of",
        "test $(flotilla consume $ID --until-end) = b",
    ],
    [
        "topic trim $ID --before end",
        "flotilla topic delete $ID --yes; flotilla topic create $ID -p 1; echo b | flotilla produce $ID",
        UNLISTED,
        "test $(flotilla consume $ID --until-end) = b",
    ],
    ["topic delete $ID", "true", "effect: delete queue", "! flotilla topic describe $ID"],
    ["topic delete $ID", "echo b | flotilla produce $ID", UNLISTED, "flotilla topic describe $ID"],
    ["topic delete $ID", RECREATE, UNLISTED, "flotilla topic describe $ID"],
    [
        "topic update $(expire) --retention 1s",
        "true",
        "effect: delete",
        "flotilla topic describe $ID | grep -w 1s",
    ],
    [
        "schema delete $(register int)",
        "register long",
        "changed during",
        "flotilla schema list | grep -w $ID",
    ],
    [
        "schema delete $(register int)@1",
        "register long",
        "version 1",
        "flotilla schema delete $ID@1 --permanent --yes",
    ],
    ["group seek $(commit 0) --to end", "echo b | flotilla produce $ID", "skipping 1 record", "is_at 1"],
    [
        "group seek $(commit 0) --to end",
        "echo b | flotilla produce $ID; commit 2",
        "skipping 1 record",
        "is_at 2",
    ],
    ["group seek $(commit 0) --to +5", "echo b | flotilla produce $ID", "skipping 1 record", "is_at 1"],
    ["group seek $(commit 0) --to 5", "echo b | flotilla produce $ID", "skipping 1 record", "is_at 1"],
    ["group seek $(commit 1) --to start", "true", "rewinding 1", "is_at 0"],
    [
        "group seek $ID.c --to group:$(commit 1 other)",
        "commit 0 other",
        "not counting 1 partition",
        "is_at 1",
    ],
    ["group seek $(commit 1) --topic $ID --to start", RECREATE, "deleted or recreated", "! is_at 0"],
    [
        "group seek $ID --to end",
        "echo b | flotilla produce $ID",
        "records to skip changed",
        "flotilla queue receive $ID -g $ID -n 1 --ack",
    ],
    [
        "queue purge $(enqueue)",
        "flotilla queue send $ID c",
        "remove all jobs",
        "! flotilla queue jobs $ID | grep WAITING",
    ],
    [
        "queue purge $ID",
        "flotilla queue update sink -g $ID",
        UNLISTED,
        "flotilla queue receive sink -g $ID -n 1",
    ],
    ["queue delete $ID", "true", "delete queue", "! flotilla queue describe $ID"],
    ["queue delete $ID", "enqueue", UNLISTED, "flotilla queue describe $ID"],
    ["queue create $(enqueue) --route x", "true", "effect: remove 1 unsettled job", FILTERED],
    ["queue update $(enqueue) --route x", "true", "effect: remove 1 unsettled job", FILTERED],
    [
        "group update $(enqueue) --route x",
        "flotilla queue update sink -g $ID",
        UNLISTED,
        "! flotilla queue describe $ID | grep route",
    ],
    [
        "apply $(undeclare) --prune",
        "flotilla quota set $ID.b --requests 1",
        "delete 2 quotas",
        "flotilla quota list | grep $ID.b; ! flotilla quota list | grep $ID.a",
    ],
    ["group delete $(commit 0)", "true", "delete group", "! flotilla group describe $ID.c"],
    ["group delete $(commit 0)", "flotilla group seek $ID.c --topic sink --to 0 --yes", UNLISTED, "is_at 0"],
    ["group delete $(commit 0)", "flotilla group delete $ID.c --yes; commit 1", UNLISTED, "is_at 1"],
    ["group delete-offsets $(commit 0) --topic $ID", "commit 1", UNLISTED, "is_at 1"],
    ["group delete-offsets $(commit 0) --topic $ID", "true", "deleted 1 offset", "! is_at 0"],
    [
        "token revoke $(cat $DIR/token)",
        "flotilla token create $ID >$DIR/new",
        "revoke token",
        "flotilla topic list --token-file $DIR/new; ! flotilla topic list --token-file $DIR/token",
    ],
    ["txn abort $(begin)", "true", "_ABORT", "flotilla txn describe $ID | grep _ABORT"],
    ["cluster resume --force", "true", "make the cluster writable", "echo b | flotilla produce $ID"],
];

/// The change has gained an effect during the prompt.
const UNLISTED: &str = "its dry run did not list that";
const FILTERED: &str = "flotilla queue describe $ID | grep route";
const RECREATE: &str = "flotilla topic delete $ID --yes; flotilla topic create $ID -p 1";
/// `register TYPE` adds a schema version, and `commit OFFSET [SUFFIX]` moves a consumer group. `enqueue` adds a job,
/// and `expire` waits until the record is a second old. All print the name.
/// `undeclare` adds a quota, and prints the name of a file without it.
const FUNCTIONS: &str =
    "undeclare() { flotilla quota set $ID.a --requests 1 >&2; echo 'quotas: []' >$DIR/f; echo $DIR/f; }
enqueue() { flotilla queue send $ID b >&2; echo $ID; }
expire() { until flotilla topic update $ID --retention 1s --dry-run 2>&1 | grep 'effect: delete' >&2; do sleep 0.05; done; echo $ID; }
register() { flotilla schema register $ID $1.avsc >&2; echo $ID; }
commit() { flotilla group seek $ID.c$2 --topic $ID --to $1 --yes >&2; echo $ID.c$2; }
is_at() { flotilla group seek $ID.c --to +0 --dry-run -o csv | grep ^$ID,0,$1,; }";
/// These commands do not reach their prompt on a single node with a correct clock and without an archive.
const UNREACHABLE: [&str; 6] = [
    "archive adopt",
    "archive finish",
    "archive release",
    "cluster reset-time",
    "cluster retire",
    "node remove",
];

/// These commands name each of their effects, so they never prompt.
const SILENT: [&str; 3] = ["access ", "quota ", "schedule "];

#[test]
fn every_prompt_has_a_case() {
    let missing: Vec<_> = flotilla_tests::cli_reference::commands_with("--yes")
        .into_iter()
        .filter(|command| !SILENT.iter().any(|group| command.starts_with(group)))
        .filter(|command| !CASES.iter().any(|[args, ..]| args.starts_with(&format!("{command} "))))
        .collect();
    assert_eq!(missing, UNREACHABLE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_does_only_what_was_confirmed() {
    let fixture = &Fixture::start().await;
    let checks = CASES.iter().map(|&[args, change, output, condition]| async move {
        let script = format!(
            "{SETUP}
            {FUNCTIONS}
            respond() {{ until grep -qs Continue $DIR/terminal; do sleep 0.05; done; ({change}) >&2; echo y; }}
            respond | script -qc \"'$CLI' {args}\" /dev/null | tee $DIR/terminal
            grep '{output}' $DIR/terminal
            {condition}"
        );
        fixture.flotilla("").script(&script).await;
    });
    futures::stream::iter(checks).buffer_unordered(super::CONCURRENCY).collect::<()>().await;
}
