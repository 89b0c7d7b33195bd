//! Hostile text on a real node: on a terminal, in pipes, in errors and in the audit log.

use flotilla_testkit::until;
use flotilla_tests::binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended};
use std::path::Path;

const HOSTILE: &str = "=1+1\x1b[31m\u{9b}\u{202e}";
const LOGS_PAGE: &str = include_str!("../../docs/operating/observing.md");

/// Runs command lines in a shell, where `$TEXT` is the hostile text.
struct Shell {
    endpoint: String,
    token: String,
}

impl Shell {
    fn piped(&self, line: &str) -> Ended {
        self.run("sh", &["-c", &format!("\"$CLI\" {line}")])
    }

    /// Both stdout and stderr are a pseudoterminal.
    fn on_terminal(&self, line: &str) -> Ended {
        self.run("script", &["-qec", &format!("\"$CLI\" {line}"), "/dev/null"])
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Ended {
        let mut command = binaries::command(Path::new(program));
        command.args(arguments).env("CLI", &binaries::plain().cli).envs([
            ("FLOTILLA_ENDPOINTS", self.endpoint.as_str()),
            ("FLOTILLA_TOKEN", self.token.trim()),
            ("NO_COLOR", "1"),
            ("SHELL", "/bin/sh"),
            ("TEXT", HOSTILE),
        ]);
        ended(&mut command, arguments, "")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_text_stays_text_on_terminals_and_in_the_audit_log() {
    let token =
        ended(binaries::command(&binaries::plain().cli).args(["token", "generate"]), &[], "").succeeded().out;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), &token).unwrap();
    let settings = format!("[auth]\nmode = \"required\"\nadmin_token_file = \"{}\"\n", file.path().display());
    let cluster = Cluster::start(1, &settings).await;
    let admin = Shell { endpoint: cluster.nodes[0].client(), token };
    admin.piped("topic create orders -p 1 --label a=$TEXT").succeeded();
    admin.piped("produce orders -k $TEXT -H a=$TEXT <<END\n$TEXT\nEND").succeeded();

    assert_eq!(admin.piped("consume orders -n 1").succeeded().out, format!("{HOSTILE}\n"));
    let job = admin.on_terminal("queue receive orders -g jobs -n 1 --exec cat").succeeded();
    assert!(job.out.contains(HOSTILE), "a job gets the exact bytes: {job:?}");

    let (escaped, json, replaced) =
        (r"=1+1\x1b[31m\xc2\x9b\xe2\x80\xae", r"=1+1\u001b[31m\u009b\u202e", "=1+1�[31m��");
    for (line, expected) in [
        ("consume orders -n 1 --print-key --print-headers", escaped),
        ("consume orders -n 1 -g readers -o start", escaped),
        ("consume orders -n 1 -f json", json),
        ("queue receive orders -g g -n 1 --reject $TEXT", escaped),
        ("dead-letter list orders -g g -f %v", escaped),
        ("dead-letter list orders -g g -o wide", replaced),
        ("dead-letter list orders -g g -o csv", ",'=1+1�[31m��,"),
        ("topic describe orders -o json", json),
        ("topic describe orders -o yaml", json),
        ("topic list -o $TEXT", replaced),
        ("produce orders -i $TEXT", replaced),
        ("produce orders -i $TEXT -o json", json),
    ] {
        // The dead letter is stored asynchronously.
        until(line, async || {
            let shown = admin.on_terminal(line).out;
            assert!(!shown.contains(['\x1b', '\u{9b}', '\u{202e}']), "{line}: {shown:?}");
            if shown.contains(expected) { Ok(()) } else { Err(shown) }
        })
        .await;
    }

    let token = admin.piped("token create 'CN=Orders Service'").succeeded().out;
    admin.piped("topic delete orders --yes").succeeded();
    admin.piped("topic create bills -p 1 --retention 7d").succeeded();
    let denied = Shell { endpoint: admin.endpoint.clone(), token }.piped("topic delete bills --yes");
    assert_eq!(denied.code, Some(4), "{denied:?}");
    admin.piped("topic update bills --retention 30d").succeeded();
    let read_log = || std::fs::read_to_string(cluster.nodes[0].log()).unwrap();
    until("both changes are logged", async || changes(&read_log()).len() >= 2).await;
    let log = read_log();
    assert_eq!(changes(&log).len(), 2, "{log}");
    assert_eq!(changes(&log), changes(LOGS_PAGE));
    assert!(log.contains(r#"labels.a=\"=1+1\\u{1b}[31m"#) && !log.contains(['\u{9b}', '\u{202e}']), "{log}");
}

/// The audit lines of changes of the topic `bills`, without the time and the client's address.
fn changes(log: &str) -> Vec<&str> {
    let lines =
        log.lines().filter(|line| line.contains("resource=topic:bills") && !line.contains("create_topic"));
    lines.filter_map(|line| Some(line.split_once('Z')?.1.split_once(" client=")?.0)).collect()
}

#[test]
fn the_password_prompt_does_not_echo_and_restores_the_terminal() {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::process::Stdio;
    // Both inputs end the command before it connects.
    for (typed, expected) in [(b"secret\x03\n", "code 130"), (b"secret\xff\n", "is not UTF-8")] {
        let line = r#"a=$(stty -g); "$CLI" access password set a; echo code $?; [ $a = $(stty -g) ] && echo restored"#;
        let mut command = binaries::command(Path::new("script"));
        command.args(["-qec", line, "/dev/null"]).env("CLI", &binaries::plain().cli).env("SHELL", "/bin/sh");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, mut shown) = (BufReader::new(child.stdout.take().unwrap()), Vec::new());
        output.read_until(b':', &mut shown).unwrap();
        child.stdin.as_mut().unwrap().write_all(typed).unwrap();
        output.read_to_end(&mut shown).unwrap();
        child.wait().unwrap();
        let shown = String::from_utf8_lossy(&shown);
        assert!(
            shown.contains(expected) && shown.contains("restored") && !shown.contains("secret"),
            "{shown}"
        );
    }
}
