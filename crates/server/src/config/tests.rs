//! Settings: which source wins, and what is refused.

use super::*;
use crate::testing::Certificates;
use flotilla_tls::Require;
use flotilla_types::Token;
use std::path::Path;

fn written(text: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

fn env(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
}

const SOUND: &str = r#"
node_id = 2
cluster_id = "7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11"
initial_nodes = [
  { node_id = 2, peer = "127.0.0.1:7502", client = "127.0.0.1:7402" },
  { node_id = 3, peer = "127.0.0.1:7503", client = "127.0.0.1:7403", rack = "b" },
]

[limits]
connections = 10
deadline = "7s"
"#;

#[test]
fn later_sources_win() {
    let file = written(SOUND);
    let read = |environment: &[(&str, &str)], overrides: &Overrides| {
        load(Some(file.path()), env(environment), overrides).unwrap()
    };
    let config = read(&[], &Overrides::default());
    assert_eq!(config.check(), Ok(()));
    assert_eq!((config.node_id, config.limits.connections), (NodeId(2), 10));
    assert_eq!(config.limits.deadline, Duration::from_secs(7));
    assert_eq!(config.limits.streams_per_connection, 256, "the default");

    let variables = [("FLOTILLA_LIMITS__CONNECTIONS", "20"), ("FLOTILLA_NODE_ID", "3")];
    let config = read(&variables, &Overrides::default());
    assert_eq!((config.node_id, config.limits.connections), (NodeId(3), 20));

    let overrides = Overrides {
        set: vec![("limits.connections".to_owned(), "30".to_owned())],
        data_dir: Some(PathBuf::from("/elsewhere")),
    };
    let config = read(&variables, &overrides);
    assert_eq!((config.node_id, config.limits.connections), (NodeId(3), 30));
    assert_eq!(config.data_dir, Path::new("/elsewhere"));
}

#[test]
fn unknown_keys_are_refused_wherever_they_come_from() {
    for wrong in
        ["colour = 1", "[limits]\nconections = 5", "[nothing]\nx = 1", "initial_nodes = [{ id = 1 }]"]
    {
        let file = written(wrong);
        assert!(load(Some(file.path()), env(&[]), &Overrides::default()).is_err(), "{wrong}");
    }
    let overrides =
        Overrides { set: vec![("limits.conections".to_owned(), "5".to_owned())], ..Overrides::default() };
    assert!(load(None, env(&[]), &overrides).is_err());
}

#[test]
fn variables_that_others_set_are_left_alone_and_slips_are_named() {
    let others = env(&[
        ("PATH", "y"),
        // The command line tool's own, in the same shell; the service unit's.
        ("FLOTILLA_ENDPOINTS", "x"),
        ("FLOTILLA_ARGS", "--init"),
        // Kubernetes', of services called flotilla and flotilla-headless.
        ("FLOTILLA_SERVICE_HOST", "10.0.0.1"),
        ("FLOTILLA_SERVICE_PORT_CLIENT", "7401"),
        ("FLOTILLA_PORT", "tcp://10.0.0.1:7401"),
        ("FLOTILLA_PORT_7401_TCP_ADDR", "10.0.0.1"),
        ("FLOTILLA_HEADLESS_SERVICE_HOST", "10.0.0.1"),
        // Set but empty, as CI systems leave variables.
        ("FLOTILLA_NODE_ID", ""),
        ("FLOTILLA_AUTH__MODE", " \r"),
        ("FLOTILLA_COLOUR", ""),
    ]);
    assert_eq!(ignored_variables(others.clone()), Vec::<String>::new());
    assert_eq!(load(None, others, &Overrides::default()).unwrap().node_id, NodeId(0));
    let slip = env(&[("FLOTILLA_LIMITS__CONECTIONS", "5"), ("FLOTILLA_LIMITS__CONNECTIONS", "5")]);
    assert_eq!(ignored_variables(slip.clone()), ["FLOTILLA_LIMITS__CONECTIONS"]);
    assert_eq!(load(None, slip, &Overrides::default()).unwrap().limits.connections, 5);
}

#[test]
fn an_address_to_listen_on_is_not_one_to_tell_others() {
    for (field, address) in [("peer", "0.0.0.0:7502"), ("client", "[::]:7402"), ("client", "127.0.0.1:0")] {
        let mut config = load(Some(written(SOUND).path()), env(&[]), &Overrides::default()).unwrap();
        (config.listen.client, config.listen.insecure) = ("0.0.0.0:0".to_owned(), true);
        assert_eq!(config.check(), Ok(()), "listening there is fine");
        let node = &mut config.initial_nodes[0];
        *(if field == "peer" { &mut node.peer } else { &mut node.client }) = address.to_owned();
        let error = config.check().unwrap_err();
        assert_eq!((error.key, error.value), (format!("initial_nodes.{field}"), format!("{address:?}")));
    }
}

#[test]
fn rack_applies_unless_the_node_has_one_in_initial_nodes() {
    for (node, rack, expected) in
        [("2", "a", "a"), ("2", "", ""), ("3", "a", "b"), ("3", "", "b"), ("4", "a", "a")]
    {
        let overrides = Overrides { set: env(&[("node_id", node), ("rack", rack)]), ..Overrides::default() };
        let config = load(Some(written(SOUND).path()), env(&[]), &overrides).unwrap();
        assert_eq!(
            config.advertised(String::new(), String::new()).rack,
            expected,
            "node {node}, rack {rack:?}"
        );
    }
}

#[test]
fn join_replaces_the_ids_and_requires_usable_addresses() {
    let read = |set: &[(&str, &str)]| {
        let overrides = Overrides { set: env(set), ..Overrides::default() };
        load(None, env(&[("FLOTILLA_JOIN", "a:7501, b:7501,")]), &overrides).unwrap()
    };
    assert_eq!(read(&[]).join, ["a:7501", "b:7501"]);
    let everywhere = ("listen.peer", "0.0.0.0:7501");
    for (set, refused) in [
        (vec![], None),
        (vec![("join", "")], Some("node_id")),
        (vec![("join", "a")], Some("join")),
        (vec![("join", "0.0.0.0:7501")], Some("join")),
        (vec![everywhere], Some("advertise.peer")),
        (vec![everywhere, ("advertise.peer", "d:7501")], Some("listen.peer")),
        (vec![everywhere, ("advertise.peer", "d:7501"), ("listen.insecure", "true")], None),
        (vec![("listen.client", "[::]:7401")], Some("advertise.client")),
        (vec![("advertise.client", "0.0.0.0:7401")], Some("advertise.client")),
        (vec![("advertise.peer", "d:0")], Some("advertise.peer")),
    ] {
        assert_eq!(read(&set).check().err().map(|error| error.key).as_deref(), refused, "{set:?}");
    }

    let unlisted = SOUND.replacen("node_id = 2", "node_id = 4", 1);
    assert!(refusal(&unlisted, &[]).ends_with("to add it to an existing cluster, set join"));
    let file = written(format!("join = [\" a:7501\"]{unlisted}"));
    let config = load(Some(file.path()), env(&[]), &Overrides::default()).unwrap();
    assert_eq!((config.check(), config.join), (Ok(()), vec!["a:7501".to_owned()]));
}

#[test]
fn values_of_the_wrong_kind_and_missing_files_are_refused() {
    for wrong in
        ["node_id = \"one\"", "[limits]\ndeadline = \"7 parsecs\"", "cluster_id = \"x\"", "node_id ="]
    {
        let file = written(wrong);
        assert!(load(Some(file.path()), env(&[]), &Overrides::default()).is_err(), "{wrong}");
    }
    assert!(load(Some(Path::new("/no/such/file.toml")), env(&[]), &Overrides::default()).is_err());
}

/// What is said of a file, without its name.
fn refusal(text: &str, environment: &[(&str, &str)]) -> String {
    let file = written(text);
    let error = match load(Some(file.path()), env(environment), &Overrides::default()) {
        Ok(config) => config.check().expect_err(text).to_string(),
        Err(error) => error.to_string(),
    };
    let name = file.path().display().to_string();
    assert!(error.contains(&name), "{error}");
    error.replace(&name, "").replace("configuration: ", "")
}

#[test]
fn a_file_is_read_as_editors_and_shells_save_it() {
    let read = |bytes: Vec<u8>| {
        load(Some(written(bytes).path()), env(&[]), &Overrides::default()).unwrap().to_toml()
    };
    let plain = read(SOUND.as_bytes().to_vec());
    let lines = SOUND.replace('\n', " \t\r\n");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| {
        std::iter::once(0xfeff).chain(lines.encode_utf16()).flat_map(bytes).collect::<Vec<u8>>()
    };
    assert_eq!(read(lines.clone().into_bytes()), plain, "trailing blanks and CRLF");
    assert_eq!(read(format!("\u{feff}{lines}").into_bytes()), plain, "with a byte order mark");
    assert_eq!(read(utf16(u16::to_le_bytes)), plain, "PowerShell's");
    assert_eq!(read(utf16(u16::to_be_bytes)), plain);
}

#[test]
fn values_are_read_as_people_type_them() {
    let typed = r#"
        node_id = "2"
        data_dir = "~/flotilla "
        initial_nodes = [{ node_id = "2", peer = "127.0.0.1:7502 ", client = " 127.0.0.1:7402", rack = 7 }]
        [limits]
        connections = 1_000.0
        streams_per_connection = " 1_00"
        deadline = "30 S"
        message_bytes = "4 mib"
        header_list_bytes = 16384
        [log]
        level = "INFO "
        format = "JSON"
        [telemetry.traces]
        sample_ratio = "0.5"
    "#;
    let variables = env(&[("HOME", "/srv/ann/"), ("FLOTILLA_PEER__QUEUE_BYTES", " 64 MIB ")]);
    let config = load(Some(written(typed).path()), variables, &Overrides::default()).unwrap();
    assert_eq!((config.node_id, config.data_dir.as_path()), (NodeId(2), Path::new("/srv/ann/flotilla")));
    let node = InitialNode {
        node_id: NodeId(2),
        peer: "127.0.0.1:7502".to_owned(),
        client: "127.0.0.1:7402".to_owned(),
        rack: "7".to_owned(),
    };
    assert_eq!(config.initial_nodes, [node]);
    assert_eq!((config.limits.connections, config.limits.streams_per_connection), (1000, 100));
    assert_eq!(config.limits.deadline, Duration::from_secs(30));
    assert_eq!((config.limits.message_bytes.0, config.limits.header_list_bytes.0), (4 << 20, 16 << 10));
    assert_eq!(config.peer.queue_bytes.0, 64 << 20);
    assert_eq!((config.log.level.as_str(), config.log.format), ("INFO", LogFormat::Json));
    assert!((config.telemetry.traces.sample_ratio - 0.5).abs() < 1e-9);
    assert!(crate::telemetry::filter(&config.log.level).is_ok());
}

#[test]
fn errors_name_the_line_the_value_and_what_to_do() {
    let home = [("HOME", "/srv/ann")];
    for (text, said) in [
        (
            "\n[limits]\nconections = 5",
            ":3: limits.conections is not a setting; did you mean limits.connections?",
        ),
        ("Node_ID = 5", ":1: Node_ID is not a setting; did you mean node_id?"),
        ("connections = 5", ":1: connections is not a setting; did you mean limits.connections?"),
        ("colour = 5", ":1: colour is not a setting"),
        ("[broker]\npool_queue = 1024", ":2: broker.pool_queue is no longer a setting; delete the line"),
        ("[tls]\ncafile = \"a\"", ":2: tls.cafile is not a setting; tls has ca, certificate, key, require"),
        ("[TLS]\nca = \"a\"", ":1: TLS is not a setting; did you mean tls?"),
        ("limits = 5", ":1: limits is a table, not a setting: write [limits] above its settings"),
        ("[limits]\ndeadline = \"7 parsecs\"", ":2: limits.deadline is \"7 parsecs\": duration"),
        ("[limits]\nmessage_bytes = \"10 MB\"", ":2: limits.message_bytes is \"10 MB\": size"),
        ("[limits]\nconnections = 10.5", ":2: limits.connections is 10.5: "),
        ("rack = 1.10", ":1: rack is 1.1: "),
        ("initial_nodes = [\n{ id = 1 }]", ":1: initial_nodes is "),
        ("data_dir = \"~bob/data\"", ":1: data_dir is \"~bob/data\": only ~/ is expanded, use the full path"),
        ("data_dir = \"$HOME/data\"", ":1: data_dir is \"$HOME/data\": variables are not expanded"),
        ("node_id = 1\nnode_id = 2", ":2: invalid TOML: duplicate key"),
        ("node_id = 1\nrack = \u{201c}a\u{201d}", ":2: invalid TOML: "),
        ("node_id = 1\nrack = \u{201c}a\u{201d}", "(U+201C), use an ASCII quote or space instead"),
        (&SOUND.replace("= 10", "= 0"), ":10: limits.connections is 0, expected at least 1"),
        (
            &SOUND.replace("127.0.0.1:7502", "https://node-2:7502"),
            ":4: initial_nodes.peer is \"https://node-2:7502\", expected host:port",
        ),
        (&SOUND.replace(":7502", ""), ":4: initial_nodes.peer is \"127.0.0.1\", expected host:port"),
    ] {
        let error = refusal(text, &home);
        assert!(error.contains(said), "{said}\n{error}");
    }
    let error = load(None, env(&[("FLOTILLA_NODE_ID", "one")]), &Overrides::default()).unwrap_err();
    assert!(
        error.to_string().starts_with("configuration: FLOTILLA_NODE_ID: node_id is \"one\": "),
        "{error}"
    );
}

/// Pairs of a key or variable and its value.
type Pairs<'a> = &'a [(&'a str, &'a str)];

/// Loads all three sources. In an error, the path of the file is replaced with `FILE`.
fn layered(text: &str, environment: Pairs<'_>, set: Pairs<'_>) -> Result<Config, String> {
    let file = written(text);
    let overrides = Overrides { set: env(set), ..Overrides::default() };
    load(Some(file.path()), env(environment), &overrides)
        .map_err(|error| error.to_string().replace(&file.path().display().to_string(), "FILE"))
}

#[test]
fn merging_replaces_one_setting_and_preserves_its_value() {
    // The file, the environment, `--set`, and an equivalent file.
    let cases: &[(&str, Pairs<'_>, Pairs<'_>, &str)] = &[
        // Tables are merged by key, and an empty one changes nothing.
        (
            "[limits]\nconnections = 5",
            &[("FLOTILLA_LIMITS__DEADLINE", "7s")],
            &[("limits.streams_per_connection", "9")],
            "[limits]\nconnections = 5\ndeadline = '7s'\nstreams_per_connection = 9",
        ),
        ("[limits]\n[telemetry.traces]", &[], &[], ""),
        ("initial_nodes = []", &[], &[], ""),
        ("'limits.connections' = 5", &[], &[], "[limits]\nconnections = 5"),
        ("rack = 2020-01-02", &[], &[], "rack = '2020-01-02'"),
        ("", &[], &[("rack", "a"), ("rack", "b"), ("rack", "c")], "rack = 'c'"),
        // An invalid value is not an error if it is overridden.
        ("node_id = 'one'", &[("FLOTILLA_NODE_ID", "1")], &[], "node_id = 1"),
        ("rack = { a = 1 }", &[], &[("rack", "b")], "rack = 'b'"),
        ("data_dir = '$HOME'", &[], &[("data_dir", "/data")], "data_dir = '/data'"),
    ];
    for &(text, environment, set, equivalent) in cases {
        let expected = toml::from_str::<Config>(equivalent).unwrap().to_toml();
        assert_eq!(layered(text, environment, set).unwrap().to_toml(), expected, "{text} {set:?}");
    }
    for rack in ["Zone.A[0]", "007", "true", "1.10", "a\"b'c\\d", "a\r\nb\0c", "'''\"\"\"", "Zürich", ""] {
        assert_eq!(layered("", &[], &[("rack", rack)]).unwrap().rack, rack);
    }
    let largest = layered("[limits]\nconnections = 4294967295", &[], &[]).unwrap();
    assert_eq!(largest.limits.connections, u32::MAX);
}

#[test]
fn merging_accepts_no_additional_keys_or_values() {
    let cases: &[(&str, Pairs<'_>, &str)] = &[
        // Keys are case-sensitive, and are not path expressions.
        ("", &[("RACK", "a")], "--set: RACK is not a setting; did you mean rack?"),
        ("", &[("initial_nodes[0].peer", "a:1")], "--set: initial_nodes[0].peer is not a setting"),
        ("", &[("rack.a", "b")], "--set: rack.a is not a setting"),
        ("", &[("", "b")], "--set:  is not a setting"),
        ("'rack[-9]' = 1", &[], "FILE:1: rack[-9] is not a setting"),
        ("[colour]", &[], "FILE:1: colour is not a setting"),
        ("", &[("limits", "5")], "--set: limits is a table, not a setting"),
        // Values are not rounded, truncated or converted.
        ("limits.connections = 10.5", &[], "FILE:1: limits.connections is 10.5: invalid type: floating"),
        ("limits.connections = true", &[], "FILE:1: limits.connections is true: invalid type: boolean"),
        ("limits.connections = -1", &[], "FILE:1: limits.connections is -1: invalid value: integer"),
        ("limits.connections = 4294967296", &[], "FILE:1: limits.connections is 4294967296: invalid value"),
        ("limits.connections = 2020-01-02", &[], "FILE:1: limits.connections is 2020-01-02: invalid type"),
        ("listen.insecure = 1", &[], "FILE:1: listen.insecure is 1: invalid type: integer"),
        ("", &[("listen.insecure", "on")], "--set: listen.insecure is \"on\": invalid type: string"),
        ("log.format = 'xml'", &[], "FILE:1: log.format is \"xml\": unknown variant `xml`, expected"),
        // Tables and arrays keep their origin and order.
        ("\nrack = {}", &[], "FILE:2: rack is {}: invalid type: map"),
        ("rack = { a = 1, b = 2, c = 3 }", &[], "FILE:1: rack is { a = 1, b = 2, c = 3 }: invalid type: map"),
        ("rack = ['b', 'a']", &[], "FILE:1: rack is [\"b\", \"a\"]: invalid type: sequence"),
        (
            "initial_nodes = [{ Peer = 1 }]",
            &[],
            "FILE:1: initial_nodes is [{ Peer = 1 }]: unknown field `Peer`",
        ),
        // The first unknown key is reported, or else the first invalid value in key order.
        ("node_id = 'x'", &[("zone", "1"), ("area", "1")], "--set: zone is not a setting"),
        ("rack = []\nnode_id = []\ncluster_id = []", &[], "FILE:3: cluster_id is []: "),
    ];
    for &(text, set, expected) in cases {
        let error = layered(text, &[], set).unwrap_err();
        assert!(error.starts_with(&format!("configuration: {expected}")), "{expected}\n{error}");
    }
}

#[test]
fn a_boolean_can_be_set_in_the_environment_and_on_the_command_line() {
    for (text, expected) in [("true", true), (" True ", true), ("false", false)] {
        let file = format!("listen.insecure = {}", !expected);
        let variable = layered(&file, &[("FLOTILLA_LISTEN__INSECURE", text)], &[]).unwrap();
        let option = layered(&file, &[], &[("listen.insecure", text)]).unwrap();
        assert_eq!((variable.listen.insecure, option.listen.insecure), (expected, expected), "{text}");
    }
}

#[test]
fn each_setting_has_the_origin_of_its_effective_value() {
    let file = written("node_id = 1\nrack = 'a'\ninitial_nodes = []\n[limits]\nconnections = 5");
    let set = env(&[("rack", "c"), ("data_dir", "/a")]);
    let overrides = Overrides { set, data_dir: Some(PathBuf::from("/b")) };
    let variables = env(&[("FLOTILLA_NODE_ID", "2"), ("FLOTILLA_RACK", "b")]);
    let config = load(Some(file.path()), variables, &overrides).unwrap();
    let line = |number: u32| format!("{}:{number}", file.path().display());
    let expected = env(&[
        ("data_dir", "--data-dir"),
        ("initial_nodes", line(3).as_str()),
        ("limits.connections", line(5).as_str()),
        ("node_id", "FLOTILLA_NODE_ID"),
        ("rack", "--set"),
    ]);
    assert_eq!(config.places.into_iter().collect::<Vec<_>>(), expected);
}

#[test]
fn a_file_that_is_none_is_named() {
    let directory = tempfile::tempdir().unwrap();
    for (path, why) in
        [(directory.path().to_owned(), "directory"), (directory.path().join("node.toml"), "No such file")]
    {
        let error = load(Some(&path), env(&[]), &Overrides::default()).unwrap_err().to_string();
        assert!(error.contains(&path.display().to_string()) && error.contains(why), "{error}");
    }
    let empty = load(Some(written("").path()), env(&[]), &Overrides::default()).unwrap();
    let error = empty.check().unwrap_err().to_string();
    assert!(error.starts_with("node_id is 0 or not set, expected 1 to"), "{error}");
    let latin = written(b"node_id = 1\nrack = \"Z\xfcrich\"\n");
    let error = load(Some(latin.path()), env(&[]), &Overrides::default()).unwrap_err().to_string();
    assert!(error.contains("line 2") && error.contains("iconv"), "{error}");
}

#[test]
fn settings_that_cannot_work_are_named() {
    let file = written(SOUND);
    let refused = |key: &str, value: &str| {
        let overrides = Overrides { set: vec![(key.to_owned(), value.to_owned())], ..Overrides::default() };
        let config = load(Some(file.path()), env(&[]), &overrides).unwrap();
        config.check().unwrap_err().key
    };
    for (key, value) in [
        ("node_id", "0"),
        ("cluster_id", "00000000-0000-0000-0000-000000000000"),
        ("listen.client", "nowhere"),
        ("listen.client", "*:7401"),
        ("listen.peer", "http://10.0.0.1:7501"),
        ("limits.connections", "0"),
        ("limits.connections", "40000"),
        ("limits.deadline", "0ms"),
        ("limits.message_bytes", "1KiB"),
        ("peer.reconnect_min", "1h"),
        ("log.level", "flotilla=loud"),
        ("log.level", "warning"),
        ("log.level", "verbose"),
        ("log.level", "info,information"),
        ("telemetry.traces.endpoint", "collector:4317"),
        ("telemetry.metrics.endpoint", "grpc://collector:4317"),
        ("telemetry.metrics.interval", "0s"),
        ("telemetry.metrics.interval", "2h"),
        ("broker.pool_threads", "0"),
    ] {
        assert_eq!(refused(key, value), key);
    }
}

#[test]
fn tokens_are_looked_at_and_not_shown() {
    let (file, token) = (written(SOUND), Token::random());
    let tokens = written(token.reveal());
    let path = tokens.path().display().to_string();
    let with = |path: &str| {
        let set = env(&[("auth.mode", "Required"), ("auth.admin_token_file", path)]);
        let config = load(Some(file.path()), env(&[]), &Overrides { set, ..Overrides::default() }).unwrap();
        let printed = config.to_toml();
        config.check().map(|()| printed).map_err(|error| error.to_string())
    };
    let printed = with(&path).unwrap();
    assert!(printed.contains("mode = \"required\"") && printed.contains(&path), "{printed}");
    assert!(!printed.contains(token.reveal()), "only its file");
    let refused = with("/no/such.token").unwrap_err();
    assert!(refused.starts_with("--set: auth.admin_token_file: /no/such.token: No such file"), "{refused}");
}

#[test]
fn an_openid_provider_is_set_as_a_whole_and_its_keys_are_looked_at() {
    let (file, keys) = (written(SOUND), written("{}"));
    let path = keys.path().display().to_string();
    let refused = |set: &[(&str, &str)]| {
        let overrides = Overrides { set: env(set), ..Overrides::default() };
        load(Some(file.path()), env(&[]), &overrides).unwrap().check().unwrap_err().to_string()
    };
    let whole = [
        ("auth.openid.issuer", "https://login.example"),
        ("auth.openid.keys", path.as_str()),
        ("auth.openid.audience", "flotilla"),
    ];
    assert!(refused(&whole[..2]).starts_with("auth.openid.audience: not set"));
    let told = refused(&whole);
    assert!(
        told.starts_with(&format!("--set: auth.openid.keys: {path}: is not a JSON Web Key Set")),
        "{told}"
    );
}

#[test]
fn files_of_tls_are_looked_at_with_the_settings_that_name_them() {
    let (file, certificates) = (written(SOUND), Certificates::new());
    let tls = certificates.node("127.0.0.1", Require::Tls);
    let path = |path: &Path| path.display().to_string();
    let (certificate, key, ca) = (path(&tls.certificate), path(&tls.key), path(&tls.ca));
    let checked = |set: &[(&str, &str)]| {
        let overrides = Overrides { set: env(set), ..Overrides::default() };
        let config = load(Some(file.path()), env(&[]), &overrides).unwrap();
        let printed = config.to_toml();
        config.check().map(|()| printed).map_err(|error| error.to_string())
    };
    let whole = [
        ("tls.certificate", certificate.as_str()),
        ("tls.key", key.as_str()),
        ("tls.ca", ca.as_str()),
        ("tls.require", "Certificate"),
    ];
    let printed = checked(&whole).unwrap();
    assert!(printed.contains(&key) && !printed.contains("PRIVATE KEY"), "{printed}");

    let refused = checked(&whole[..2]).unwrap_err();
    assert!(refused.starts_with("tls.ca: not set, but TLS requires "), "{refused}");
    let refused = checked(&[whole[0], ("tls.key", "/no/such.key"), whole[2]]).unwrap_err();
    assert!(refused.starts_with("--set: tls.key: /no/such.key: No such file"), "{refused}");
    let refused = checked(&[whole[3]]).unwrap_err();
    assert!(refused.starts_with("tls.certificate: not set"), "{refused}");
}

#[test]
fn what_differs_is_named() {
    let file = written(SOUND);
    let read = |set: &[(&str, &str)]| {
        let overrides = Overrides { set: env(set), ..Overrides::default() };
        load(Some(file.path()), env(&[]), &overrides).unwrap()
    };
    let sound = read(&[]);
    assert_eq!(sound.differing_keys(&sound.clone()), Vec::<String>::new());
    let other = read(&[("log.level", "debug"), ("broker.disk.soft_free_percent", "9"), ("rack", "b")]);
    assert_eq!(sound.differing_keys(&other), ["broker.disk.soft_free_percent", "log.level", "rack"]);
    let other = Config { initial_nodes: Vec::new(), ..read(&[]) };
    assert_eq!(other.differing_keys(&sound), ["initial_nodes"]);
}

#[test]
fn what_is_printed_can_be_read_again() {
    let file = written(SOUND);
    let config = load(Some(file.path()), env(&[]), &Overrides::default()).unwrap();
    let printed = written(config.to_toml());
    let again = load(Some(printed.path()), env(&[]), &Overrides::default()).unwrap();
    assert_eq!(again.to_toml(), config.to_toml());
}

#[test]
fn the_shipped_file_shows_every_key_with_its_default() {
    // Cargo runs tests in their package.
    let shipped = "../../deploy/config/node.toml";
    let config = load(Some(Path::new(shipped)), env(&[]), &Overrides::default()).unwrap();
    assert!(config.places.is_empty(), "a setting would hide a new default: {:?}", config.places);
    // A comment starts with `# ` and a word.
    let is_setting = |rest: &&str| !rest.starts_with(' ') || rest.starts_with("  ");
    let text = std::fs::read_to_string(shipped).unwrap();
    let lines: Vec<&str> =
        text.lines().map(|line| line.strip_prefix('#').filter(is_setting).unwrap_or(line)).collect();
    let text = lines.join("\n");
    let table: toml::Table = text.parse().unwrap();
    let config = load(Some(written(&text).path()), env(&[]), &Overrides::default()).unwrap();
    assert_eq!(config.check(), Ok(()));
    for key in keys() {
        let shown = key.split('.').try_fold(toml::Value::Table(table.clone()), |at, part| {
            at.as_table().and_then(|table| table.get(part)).cloned()
        });
        assert!(shown.is_some(), "{key} is not in deploy/config/node.toml");
    }
    let defaults = Config {
        node_id: config.node_id,
        cluster_id: config.cluster_id,
        initial_nodes: config.initial_nodes.clone(),
        ..Config::default()
    };
    assert_eq!(config.to_toml(), defaults.to_toml(), "what the file shows are the defaults");
}
