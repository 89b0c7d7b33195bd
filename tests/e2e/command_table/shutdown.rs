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

/// The node dies while each reader is blocked on its first record. No timeout can expire earlier, however slow the
/// start is, because a reader is not idle before it has reached the end of the log.
#[tokio::test(flavor = "multi_thread")]
async fn no_reader_mistakes_an_outage_for_the_end_of_the_log() {
    const UNAVAILABLE: (i32, &str) = (7, "large/0 was unavailable");
    let mut fixture = Fixture::start().await;
    let setup = "flotilla topic create large -p 1; seq -s, 100000 | flotilla produce large
        for group in default explicit; do flotilla queue create large -g $group; done";
    fixture.flotilla("").script(setup).await;
    let mut readers = Vec::new();
    // --ack and --reject share the loop of an existing group's preview, but would wait a minute for their settlement.
    for (args, expected) in [
        ("consume large --idle-timeout 2s", UNAVAILABLE),
        ("consume large -g $ID --idle-timeout 2s", UNAVAILABLE),
        ("queue receive large -g missing", UNAVAILABLE),
        ("queue receive large -g missing --idle-timeout 2s", UNAVAILABLE),
        ("queue receive large -g default", UNAVAILABLE),
        ("queue receive large -g explicit --idle-timeout 2s", UNAVAILABLE),
        ("queue receive large -g $ID --exec cat --idle-timeout 2s", (6, "outcome unknown")),
    ] {
        let (process, pipe) = fixture.flotilla(args).start_piped();
        wait_for_output(&pipe).await;
        readers.push((process, pipe, expected));
    }
    fixture.cluster.nodes[0].kill();
    join_all(readers.into_iter().map(|(process, mut pipe, (code, text))| async move {
        std::thread::spawn(move || std::io::copy(&mut pipe, &mut std::io::sink()));
        expect(&process.finish().await, code, text);
    }))
    .await;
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
