//! Tests of the input formats, their limits and their line endings.

use super::*;
use crate::saved_files::saved_variants;

fn read(format: &str, input: &str) -> Result<Vec<Record>, String> {
    read_bytes(Records::new(InputFormat::parse(format)?, false), input.as_bytes())
}

fn read_bytes(mut format: Records, input: &[u8]) -> Result<Vec<Record>, String> {
    let mut buffer = BytesMut::from(input);
    let mut records = Vec::new();
    while let Some(timed) = format.next(&mut buffer, true).map_err(|error| error.to_string())? {
        records.push(timed.record);
    }
    Ok(records)
}

#[test]
fn a_format_names_fields() {
    let records = read("%k\\t%v\\n", "k1\tv1\nk2\t\nk3\tv3").unwrap();
    let pairs: Vec<(&[u8], &[u8])> =
        records.iter().map(|r| (r.key.as_deref().unwrap(), r.value.as_deref().unwrap())).collect();
    assert_eq!(pairs, [(&b"k1"[..], &b"v1"[..]), (b"k2", b""), (b"k3", b"v3")]);
    let records = read("%d %i: %v;;", "17 a: x;y;;18 b: z;;").unwrap();
    assert_eq!((records[0].timestamp, records[0].message_id.as_deref()), (Some(17), Some("a")));
    assert_eq!(records[0].value.as_deref(), Some(&b"x;y"[..]));
    assert_eq!(records.len(), 2);
}

#[test]
fn slips_are_named() {
    for (format, why) in [
        ("%k%v\\n", "delimiter between"),
        ("%v", "end with a delimiter"),
        ("x%v\\n", "start with a field"),
        ("%q\\n", "%q is not supported in input"),
        ("", "no field"),
        ("%v,%v\\n", "twice"),
    ] {
        let error = InputFormat::parse(format).unwrap_err();
        assert!(error.contains(why), "{format}: {error}");
    }
}

#[test]
fn a_separator_is_looked_for_within_its_record_only() {
    let error = read("%k\\t%v\\n", "a\t1\nno tab\nb\t2\n").unwrap_err();
    assert_eq!(error, "line 2 of the input: missing delimiter \"\\t\" after %k in \"no tab\"");
    assert!(
        read("%k\\t%v\\n", "a\t1\n\nno tab").unwrap_err().starts_with("line 3 "),
        "a blank line is skipped"
    );
    assert!(read("%k\\t%v\\n", "a\t1\nno tab").unwrap_err().starts_with("line 2 "));
    assert!(read("%d %v\\n", "17 a\n18 b\nx c\n").unwrap_err().starts_with("line 3 "));
    assert!(read("csv", "key,value\n\"a\nb\",1\n\nc\n").unwrap_err().starts_with("line 5 "));
    // Fields may end in the text that ends the record, and hold a part of it.
    let records = read("%k\\n%v\\n", "a\n1\nb\n\n").unwrap();
    assert_eq!((records.len(), records[1].value.as_deref()), (2, Some(&b""[..])));
    let records = read("%k:%v::", "a:1:2::b:3::").unwrap();
    assert_eq!((records.len(), records[0].value.as_deref()), (2, Some(&b"1:2"[..])));
}

#[test]
fn a_record_that_comes_in_pieces_is_waited_for() {
    let mut records = Records::new(InputFormat::parse("%k\\t%v\\n").unwrap(), false);
    let mut buffer = BytesMut::from("a");
    for more in ["", "b\t", "1"] {
        buffer.extend_from_slice(more.as_bytes());
        assert!(records.next(&mut buffer, false).unwrap().is_none());
    }
    buffer.extend_from_slice(b"\n");
    assert_eq!(records.next(&mut buffer, false).unwrap().unwrap().record.key.as_deref(), Some(&b"ab"[..]));
    assert!(records.next(&mut buffer, true).unwrap().is_none());
}

