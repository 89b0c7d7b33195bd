//! `flotilla queue receive --exec` as a job runner: signals, time limits and lost leases, against a mock cluster.

use crate::mock::{Mock, TOPIC};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use flotilla_testkit::until;
use flotilla_tests::command::run_at;
use flotilla_tests::{binaries, child};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Records its process id and sleeps. With an argument, it ignores SIGTERM.
const CHILD: &str = "[ $# = 0 ] || trap '' TERM; echo $$ >>pids; exec sleep 600";
/// Starts each kind of descendant, and ends them once the file `finish` exists.
const JOB: &str = "echo $$ >pids
sh child &
sh child ignore-sigterm &
env -i sh child &
timeout 600 sh child &
(setsid sh child &)
until [ \"$(wc -l <pids)\" -eq 6 ]; do sleep 0.02; done
touch ready
until [ -e finish ]; do sleep 0.02; done
kill -s KILL $(tail -n +2 pids)";

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Signals the worker's process group, as a terminal does.
    Deliver(Signal),
    /// Waits for this text on the worker's stderr.
    Expect(&'static str),
    /// Waits until the job's background processes are stopped.
    Suspended,
    RevokeLease,
    Finish,
}

fn queue(value: &str) -> Mock {
    let mock = Mock::start(1, 1);
    run_at(&mock.endpoints().join(","), &["produce", TOPIC], value).succeeded();
    mock
}

/// A worker in its own process group, which inherits no ignored signals from the test runner.
fn worker(mock: &Mock, job: &str, flags: &str) -> Command {
    let mut command = binaries::command(Path::new("env"));
    command.arg("--default-signal").arg(&binaries::plain().cli);
    command.args(["queue", "receive", TOPIC, "-g", "billing", "--exec", job]).args(flags.split_whitespace());
    command.arg("--endpoints").arg(mock.endpoints().join(",")).stdin(Stdio::null()).process_group(0);
    command
}

async fn exit_code(worker: &mut Child) -> Option<i32> {
    let status =
        until("the worker's exit", async || worker.try_wait().expect("a child").ok_or("it is running"));
    status.await.code()
}

/// The state of each process in the file `pids` that has not exited, such as `S` or `T`. The shell is first.
fn states(directory: &Path) -> Vec<char> {
    let state = |pid: &str| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(") ")?.1.chars().next().filter(|state| !matches!(state, 'Z' | 'X'))
    };
    fs::read_to_string(directory.join("pids")).unwrap_or_default().lines().filter_map(state).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_process_of_a_job_has_exited_before_its_record_is_settled() {
    use Outcome::{Ack, Release, Retry};
    use Step::{Deliver, Expect, Finish, RevokeLease, Suspended};
    const SHORT: &str = "--grace-period 200ms";
    const LONG: &str = "--grace-period 1h";
    const KILLED: &str = "orders/0@0 was interrupted by the shutdown; terminated with SIGKILL";
    const DONE: &str = "1 acknowledged";
    let (int, term) = (Deliver(Signal::INT), Deliver(Signal::TERM));
    let (draining, terminating) = (Expect("waiting for 1 job"), Expect("terminating 1 job"));
    // Flags, steps, the settlement that the cluster accepts, the worker's exit code, and its report.
    let cases = [
        (SHORT, vec![Finish], Some(Ack), Some(0), DONE),
        (SHORT, vec![int, draining, Finish], Some(Ack), Some(130), DONE),
        (SHORT, vec![term, draining, Finish], Some(Ack), Some(130), DONE),
        (
            SHORT,
            vec![Deliver(Signal::HUP), draining, Deliver(Signal::HUP), Finish],
            Some(Ack),
            Some(130),
            DONE,
        ),
        (SHORT, vec![term, draining, term], Some(Release), Some(130), KILLED),
        (LONG, vec![int, draining, int, terminating, int], Some(Release), Some(130), KILLED),
        (LONG, vec![Deliver(Signal::QUIT)], Some(Release), Some(130), KILLED),
        ("--grace-period 200ms --shutdown-timeout 50ms", vec![term], Some(Release), Some(130), KILLED),
        (
            "--grace-period 200ms --job-timeout 1s",
            vec![],
            Some(Retry),
            Some(0),
            "orders/0@0 timed out after 1s",
        ),
        (
            SHORT,
            vec![Deliver(Signal::TSTP), Suspended, Deliver(Signal::CONT), Finish],
            Some(Ack),
            Some(0),
            DONE,
        ),
        (SHORT, vec![RevokeLease], None, Some(5), "orders/0@0 lost its lease; terminated with SIGKILL"),
        (LONG, vec![Deliver(Signal::KILL)], None, None, ""),
        (LONG, vec![Deliver(Signal::USR1)], None, None, ""),
    ];
    for (flags, steps, outcome, code, report) in cases {
        let case = format!("{flags} {steps:?}");
        let (mock, temporary) = (queue("a"), tempfile::tempdir().expect("a directory"));
        let directory = temporary.path();
        fs::write(directory.join("child"), CHILD).expect("a file");
        let stderr = File::create(directory.join("stderr")).expect("a file");
        let errors = || fs::read_to_string(directory.join("stderr")).expect("a file");
        let mut command = worker(&mock, JOB, &format!("-n 1 {flags}"));
        let mut process = child::start(command.current_dir(directory).stderr(stderr));
        let group = Pid::from_child(&process);
        for step in steps {
            eventually(&case, || directory.join("ready").exists()).await;
            match step {
                Deliver(signal) => kill_process_group(group, signal).expect("the worker exists"),
                Expect(text) => eventually(&case, || errors().contains(text)).await,
                Suspended => {
                    eventually(&case, || states(directory).ends_with(&['T'; 5]) && is_stopped(group)).await;
                }
                RevokeLease => mock.with_queue(|q| q.take_back(0, 0)),
                Finish => fs::write(directory.join("finish"), "").expect("a file"),
            }
        }
        if let Some(outcome) = outcome {
            eventually(&case, || mock.with_queue(|q| !q.settled.is_empty())).await;
            assert_eq!(states(directory).len(), 0, "{case}");
            assert_eq!(mock.with_queue(|q| q.settled[0]), (0, outcome), "{case}: {}", errors());
        }
        assert_eq!(exit_code(&mut process).await, code, "{case}: {}", errors());
        if code.is_none() {
            eventually(&case, || states(directory).is_empty()).await;
        }
        assert_eq!(states(directory).len(), 0, "{case}");
        assert!(errors().contains(report), "{case}: {}", errors());
    }
}

fn is_stopped(process: Pid) -> bool {
    fs::read_to_string(format!("/proc/{}/stat", process.as_raw_pid())).is_ok_and(|stat| stat.contains(") T "))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_misbehaves_fails_its_attempt_with_a_reason() {
    const LIMITED: &str = "-n 1 --job-timeout 200ms --grace-period 1h";
    const TIMED_OUT: &str = "timed out after 200ms";
    for (job, flags, reason) in [
        ("sleep 600", LIMITED, TIMED_OUT),
        ("sleep 600 &", LIMITED, TIMED_OUT),
        ("(setsid sleep 600 &)", LIMITED, TIMED_OUT),
        ("yes", LIMITED, TIMED_OUT),
        ("kill -STOP $$", LIMITED, TIMED_OUT),
        ("trap 'exit 0' TERM; sleep 600 & wait", LIMITED, TIMED_OUT),
        ("cat /dev/tty", "-n 1", "exit code 1"),
        ("kill -KILL 0", "-n 1", "ended by signal 9"),
    ] {
        // The record does not fit into a pipe, and no job reads it.
        let mock = queue(&"x".repeat(200_000));
        mock.with_queue(|q| q.max_deliveries = 1);
        let mut process = child::start(worker(&mock, job, flags).stdout(Stdio::null()));
        assert_eq!(exit_code(&mut process).await, Some(0), "{job}");
        assert_eq!(mock.with_queue(|q| q.dead[0].reason.clone()), reason, "{job}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_process_reads_the_whole_record_after_its_shell_has_exited() {
    let mock = queue(&"x".repeat(200_000));
    let job = "exec 3<&0; (while kill -0 $$ 2>/dev/null; do sleep 0.02; done; wc -c <&3) &";
    let arguments = ["queue", "receive", TOPIC, "-g", "billing", "--exec", job, "-n", "1"];
    let ended = run_at(&mock.endpoints().join(","), &arguments, "").succeeded();
    assert_eq!((ended.out.trim(), mock.with_queue(|q| q.settled[0].1)), ("200000", Outcome::Ack));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_output_stops_the_worker_without_a_failed_attempt() {
    for (job, is_stdout) in [("yes", true), ("trap '' PIPE; yes", true), ("yes >&2", false)] {
        let mock = queue("a");
        let mut command = worker(&mock, job, "");
        let command = if is_stdout { command.stdout(Stdio::piped()) } else { command.stderr(Stdio::piped()) };
        let mut process = child::start(command);
        // An idle worker would stop before its first job.
        if let Some(stdout) = &mut process.stdout {
            std::io::Read::read_exact(stdout, &mut [0]).unwrap();
        }
        drop((process.stdout.take(), process.stderr.take()));
        assert_eq!(exit_code(&mut process).await, Some(0), "{job}");
        let (first, failures) = mock.with_queue(|q| (q.settled[0].1, q.entries[&(0, 0)].failures));
        assert_eq!((first, failures), (Outcome::Release, 0), "{job}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_last_attempt_is_counted_as_dead_lettered() {
    let mock = queue("a");
    let arguments = ["queue", "receive", TOPIC, "-g", "billing", "--exec", "false", "-n", "5"];
    let ended = run_at(&mock.endpoints().join(","), &arguments, "").succeeded();
    assert!(ended.errors.contains("0 acknowledged, 4 to be retried, 1 dead-lettered\n"), "{ended:?}");
    assert_eq!(mock.with_queue(|q| q.dead.len()), 1);
}
