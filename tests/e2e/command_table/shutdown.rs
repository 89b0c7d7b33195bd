//! What a command leaves behind if it stops while it is blocked or has unfinished work.

use super::SIGNALS;
use super::shell::{Fixture, expect, wait_for_output};
use futures::future::join_all;
use rustix::process::Signal;
use std::io::Write;
use std::process::Stdio;

/// Each command, and a condition that holds if it has left its group without consuming the record of `large`.
const READERS: [(&str, &str); 3] = [
    ("tail large", ""),
    (
        "consume large -g $ID",
        "flotilla group describe $ID | grep EMPTY; flotilla consume large -g $ID -n 1 --meta-only",
    ),
    ("queue receive large -g $ID --ack", "flotilla queue stats -g $ID -o jsonl | grep '\"available\":1'"),
];
const OPEN: &str = "until flotilla txn list --state ongoing | grep -w $ID; do sleep 0.05; done";
const ABORTED: &str = "flotilla txn list | grep -w $ID | grep _ABORT";

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_command_commits_only_what_it_has_completed() {
    let fixture = &Fixture::start().await;
    // The record does not fit into a pipe.
    let setup = "flotilla topic create large; seq -s, 100000 | flotilla produce large";
    fixture.flotilla("").script(setup).await;
    join_all(READERS.map(|(args, condition)| incomplete_write(fixture, args, condition))).await;
    join_all(SIGNALS.map(|signal| open_transactions(fixture, signal))).await;
    eviction(fixture).await;
}

async fn incomplete_write(fixture: &Fixture, args: &str, condition: &str) {
    for (signal, code) in [(Some(Signal::TERM), 130), (None, 0)] {
        let mut run = fixture.flotilla(args);
        let (process, pipe) = run.start_piped();
        wait_for_output(&pipe).await;
        match signal {
            Some(signal) => process.signal(signal),
            None => drop(pipe),
        }
        expect(&process.finish().await, code, "");
        run.script(condition).await;
    }
    let mut run = fixture.flotilla(&format!("{args} >/dev/full"));
    run.expect(1, "cannot write to stdout").await;
    run.script(condition).await;
}

/// `produce` is waiting for more input when the signal arrives.
async fn open_transactions(fixture: &Fixture, signal: Signal) {
    for args in ["produce sink", "bench produce sink -r 100 -d 1h --commit-every 50s"] {
        let mut run = fixture.flotilla(&format!("{args} --transactional-id $ID -o jsonl"));
        run.command.stdin(Stdio::piped());
        let mut process = run.start();
        process.child.stdin.as_mut().expect("it is piped").write_all(b"a\n").expect("the pipe is open");
        run.script(OPEN).await;
        process.signal(signal);
        expect(&process.finish().await, 130, "\"records\":0,");
        run.script(ABORTED).await;
    }
}

/// The member loses its partition while it writes its last record.
async fn eviction(fixture: &Fixture) {
    let mut run = fixture.flotilla("consume large -g $ID -n 1");
    let (process, mut pipe) = run.start_piped();
    wait_for_output(&pipe).await;
    run.script("flotilla group delete $ID --force --yes").await;
    run.script("until flotilla group describe $ID | grep STABLE; do sleep 0.05; done").await;
    std::io::copy(&mut pipe, &mut std::io::sink()).expect("the pipe is readable");
    expect(&process.finish().await, 5, "large/0 are not committed");
}