#[test]
fn what_consume_prints_can_be_read() {
    let records =
        read("%k{json}\\t%v{hex}\\t%h{json}\\n", "null\t00ff\t[]\n\"a\\tb\"\t\t{\"x\":\"1\"}\n").unwrap();
    assert_eq!((records[0].key.as_deref(), records[0].value.as_deref()), (None, Some(&[0, 0xff][..])));
    assert_eq!(
        (records[1].key.as_deref(), records[1].value.as_deref()),
        (Some(&b"a\tb"[..]), Some(&b""[..]))
    );
    assert_eq!(records[1].headers[0].key, "x");
    let records = read("JSON", "{\"value\": \"a\"}\r\n\n{\"value\": null, \"key\": \"k\"}").unwrap();
    assert_eq!((records.len(), records[1].value.as_deref()), (2, None));
    assert!(
        read("json", "{\"value\": \"a\"}\n\n{}\n")
            .unwrap_err()
            .starts_with("line 3 of the input: missing value")
    );
    for (format, why) in [
        ("%h\\n", "%h{json}"),
        ("%v{xml}\\n", "%v{xml}"),
        ("%v{hex\\n", "closed"),
        ("%d{hex}\\n", "%d does not support"),
    ] {
        assert!(InputFormat::parse(format).unwrap_err().contains(why), "{format}");
    }
}

#[test]
fn text_from_windows_reads_like_any_other() {
    let values = |raw, format: &str, input: &[u8]| {
        let records = read_bytes(Records::new(InputFormat::parse(format).unwrap(), raw), input).unwrap();
        records.iter().map(|record| record.value.as_deref().unwrap().to_vec()).collect::<Vec<_>>()
    };
    let saved = b"\xef\xbb\xbfa\r\n\r\nb\r\n";
    assert_eq!(values(false, "%v\\n", saved), [&b"a"[..], b"", b"b"]);
    assert_eq!(values(true, "%v\\n", saved), [&b"\xef\xbb\xbfa\r"[..], b"\r", b"b\r"]);
    assert_eq!(values(true, "%v\\n", b"a\0\n10%\r20%\r"), [&b"a\0"[..], b"10%\r20%\r"]);
    assert_eq!(values(true, "csv", b"\xef\xbb\xbfvalue\r\na\r\n"), [b"a"]);
    assert_eq!(values(false, "%k,%v\\n", b"k,a\r\nk,b\r"), [&b"a"[..], b"b"]);
    let mut records = Records::new(InputFormat::default(), false);
    let mut buffer = BytesMut::from(&b"\xef\xbb"[..]);
    assert!(records.next(&mut buffer, false).unwrap().is_none(), "the mark is not all there");
    assert_eq!(values(false, "%v\\n", b"\xff\xfea\0\n\0"), [b"a"]);
}

#[test]
fn blank_lines_can_be_skipped() {
    let mut records = Records::new(InputFormat::default(), false);
    records.skip_blank_lines();
    assert_eq!(read_bytes(records, b"\r\na\r\n \r\n\r\n").unwrap(), [Record::new("a")]);
}

/// The result of parsing an input in reads of a fixed size.
struct Parsed {
    values: Vec<String>,
    error: String,
    consumed: usize,
    scanned: usize,
}

fn parse(format: &str, input: &[u8], read_bytes: usize) -> Parsed {
    let mut records = Records::new(InputFormat::parse(format).unwrap(), false);
    let (mut buffer, mut values, mut consumed) = (BytesMut::new(), Vec::new(), 0);
    let result = input.chunks(read_bytes).chain([&[][..]]).try_for_each(|chunk| {
        buffer.extend_from_slice(chunk);
        consumed += chunk.len();
        while let Some(timed) = records.next(&mut buffer, chunk.is_empty())? {
            values.push(String::from_utf8(timed.record.value.unwrap().to_vec()).unwrap());
        }
        Ok::<(), InputError>(())
    });
    let error = result.err().map(|error| error.to_string()).unwrap_or_default();
    Parsed { values, error, consumed, scanned: records.scanner.scanned }
}

