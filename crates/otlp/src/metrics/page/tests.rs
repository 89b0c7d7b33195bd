//! A page is read as it was written; what is not as the library writes it is refused by its line.

use super::*;

const PAGE: &str = r#"# HELP a_seconds How "old" \ it is.
# TYPE a_seconds histogram
# UNIT a_seconds seconds
a_seconds_sum 1.5e-7
a_seconds_count 1
a_seconds_bucket{le="1.0",of="x"} 1 # {trace_id="5",of="y \"z\""} 0.25 1795867200.5
a_seconds_bucket{le="+Inf",of="x"} 1 # {} 0.5
# HELP b .
# TYPE b counter
b_total{of="\\ \" \n"} 7
# HELP c_d It.
# TYPE c_d gauge
c_d -inf
# HELP e It.
# TYPE e info
e_info{version="1"} 1
# HELP f It.
# TYPE f counter
# EOF
"#;

fn labels(of: &[(&str, &str)]) -> Vec<Label> {
    of.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[test]
fn families_and_their_samples_are_read() {
    let families = read(PAGE).unwrap();
    let about: Vec<_> = families.iter().map(|f| (f.name, f.help, f.unit, f.kind, f.samples.len())).collect();
    let wanted = [
        ("a_seconds", r#"How "old" \ it is."#, "seconds", Kind::Histogram, 4),
        ("b", ".", "", Kind::Counter, 1),
        ("c_d", "It.", "", Kind::Gauge, 1),
        ("e", "It.", "", Kind::Info, 1),
        ("f", "It.", "", Kind::Counter, 0),
    ];
    assert_eq!(about, wanted);

    let [sum, count, bucket, last] = families[0].samples.as_slice() else { panic!("{families:?}") };
    assert_eq!((sum.end, sum.number()), ("_sum", Ok(1.5e-7)));
    assert_eq!((count.end, count.count(), count.line.number), ("_count", Ok(1), 5));
    assert_eq!(sum.count().unwrap_err().number, 4);
    assert_eq!((bucket.end, &bucket.labels), ("_bucket", &labels(&[("le", "1.0"), ("of", "x")])));
    let pointing = labels(&[("trace_id", "5"), ("of", "y \"z\"")]);
    let exemplar = Exemplar { labels: pointing, value: 0.25, seconds: Some(1_795_867_200.5) };
    assert_eq!(bucket.exemplar, Some(exemplar));
    assert_eq!(last.exemplar, Some(Exemplar { labels: vec![], value: 0.5, seconds: None }));
    assert_eq!(families[1].samples[0].labels, labels(&[("of", "\\ \" \n")]));
    assert_eq!(families[2].samples[0].number(), Ok(f64::NEG_INFINITY));
}

#[test]
fn a_page_of_nothing_ends_too() {
    assert_eq!(read("# EOF\n").unwrap().len(), 0);
}

/// One change each, the line that is refused, and why.
#[test]
fn a_line_that_is_not_understood_is_named() {
    let cases = [
        ("# EOF\n", "", 19, "ends before # EOF"),
        ("# EOF\n", "# EOF", 19, "ends before # EOF"),
        ("# EOF\n", "# EOF\nb_total 1\n", 20, "nothing follows"),
        ("# TYPE b counter\n", "", 9, "expected # TYPE"),
        ("# TYPE b counter", "# TYPE c counter", 9, "not about b"),
        ("# TYPE b counter", "# TYPE b summary", 9, "\"summary\" is not one of"),
        ("# HELP b .", "# HELP 1b .", 8, "\"1b\" is not a valid name"),
        ("# HELP b .", "# HELP b", 8, "a name and a text"),
        ("# HELP b .", "# A remark", 8, "expected # HELP"),
        ("# HELP b .", "", 8, "not a sample of a_seconds"),
        ("# UNIT a_seconds", "# UNIT a", 3, "not about a_seconds"),
        ("a_seconds_sum", "# UNIT a_seconds seconds\na_seconds_sum", 4, "# UNIT follows # TYPE"),
        ("b_total", "b", 10, "not a sample of b"),
        ("b_total", "bb_total", 10, "not a sample of b"),
        ("c_d -inf", "c_d", 13, "a space and a number"),
        ("c_d -inf", "c_d  1", 13, "\"\" is not a valid number"),
        ("c_d -inf", "c_d many", 13, "\"many\" is not a valid number"),
        ("c_d -inf", "c_d 1 1795867200", 13, "\" 1795867200\" follows"),
        ("c_d -inf", "c_d 1 # {} 1", 13, "only _total and _bucket"),
        ("{version=\"1\"}", "{version=\"1}", 16, "no closing quote"),
        ("{version=\"1\"}", "{version=\"\\t\"}", 16, "a backslash may only precede"),
        ("{version=\"1\"}", "{version=\"\\", 16, "a backslash may only precede"),
        ("{version=\"1\"}", "{version=\"1\"", 16, "expected a comma"),
        ("{version=\"1\"}", "{version=\"1\"a=\"2\"}", 16, "expected a comma"),
        ("{version=\"1\"}", "{version=\"1\",}", 16, "expected a label"),
        ("{version=\"1\"}", "{=\"1\"}", 16, "\"\" is an invalid or duplicate label"),
        ("{version=\"1\"}", "{a=\"1\",a=\"1\"}", 16, "duplicate label"),
        ("{version=\"1\"}", "{version}", 16, "expected a label"),
        ("0.25 1795867200.5", "0.25 noon", 6, "\"noon\" is not"),
        ("0.25 1795867200.5", "0.25 1 2", 6, "\" 2\" follows the exemplar"),
        (" # {} 0.5", " # 0.5", 7, "follows the value"),
        (" # {} 0.5", " # {}", 7, "a space and a number"),
    ];
    for (is, becomes, line, why) in cases {
        assert!(PAGE.contains(is), "{is}");
        let page = PAGE.replacen(is, becomes, 1);
        let refused = read(&page).unwrap_err();
        assert!(refused.number == line && refused.why.contains(why), "{is:?} as {becomes:?}: {refused}");
        let text = page.lines().nth(line - 1).unwrap_or_default();
        assert!(refused.text == text && refused.to_string().contains(&format!("line {line} ")), "{refused}");
    }
    assert_eq!(read("b_total 1\n# EOF\n").unwrap_err().why, "no family begins before it");
}

/// Wherever a page is cut and whatever byte is lost, there is an answer.
#[test]
fn no_page_is_a_panic() {
    for at in 0..PAGE.len() {
        assert!(read(&PAGE[..at]).is_err(), "cut at {at}");
        let without = format!("{}{}", &PAGE[..at], &PAGE[at + 1..]);
        drop(read(&without));
    }
}
