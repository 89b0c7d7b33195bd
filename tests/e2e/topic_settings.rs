//! Every topic setting in every layer: bounds, protobuf, stored bytes, update masks and the CLI.

use flotilla_machine::{Command, controller};
use flotilla_proto::convert::admin::{config_from_wire, config_to_wire};
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{flotilla, run_at};
use flotilla_types::TopicId;
use flotilla_types::topic::{Retention, SETTINGS, Setting, TopicSettings, Value};
use std::collections::BTreeMap;
use std::time::Duration;

struct Case {
    flag: &'static str,
    /// A valid argument, and the JSON that the CLI prints for it.
    valid: (&'static str, &'static str),
    /// The encoding, in hex, of a configuration with only that value. Released builds wrote these bytes.
    stored: &'static str,
    /// The JSON that the CLI prints for the default.
    default: &'static str,
    /// Arguments that reset the setting.
    resets: &'static [&'static str],
    /// The lowest and the highest valid argument.
    bounds: [&'static str; 2],
    /// Values just outside the bounds, and how the API's error continues after "config.NAME is ".
    outside: &'static [(Value, &'static str)],
    /// Arguments that the CLI rejects, and a part of the error.
    invalid: &'static [(&'static str, &'static str)],
}

const CASES: &[Case] = &[
    Case {
        flag: "retention",
        valid: ("1h", "\"1h\""),
        stored: "0101100e0000000000000000000000000000",
        default: "\"7d\"",
        resets: &[],
        bounds: ["1s", "unlimited"],
        outside: &[(
            Value::Retention(Retention::For(Duration::from_millis(999))),
            "999ms, expected at least 1s, or -1s for no limit",
        )],
        invalid: &[
            ("999ms", "expected at least 1s, or unlimited"),
            ("1GiB", "with ms, s, m, h or d; expected at least 1s, or unlimited"),
            ("99999999999999999d", "is too large; expected at least 1s, or unlimited"),
        ],
    },
    Case {
        flag: "retention-bytes",
        valid: ("1GiB", "1073741824"),
        stored: "00010000004000000000000000",
        default: "null",
        resets: &["unlimited", "-1"],
        bounds: ["1KiB", "9223372036854775807"],
        outside: &[(Value::SizeLimit(1023), "1023, expected at least 1024, or -1 for no limit")],
        invalid: &[
            ("1023", "expected at least 1KiB, or unlimited"),
            ("10%", "with B, KiB, MiB, GiB or TiB; expected at least 1KiB, or unlimited"),
            ("99999999999TiB", "is too large; expected at least 1KiB, or unlimited"),
        ],
    },
    Case {
        flag: "max-batch-bytes",
        valid: ("4KiB", "4096"),
        stored: "000001001000000000",
        default: "1048576",
        resets: &["0"],
        bounds: ["1KiB", "64MiB"],
        outside: &[
            (Value::Size(1023), "1023, expected 1024 to 67108864"),
            (Value::Size(67_108_865), "67108865, expected 1024 to 67108864"),
        ],
        invalid: &[
            ("1MB", "with B, KiB, MiB, GiB or TiB; expected 1KiB to 64MiB"),
            ("-1", "expected 1KiB to 64MiB, or 0 for the default"),
            ("2GiB", "is too large; expected 1KiB to 64MiB"),
        ],
    },
    Case {
        flag: "dedup-window",
        valid: ("60s", "\"1m\""),
        stored: "000000013c000000000000000000000000",
        default: "\"5m\"",
        resets: &["5m"],
        bounds: ["0", "7d"],
        outside: &[
            (Value::Duration(Duration::from_millis(999)), "999ms, expected 1s to 7 days, or 0 for none"),
            (Value::Duration(Duration::from_secs(604_860)), "10081m, expected 1s to 7 days, or 0 for none"),
        ],
        invalid: &[
            ("1.5s", "is not a whole number with ms, s, m, h or d; expected 1s to 7d"),
            ("-1s", "expected 1s to 7d, or 0 to disable"),
            ("99999999999999999999s", "is too large; expected 1s to 7d"),
        ],
    },
    Case {
        flag: "trace-sample-ratio",
        valid: ("0.01", "0.01"),
        stored: "00000000017b14ae47e17a843f",
        default: "null",
        resets: &["0"],
        bounds: ["0", "1"],
        outside: &[
            (Value::Ratio(-0.001), "-0.001, expected 0 to 1"),
            (Value::Ratio(1.001), "1.001, expected 0 to 1"),
            (Value::Ratio(f64::NAN), "NaN, expected 0 to 1"),
        ],
        invalid: &[
            ("NaN", "expected 0 to 1"),
            ("1.5", "expected 0 to 1"),
            ("-0.1", "expected 0 to 1"),
            ("1e999", "expected 0 to 1"),
            ("10%", "is not a decimal number such as 0.1; expected 0 to 1"),
        ],
    },
    Case {
        flag: "max-backlog",
        valid: ("1000", "1000"),
        stored: "0207000000000000000001e803000000000000",
        default: "null",
        resets: &["unlimited", "-1"],
        bounds: ["1", "9223372036854775807"],
        outside: &[],
        invalid: &[
            ("0", "expected at least 1, or unlimited"),
            ("-2", "is not a number of records"),
            ("1GiB", "is not a number of records"),
            ("9223372036854775808", "is too large; expected at least 1, or unlimited"),
        ],
    },
    Case {
        flag: "schema-subject",
        valid: ("s", "\"s\""),
        stored: "020800000000000000000001010000007300",
        default: "null",
        resets: &[],
        bounds: ["s", "s"],
        outside: &[],
        invalid: &[("s@1", "expected only A-Z"), ("", "expected 1 to 249")],
    },
    Case {
        flag: "schema-check",
        valid: ("id", "\"id\""),
        stored: "0208000000000000000000000100",
        default: "\"body\"",
        resets: &[],
        bounds: ["id", "body"],
        outside: &[],
        invalid: &[("full", "expected id or body")],
    },
    Case {
        flag: "cleanup",
        valid: ("compact+delete", "\"compact+delete\""),
        stored: "020e000000000000000000000001020000",
        default: "\"delete\"",
        resets: &["delete"],
        bounds: ["delete", "compact"],
        outside: &[],
        invalid: &[("compact+", "expected delete, compact or compact+delete")],
    },
    Case {
        flag: "tombstone-retention",
        valid: ("60s", "\"1m\""),
        stored: "020e000000000000000000000000013c000000000000000000000000",
        default: "\"1d\"",
        resets: &["0"],
        bounds: ["1ms", "36500d"],
        outside: &[(
            Value::Duration(Duration::from_secs(36_501 * 86_400)),
            "36501d, expected 1ms to 36500 days, or 0 for the default",
        )],
        invalid: &[("-1s", "expected 1ms to 36500d")],
    },
    Case {
        flag: "min-compaction-lag",
        valid: ("60s", "\"1m\""),
        stored: "020e00000000000000000000000000013c0000000000000000000000",
        default: "null",
        resets: &["0"],
        bounds: ["1ms", "36500d"],
        outside: &[(
            Value::Duration(Duration::from_secs(36_501 * 86_400)),
            "36501d, expected 1ms to 36500 days, or 0 for none",
        )],
        invalid: &[("-1s", "expected 1ms to 36500d")],
    },
    Case {
        flag: "max-retention-delay",
        valid: ("60s", "\"1m\""),
        stored: "020f0000000000000000000000000000013c0000000000000000000000000000000000",
        default: "null",
        resets: &["0"],
        bounds: ["1s", "36500d"],
        outside: &[
            (
                Value::Duration(Duration::from_millis(999)),
                "999ms, expected 1s to 36500 days, or 0 for no limit",
            ),
            (
                Value::Duration(Duration::from_secs(36_501 * 86_400)),
                "36501d, expected 1s to 36500 days, or 0 for no limit",
            ),
        ],
        invalid: &[("-1s", "expected 1s to 36500d")],
    },
    Case {
        flag: "schema-framing",
        valid: ("batch", "\"batch\""),
        stored: "020f00000000000000000000000000000001010000000000",
        default: "null",
        resets: &["any"],
        bounds: ["prefix", "batch"],
        outside: &[],
        invalid: &[("header", "expected prefix, batch or any")],
    },
    Case {
        flag: "schema-message",
        valid: ("B", "\"B\""),
        stored: "020f0000000000000000000000000000000001010000004200000000",
        default: "null",
        resets: &[],
        bounds: ["A", "z.B"],
        outside: &[],
        invalid: &[("z/B", "is not a message name"), ("", "expected 1 to 249")],
    },
    Case {
        flag: "schema-extra-subjects",
        valid: ("a,b*", "\"a,b*\""),
        stored: "020f00000000000000000000000000000000000104000000612c622a000000",
        default: "null",
        resets: &[],
        bounds: ["*", "z"],
        outside: &[],
        invalid: &[("a*b", "end a prefix with *"), ("a,", "name has 0 bytes"), ("", "expected 1 to 249")],
    },
    Case {
        flag: "local-retention",
        valid: ("60s", "\"1m\""),
        stored: "020f000000000000000000000000000000000000013c00000000000000000000000000",
        default: "null",
        resets: &["0"],
        bounds: ["1s", "36500d"],
        outside: &[(
            Value::Duration(Duration::from_millis(999)),
            "999ms, expected 1s to 36500 days, or 0 for no limit",
        )],
        invalid: &[("-1s", "expected 1s to 36500d")],
    },
    Case {
        flag: "local-retention-bytes",
        valid: ("1GiB", "1073741824"),
        stored: "020f0000000000000000000000000000000000000001000000400000000000",
        default: "null",
        resets: &["unlimited", "-1"],
        bounds: ["1KiB", "9223372036854775807"],
        outside: &[(Value::SizeLimit(1023), "1023, expected at least 1024, or -1 for no limit")],
        invalid: &[("1023", "expected at least 1KiB, or unlimited")],
    },
    Case {
        flag: "archive",
        valid: ("false", "false"),
        stored: "020f00000000000000000000000000000000000000000100",
        default: "true",
        resets: &["true"],
        bounds: ["false", "true"],
        outside: &[],
        invalid: &[("no", "expected true or false")],
    },
    Case {
        flag: "partitioner",
        valid: ("crc32", "\"crc32\""),
        stored: "02120000000000000000000000000000000000000000000101",
        default: "\"murmur2\"",
        resets: &["murmur2"],
        bounds: ["crc32", "any"],
        outside: &[],
        invalid: &[("fnv", "expected murmur2, crc32 or any")],
    },
];