#[test]
fn every_format_accepts_the_largest_record_and_stops_at_its_limit_in_linear_time() {
    const READ_BYTES: usize = 4_096;
    // The format, the input up to the value on line 2, one encoded byte, the rest, and the limit in MiB.
    for (format, start, byte, end, limit) in [
        ("%v\\n", "a\r\n", "a", "\r\n", 1),
        ("%k\\t%v\\n", "\n\t", "a", "\n", 1),
        ("%v::%d<end>\\n", "a::1<end>\n", "<", "::1793527200000<end>\n", 1),
        ("%v\\0", "\n\0", "a", "\0", 1),
        ("%v{hex}\\n", "\n", "61", "\n", 8),
        ("%v{json}\\n", "\n\"", "\\u0000", "\"\n", 8),
        ("json", "\n{\"value\":\"", "\\u0000", "\"}\n", 8),
        ("csv", "value\n", "a", "\n", 8),
        ("csv", "value\n\"", "\n", "\"\n", 8),
    ] {
        let run = |bytes: usize| {
            let parsed = parse(format, [start, &byte.repeat(bytes), end].concat().as_bytes(), READ_BYTES);
            assert!(parsed.scanned <= 3 * parsed.consumed, "{format}: scanned {}", parsed.scanned);
            assert!(parsed.consumed <= (limit << 20) + READ_BYTES, "{format}: consumed {}", parsed.consumed);
            parsed
        };
        assert_eq!(run(RECORD_MAX_BYTES).values.last().map(String::len), Some(RECORD_MAX_BYTES), "{format}");
        for bytes in [RECORD_MAX_BYTES + 1, 2 * ENCODED_MAX_BYTES / byte.len()] {
            let error = run(bytes).error;
            assert!(
                error.starts_with("line 2 of the input: the record exceeds the limit of 1MiB"),
                "{format}: {error}"
            );
            assert!(error.contains(SPLIT_RECORD), "{format}: {error}");
        }
    }
}

#[test]
fn a_topic_with_larger_batches_raises_the_record_limit() {
    for (format, start, end) in [("%v\\n", "", "\n"), ("json", "{\"value\":\"", "\"}\n")] {
        let is_accepted = |max_batch_bytes: usize, bytes: usize| {
            let mut records = Records::new(InputFormat::parse(format).unwrap(), false);
            records.allow_records_of(max_batch_bytes);
            let mut input = BytesMut::from([start, &"a".repeat(bytes), end].concat().as_bytes());
            records.next(&mut input, true).is_ok()
        };
        assert!(is_accepted(1_024, RECORD_MAX_BYTES), "{format}");
        assert!(is_accepted(9 << 20, 9 << 20), "{format}");
        assert!(!is_accepted(2 << 20, (2 << 20) + 1), "{format}");
    }
}

#[test]
fn a_large_invalid_record_causes_a_short_error() {
    for (format, start, repeated, end, cause) in [
        ("%v\\n", "", "a line of some length\r", "", "convert CR line endings"),
        ("%v{hex}\\n", "", "z", "", "is not hex"),
        ("%v{base64}\\n", "", "?", "", "is not base64"),
        ("%v{json}\\n", "[", "{},", "0]", "is not a JSON string"),
        ("%d %v\\n", "", "9", " v", "is not Unix milliseconds"),
        ("%h{json}\\n", "[", "{},", "0]", "limit of 20000 JSON values"),
        ("json", "", "[", "", "limit of 20000 JSON values"),
        ("json", "{\"headers\":[", "{\"\\\"\":0},", "0]}", "at most 1000 headers"),
        ("json", "{\"value\":null,\"", ",", "\":0}", "is not a record field"),
        ("csv", "", ",", "", "more than 256 cells"),
        ("csv", "value,headers\nv,\"[", "0,", "0]\"", "limit of 20000 JSON values"),
        ("csv", "value,timestamp_ms\nv,", "9", "", "is not Unix milliseconds"),
    ] {
        let error = parse(format, [start, &repeated.repeat(100_000), end].concat().as_bytes(), 4_096).error;
        assert!(error.len() < 500, "{format}: {} bytes", error.len());
        assert!(error.contains(cause), "{format}: {error}");
    }
}

#[test]
fn every_format_reads_files_as_they_are_saved() {
    for (format, text) in [
        ("%v\\n", "a\n🚢\n"),
        ("%k\\t%v\\n", "k\ta\nk\t🚢\n"),
        ("%v{json}\\n", "\"a\"\n\"🚢\"\n"),
        ("json", "{\"value\":\"a\"}\n{\"value\":\"🚢\",\"timestamp_ms\":\"17\"}\n"),
        ("csv", "key,value\n5\" disk,a\n\"k\"\"\n\",🚢\n"),
        ("csv", "sep=;\n\"Key\";\"Value\";\"Headers\"\n\"1,5\";\"a\";\"\"\n1,5;🚢;\n"),
        ("csv", "key\tvalue\t\nk\ta\t\nk\t🚢\t\n"),
    ] {
        let is_text = matches!(format, "json" | "csv");
        for (variant, bytes) in saved_variants(text) {
            for read_bytes in [1, 2, 3, 4_096] {
                let Parsed { values, error, .. } = parse(format, &bytes, read_bytes);
                let case = format!("{text:?}, {variant}, reads of {read_bytes}: {error}");
                match variant {
                    "CR" if !is_text => {
                        assert!(values.is_empty() && error.contains("a CR without LF"), "{case}");
                    }
                    "blank lines" if format == "%v\\n" => assert_eq!(values, ["", "a", "🚢", "", " "]),
                    _ => assert!(values == ["a", "🚢"] && error.is_empty(), "{case}"),
                }
            }
        }
    }
}

