//! Commands whose data changes while they wait for confirmation.

use super::shell::Fixture;
use futures::future::join_all;

/// Creates the topic `$ID` with one record and its dead letter. `reject N` adds a record and dead letter N.
/// `$DIR/token` may purge dead letters, but not list them.
const SETUP: &str = "reject() {
    echo a | flotilla produce $ID; flotilla queue receive $ID -g $ID -n 1 --reject no
    until flotilla dead-letter show $ID $1 -g $ID; do sleep 0.05; done
}
flotilla access grant $ID delete group:$ID; flotilla access grant $ID read topic:$ID; flotilla token create $ID >$DIR/token
flotilla topic create $ID -p 1; reject 0
until flotilla dead-letter list $ID -g $ID --age '>1ms' | grep REJECTED; do sleep 0.05; done";
const ONLY_NEW: &str = "flotilla dead-letter show $ID 1 -g $ID; ! flotilla dead-letter show $ID 0 -g $ID";

/// The command, a change during its prompt, a part of its output, and a condition that holds afterwards.
const CASES: [[&str; 4]; 8] = [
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
        "flotilla queue update $ID -g $ID --dead-letter-topic $ID.new; reject 0",
        "was removed or replaced",
        "flotilla dead-letter show $ID 0 -g $ID",
    ],
    [
        "topic trim $ID --before end",
        "echo b | flotilla produce $ID",
        "before end",
        "test $(flotilla consume $ID --until-end) = b",
    ],
    [
        "topic trim $ID --before end",
        "flotilla topic delete $ID --yes; flotilla topic create $ID -p 1; echo b | flotilla produce $ID",
        "deleted and recreated",
        "test $(flotilla consume $ID --until-end) = b",
    ],
];

#[tokio::test(flavor = "multi_thread")]
async fn a_command_does_only_what_was_confirmed() {
    let fixture = &Fixture::start().await;
    join_all(CASES.map(|[args, change, output, condition]| async move {
        let script = format!(
            "{SETUP}
            respond() {{ until grep -qs Continue $DIR/terminal; do sleep 0.05; done; ({change}) >&2; echo y; }}
            respond | script -qc \"'$CLI' {args}\" /dev/null | tee $DIR/terminal
            grep '{output}' $DIR/terminal
            {condition}"
        );
        fixture.flotilla("").script(&script).await;
    }))
    .await;
}
