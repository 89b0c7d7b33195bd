//! Components keep untrusted text inert and tolerate degenerate values.

use maud::{Render, html};

use super::*;

const UNTRUSTED: &str = "\"><xmp>\u{202e}\u{1b}";

#[test]
fn every_component_shows_markup_and_control_characters_as_text() {
    let frame = Frame {
        cluster: UNTRUSTED,
        node: "node 1",
        version: "1.0.0",
        user: Some(UNTRUSTED),
        sign_in: None,
        can_sign_out: true,
        is_read_only: false,
        navigation: &[],
        notice: html! {},
    };
    for component in [
        text(UNTRUSTED),
        badge(Tone::Good, UNTRUSTED),
        meter(UNTRUSTED, 0.5, Tone::Good, ""),
        notice(Tone::Warning, UNTRUSTED, ""),
        empty(UNTRUSTED, ""),
        error(UNTRUSTED, ""),
        panel(UNTRUSTED, "").render(),
        table(UNTRUSTED, &[], html! {}),
        Page::new(UNTRUSTED, html! {}).standalone(),
        Page::new("Title", html! {}).framed(&frame),
    ] {
        let html = component.into_string();
        assert!(html.contains("&quot;&gt;&lt;xmp&gt;") && !html.contains("<xmp>"), "{html}");
        assert!(html.contains("U+202E") && html.contains("U+001B"), "{html}");
        assert!(!html.contains(['\u{202e}', '\u{1b}']), "{html}");
    }
}

#[test]
fn text_around_a_control_character_is_unchanged() {
    assert_eq!(text("é\nש").into_string(), "<bdi>é<span class=\"code-point\">U+000A</span>ש</bdi>");
}

#[test]
fn a_meter_stays_within_its_range() {
    for (fraction, percent) in [(0.426, 43), (-1.0, 0), (7.0, 100), (f64::INFINITY, 100), (f64::NAN, 0)] {
        let html = meter("Disk", fraction, Tone::Neutral, "").into_string();
        assert!(html.contains(&format!("width=\"{percent}%\"")), "{fraction}: {html}");
    }
}