#[test]
fn ambiguous_input_is_refused_with_its_line() {
    let cases: [(&str, &[u8], &[&str], &str); 15] = [
        ("%v\\n", b"a\rb\r", &[], "line 1 of the input: a CR without LF"),
        ("%v\\n", b"a\nb\r\nc\r\n", &["a"], "line 2 of the input: the line ends in CRLF"),
        ("%v\\n", b"a\0\n\0b\0\n\0", &[], "line 1 of the input: a NUL byte"),
        ("%k:%v;", b"\0k\0:\0a\0;", &[], "line 1 of the input: a NUL byte"),
        ("%v\\n", b"\xff\xfea\0\n\0b", &["a"], "line 2 of the input: invalid UTF-16"),
        ("csv", b"key,value\n,\nk,a\n,\n", &["a"], ""),
        ("csv", b"key,value\nk,a\nk,\n", &["a"], "line 3 of the input: the value is blank"),
        ("csv", b"key, value\nk,a\nk, b\n", &["a"], "line 3 of the input: cell 2 and the header row"),
        ("csv", b"key,value\nk, a\n", &[" a"], ""),
        ("csv", b"value,\ra,\rb,c\r", &["a"], "line 3 of the input: cell 2 has no name"),
        ("json", b"\xff\xfe\n\0\0\xd8a\0", &[], "line 2 of the input: invalid UTF-16"),
        ("json", b"{\"value\":\"a\"\r,\"headers\":{}\r}\n", &["a"], ""),
        ("%v\\0", b"a\0b\0", &["a", "b"], ""),
        ("%k:%v;", b"k:a;\n", &["a"], ""),
        ("%k::%v:", b"k::a:k::b:", &["a", "b"], ""),
    ];
    for (format, input, values, expected) in cases {
        for read_bytes in [1, 4_096] {
            let parsed = parse(format, input, read_bytes);
            let message = parsed.error;
            assert_eq!(parsed.values, values, "{format}: {message}");
            assert!(message.starts_with(expected), "{format}: {message}");
            assert_eq!(
                message.matches("of the input").count(),
                usize::from(!expected.is_empty()),
                "{message}"
            );
        }
    }
}

#[test]
fn csv_quotes_line_endings_and_null_are_parsed() {
    let input = "value,key\r\n\"a,\"\"b\"\"\r\né\",\r\n\r\n\"\",k\n,\"k\"";
    let expected = [Record::new("a,\"b\"\r\né"), Record::new("").key("k"), Record::tombstone("k")];
    let mut records = Records::new(InputFormat::parse("csv").unwrap(), false);
    records.allow_blank_tombstones();
    assert_eq!(read_bytes(records, input.as_bytes()).unwrap(), expected);
}

#[test]
fn the_encoding_column_gives_a_blank_value_its_meaning() {
    let input = "key,value,value_encoding\na,,tombstone\nb,\"\",tombstone\nc,,utf-8\n";
    let expected = [Record::tombstone("a"), Record::tombstone("b"), Record::new("").key("c")];
    assert_eq!(read("csv", input).unwrap(), expected);
}

#[test]
fn invalid_csv_is_rejected_with_its_cause() {
    for (input, cause) in [
        ("k,v\n", "unknown column \"k\""),
        ("value,value\n", "column value twice"),
        ("key\nk\n", "missing value"),
        ("key,value\nk\n", "the row has 1 cells, but the header has 2"),
        ("value\n\"open\n", "no closing quote"),
        ("value\n\"a\"b\n", "expected ','"),
        ("value,value_encoding\nv,tombstone\n", "expected utf-8 or base64"),
        ("value,headers\nv,a=1\n", "headers is not valid JSON"),
        ("value,expire_at_ms\nv,soon\n", "expire_at_ms \"soon\" is not Unix milliseconds"),
    ] {
        let error = read("csv", input).unwrap_err();
        assert!(error.contains(cause), "{input:?}: {error}");
    }
}
