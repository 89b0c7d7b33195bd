"""scripts/generate-reference reads each kind of declaration, and rejects those that it cannot read."""

import runpy
import sys
import unittest
from pathlib import Path
from types import SimpleNamespace

generator = SimpleNamespace(**runpy.run_path(str(Path(__file__).resolve().parents[2] / "scripts/generate-reference")))

METRICS = """\
pub struct PeerLabels {
    /// The other node.
    pub peer: u32,
    pub(crate) lane: &'static str,
}

flotilla_types::metrics! {
    pub struct Metrics in sub_registry_with_prefix("app");

    // A comment; with a semicolon.
    sent: Family<PeerLabels, Counter> =
        register_with_unit("sent", "Bytes sent; by peer", Unit::Bytes);
    sizes: Histogram = register("sizes", "Sizes"), Histogram::new([1.0, 2.0]);
}
"""
RULE = """\
      # Start the node.
      - alert: Down
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A node is down."
          runbook: docs/operating/alerts.md#down
"""
FILES = {
    "crates/types/src/limits.rs": "pub const BATCH: usize = 8 << 20;\npub const WAIT: Duration = Duration::from_secs(4 * 60);",
    "crates/other/src/lib.rs": "const BATCH: usize = 1;",
    "crates/node/src/lib.rs": """use flotilla_types::limits;
const BATCH: usize = 2;
const LARGE: u64 = limits::BATCH as u64 + (1 << 20);
const SMALL: usize = flotilla_other::BATCH + BATCH;
const COMPUTED: usize = largest(BATCH);
""",
    generator.SETTINGS: '# Header.\n\n# The ID. The value is an example.\nid = 1\n\n# Storage.\n[store]\n# *\nsize = "2GiB"\n',
}


def render(template: str) -> str:
    return str(generator.render(FILES, "docs/reference/page.md", template))


class Generator(unittest.TestCase):
    def test_metrics_have_their_exported_names_and_labels(self) -> None:
        expected = [
            ("app_sent_bytes_total", "counter", ["peer", "lane"], "Bytes sent; by peer"),
            ("app_sizes", "histogram", [], "Sizes"),
        ]
        self.assertEqual(list(generator.declared_metrics("a.rs", METRICS)), expected)

    def test_settings_are_written_from_their_declarations(self) -> None:
        source = """pub struct Config {
    /// A window.
    #[setting(default = "1s", advanced)]
    pub window: Duration,
    /// The
    /// size.
    #[setting(default = 2)]
    pub size: u32,
    #[setting(default = true)]
    #[serde(skip)]
    pub hidden: bool,
}"""
        toml = generator.declared_table({"crates/app/src/config.rs": source}, "app::config::Config")
        self.assertEqual(toml, f'# The size.\nsize = 2\n\n{generator.ADVANCED}\n# A window.\nwindow = "1s"')
        common, _, advanced = "\n".join(generator.setting_tables(f"# Header.\n\n[app]\n{toml}\n")).partition("## Advanced")
        self.assertEqual(
            [("app.size" in part, "app.window" in part) for part in (common, advanced)], [(True, False), (False, True)]
        )

    def test_an_unreadable_metric_is_reported(self) -> None:
        for old, new in [(": Histogram", ": Summary"), ('"Sizes"', "HELP"), ("struct PeerLabels", "struct Other")]:
            with self.assertRaisesRegex(generator.Unreadable, "^a.rs: "):
                list(generator.declared_metrics("a.rs", METRICS.replace(old, new)))

    def test_each_metric_is_in_exactly_one_section(self) -> None:
        metrics = list(generator.declared_metrics("a.rs", METRICS))
        tables = generator.metric_tables(metrics, ["app_*", "app_sent_*"])
        self.assertEqual(["app_sent" in table for table in tables.values()], [False, True])
        for sections, problem in [(["app_sizes"], "app_sent_bytes_total"), (["app_* gone"], "gone")]:
            with self.assertRaisesRegex(generator.Unreadable, problem):
                generator.metric_tables(metrics, sections)

    def test_each_reason_needs_its_own_comment(self) -> None:
        proto = "enum ErrorReason {\n  // A group.\n\n  // One.\n  //\n  // Two.\n  ERROR_REASON_A = 1;\n}\n"
        self.assertEqual(generator.reasons(proto), {"A": "One.\n\nTwo."})
        with self.assertRaisesRegex(generator.Unreadable, "A has no comment"):
            generator.reasons(proto.replace("Two.\n", "Two.\n\n"))

    def test_each_alert_needs_a_runbook_and_a_link_to_it(self) -> None:
        self.assertEqual(
            list(generator.runbooks(RULE)), ["## Down\n\nA node is down. (critical, after 30s)\n\nStart the node."]
        )
        for old, new in [("      # Start the node.\n", ""), ("#down", "#up"), ("      - alert", "  - alert")]:
            with self.assertRaises(generator.Unreadable):
                list(generator.runbooks(RULE.replace(old, new)))

    def test_each_setting_needs_a_comment(self) -> None:
        page = render("{{settings}}")
        self.assertIn("| `id` | none | The ID. |\n\n## `[store]`\n\nStorage.\n", page)
        self.assertIn('| `store.size` | `"2GiB"` | \\* |', page)
        with self.assertRaisesRegex(generator.Unreadable, "`b = 2` has no comment"):
            generator.sections("# Header.\n\n# A.\na = 1\nb = 2\n")

    def test_values_come_from_constants_and_defaults(self) -> None:
        template = "{{size node::LARGE}}; {{count node::SMALL}}; {{time types::limits::WAIT}}; {{count store.size / 1024}}"
        self.assertEqual(render(template), "9 MiB; 3; 4 min; 2,097,152")

    def test_an_unreadable_placeholder_is_reported(self) -> None:
        for template in ["{{size node::GONE}}", "{{size node::COMPUTED}}", "{{size store.gone}}", "{{mass 1}}", "{{size 1}"]:
            with self.assertRaises(generator.Unreadable):
                render(template)

    def test_paths_become_relative_links(self) -> None:
        template = "See docs/using/a.md#b. [C](docs/reference/page.md#c), [D](deploy/d)"
        self.assertEqual(render(template), "See [a.md#b](../using/a.md#b). [C](#c), [D](../../deploy/d)")


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    # scripts/lib/summary counts tests in pytest's format.
    print(f"{result.testsRun - failed} passed, {failed} failed in 0.00s")
    sys.exit(not result.wasSuccessful())