fn cases() -> Vec<(&'static Setting, &'static Case)> {
    let flags: Vec<String> = SETTINGS.iter().map(Setting::flag).collect();
    let covered: Vec<&str> = CASES.iter().map(|case| case.flag).collect();
    assert_eq!(flags, covered, "every topic setting needs an entry in CASES");
    SETTINGS.iter().zip(CASES).collect()
}

fn only(setting: &Setting, value: Option<Value>) -> TopicSettings {
    let mut config = TopicSettings::default();
    config.set(setting, value);
    config
}

fn update_command(config: TopicSettings) -> Command {
    Command::Controller(controller::Command::UpdateTopic {
        topic: TopicId(2),
        config,
        labels: BTreeMap::new(),
    })
}

#[test]
fn every_setting_is_validated_and_encoded() {
    for (setting, case) in cases() {
        let parsed = |text: &str| only(setting, setting.parse(text).expect("the argument is valid"));
        for text in [case.valid.0, case.bounds[0], case.bounds[1]] {
            let config = parsed(text);
            assert_eq!(config.check(), Ok(()));
            assert_eq!(config_from_wire(&config_to_wire(&config)), Ok(config.clone()));
            let command = update_command(config);
            assert_eq!(Command::decode(&command.encode()), Ok(command));
        }
        let encoded = update_command(parsed(case.valid.0)).encode();
        let hex: Vec<String> = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex.concat(), format!("01250200000000000000{}00000000", case.stored), "{}", case.flag);
        for &(value, message) in case.outside {
            let received =
                config_from_wire(&config_to_wire(&only(setting, Some(value)))).expect("it is well formed");
            let error = received.check().expect_err("the value is out of range");
            assert_eq!(error.to_string(), format!("{} is {message}", setting.path));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_sets_shows_and_resets_every_setting() {
    let mut cluster = Cluster::start(1, "").await;
    let topic = |line: &str| flotilla(&cluster, &format!("topic {line}"), "");
    let config = |line: &str| topic(&format!("{line} -o json")).json()["config"].clone();
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("the case contains JSON");

    let definition = "syntax = 'proto3'; package z; message A {} message B {}";
    flotilla(&cluster, "schema register s /dev/stdin --format protobuf", definition).succeeded();
    let flags: Vec<String> = CASES.iter().map(|case| format!("--{} {}", case.flag, case.valid.0)).collect();
    let all = config(&format!("create t {}", flags.join(" ")));
    let csv = topic("describe t -o csv").succeeded().out;
    let released = "topic,partition_count,replication_factor,config.retention,config.retention_bytes,\
                    config.max_batch_bytes,config.dedup_window,labels,topic_id,create_time,";
    assert!(csv.starts_with(released), "{csv}");
    let help = topic("list -o help").succeeded().out;

    for (setting, case) in cases() {
        let (name, flag) = (setting.name, case.flag);
        assert_eq!(all[name], json(case.valid.1), "{name}");
        assert!(csv.contains(setting.path) && help.contains(setting.summary), "{name}: {csv}{help}");

        // Comparing whole configurations shows that the mask selects only this setting.
        let mut reset = all.clone();
        reset[name] = json(case.default);
        let mut restore = format!("update t --{flag} {}", case.valid.0);
        if name == "schema_subject" {
            for dependent in ["schema_check", "schema_framing", "schema_message", "schema_extra_subjects"] {
                reset[dependent] = json("null");
            }
            restore += " --schema-check id --schema-framing batch --schema-message B";
            restore += " --schema-extra-subjects a,b*";
        }
        let mut resets = vec![format!("--unset {name}"), format!("--unset {flag}")];
        resets.extend(case.resets.iter().map(|text| format!("--{flag} {text}")));
        for arguments in resets {
            assert_eq!(config(&format!("update t {arguments}")), reset, "{arguments}");
            assert_eq!(config(&restore), all, "{name}");
        }

        let needs_subject = name.starts_with("schema_") && name != "schema_subject";
        let create = if needs_subject { "create u --schema-subject s" } else { "create u" };
        for command in [create, "update t"] {
            let with = |text: &str| topic(&format!("{command} --dry-run --{flag} {text}"));
            for text in case.bounds {
                with(text).succeeded();
            }
            for &(value, _) in case.outside {
                let ended = with(&value.to_string());
                assert!(ended.code != Some(0) && ended.errors.contains("expected "), "{ended:?}");
            }
            for &(text, message) in case.invalid {
                let ended = with(text);
                assert_eq!(ended.code, Some(2), "{ended:?}");
                assert!(
                    ended.errors.contains(&format!("'{text}'")) && ended.errors.contains(message),
                    "{ended:?}"
                );
            }
        }
    }
    for arguments in ["--max-batch-bytes 12", "--dedup-window 8d", "--unset colour"] {
        assert_eq!(topic(&format!("update t {arguments} -o json")).refused().0, "INVALID_ARGUMENT");
    }
    assert_eq!(config("describe t"), all);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_producer_reports_the_group_and_continues_in_order() {
    let cluster = Cluster::start(1, "").await;
    let cli = |line: &str, input: &str| flotilla(&cluster, line, input);
    cli("topic create t -p 1 --max-backlog 50", "").succeeded();
    cli("produce t", "consumed\n").succeeded();
    cli("consume t -g g -n 1", "").succeeded();
    until("a throttled producer", async || {
        let input = "first\n".repeat(50);
        let ended = cli("produce t --delivery-timeout 2s", &input);
        ended.errors.contains("max_backlog").then_some(()).ok_or(ended.errors)
    })
    .await;
    let mut expected = cli("consume t -o 1 --until-end", "").succeeded().out;
    assert!(cli("group explain g", "").out.contains("MAX_BACKLOG"));

    // Small batches, so that several are in flight whenever the throttling starts or ends.
    let input = (0..200).map(|number| format!("{number:0100}\n")).collect::<Vec<_>>().concat();
    expected += &input;
    let endpoint = cluster.nodes[0].client();
    let producer =
        std::thread::spawn(move || run_at(&endpoint, &["produce", "t", "--batch-bytes", "2KiB"], &input));
    let consumed = cli(&format!("consume t -g g --commit-interval 50ms -n {}", expected.lines().count()), "");
    producer.join().unwrap().succeeded();
    assert_eq!(consumed.succeeded().out, expected);
}
