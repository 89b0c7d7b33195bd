"""Tests of the statistics, the schedule and the page. They start no server."""

import json
import random
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from . import chart, page
from .comparison import Schedule, create_parser, plan
from .estimates import estimate, number, ratios
from .features import FEATURES as FEATURE_ROWS
from .method import ROUNDS_MIN, Options, alternate, table
from .peers import PEERS
from .processes import BenchmarkError
from .results import FEATURES, FLOTILLA, MARKS, Results
from .workloads import COUNTS, SHARES, WORKLOADS


class LibrariesSection(unittest.TestCase):
    def test_a_new_page_keeps_the_section_of_the_libraries(self) -> None:
        section = "\n## Client libraries\n\n| Row | 1.20 |\n"
        self.assertEqual(page.libraries_section("# Benchmarks\n\n## Method\n" + section), section)
        self.assertEqual(page.libraries_section("# Benchmarks\n"), "")


class Statistics(unittest.TestCase):
    def test_an_interval_covers_the_true_ratio_in_95_of_100_runs_although_the_host_drifts(self) -> None:
        source = random.Random(1)
        for rounds in (3, 7, 20):
            covered = 0
            for _ in range(1000):
                speeds = [source.uniform(1, 2) for _ in range(rounds)]
                ours, theirs = ([rate * speed * source.lognormvariate(0, 0.1) for speed in speeds] for rate in (3, 2))
                low, high = estimate(ratios(ours, theirs)).interval or (0, 0)
                covered += low < 1.5 < high
            self.assertAlmostEqual(covered, 950, delta=20)

    def test_zeros_and_few_values_have_no_interval(self) -> None:
        self.assertEqual([str(estimate(values)) for values in ([0, 0, 3], [5])], ["1.00", "5.00"])

    def test_numbers_have_three_digits(self) -> None:
        self.assertEqual([number(value) for value in (0, 0.000012345, 9.996, 60372)], ["0", "0.0000123", "10.0", "60,400"])

    def test_builds_are_compared_slice_by_slice(self) -> None:
        text = table([{("rate", "a"): [1, 10, 100], ("rate", "b"): [2, 20, 200]}], ["a", "b"])
        self.assertTrue(text.endswith("| 2.00 (2.00–2.00) |"), text)

    def test_the_order_rotates_and_a_deadline_ends_whole_rounds(self) -> None:
        order: list[str] = []
        alternate("ab", 20, order.append, deadline=0)
        self.assertEqual(("".join(order), ROUNDS_MIN), ("abbaab", 3))


class Comparison(unittest.TestCase):
    def setUp(self) -> None:
        parser = create_parser()
        self.tasks = plan(parser, parser.parse_args([]))
        run: dict[str, Any] = {
            "arguments": [],
            "tasks": self.tasks,
            "versions": dict.fromkeys(PEERS, "1"),
            "shared_cpus": False,
        }
        run |= dict.fromkeys(("date", "machine", "version", "kafka"), "text " * 10)
        run |= dict.fromkeys(("fsync_us", "seconds", "latency_seconds", "warm_up_seconds"), 1)
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory()), "runs.jsonl")
        self.path.write_text(json.dumps(run) + "\n")
        self.results = Results(self.path)

    def add(self, beside: str, name: str, theirs: list[float]) -> None:
        """Flotilla's figures are 100, and all shares of a core are too high."""
        figures, shares = [*WORKLOADS[name].figures, *COUNTS, "records"], dict.fromkeys([*SHARES, "foreign"], [1.0] * 3)
        values = {FLOTILLA: [100.0] * 3} | {peer: theirs for peer in beside.split(",") if peer in WORKLOADS[name].peers}
        self.results.add(beside, name, samples={key: dict.fromkeys(figures, each) | shares for key, each in values.items()})

    def test_a_full_page_has_every_workload_in_at_most_200_lines(self) -> None:
        self.results.add(FLOTILLA, FEATURES, samples={FLOTILLA: {each.title: [1, 1, 1] for each in FEATURE_ROWS}})
        for beside, name in self.results.missing:
            self.add(beside, name, [200, 200, 200])
        text = page.page(Results(self.path), "chart.svg")
        self.assertLessEqual(text.count("\n"), 200)
        for expected in (*(workload.title for workload in WORKLOADS.values()), *MARKS):
            self.assertIn(expected, text)
        self.assertNotIn("Failed", text)
        ElementTree.fromstring(chart.draw(page.charted(self.results)))

    def test_the_readme_has_the_headlines_and_the_chart_every_figure_in_which_another_server_wins(self) -> None:
        self.add("kafka-fsync", "produce", [200, 200, 200])
        self.add("kafka-fsync", "produce-1", [200, 200, 200])
        self.add("kafka-fsync", "produce-small", [50, 50, 50])
        self.add("rabbit", "latency", [200, 200, 200])
        self.add("rabbit", "queue", [50, 100, 200])
        self.assertEqual([row.workload for row in page.charted(self.results)], ["produce", "produce-1", "latency", "queue"])
        readme = page.with_headlines(f"before\n{page.BEGIN}\nstale\n{page.END}\nafter\n", self.results)
        for expected in ("**200†‡ · 0.500×**", "| 200†‡§ · 2.00× |", "≈1.00×"):
            self.assertIn(expected, readme)
        for unexpected in ("one partition", "100 bytes", "p99", "stale"):
            self.assertNotIn(unexpected, readme)
        self.assertEqual(page.split_readme(readme), ("before\n", "\nafter\n"))
        self.assertEqual(page.with_headlines(readme, self.results), readme)
        self.assertRaises(BenchmarkError, page.with_headlines, "no markers", self.results)

    def test_a_resumed_run_repeats_only_what_has_no_samples(self) -> None:
        self.results.add("rabbit", "queue", error="timeout")
        self.results.add("rabbit", "read", error="timeout")
        self.add("rabbit", "read", [1, 1, 1])
        self.assertEqual(Results(self.path).missing, [task for task in self.tasks if task != ("rabbit", "read")])
        self.assertIn("`queue` beside rabbit", " ".join(page.page(self.results, "chart.svg").split()))

    def test_no_deadline_is_after_the_end_of_the_run(self) -> None:
        schedule = Schedule(self.results, 3300, Options([]))
        deadlines = [schedule.deadline(*task) - time.monotonic() for task in self.tasks[1:]]
        self.assertGreater(min(deadlines), 30)
        self.assertAlmostEqual(max(deadlines), 3300, delta=1)

    def test_servers_and_workloads_can_be_selected(self) -> None:
        parser = create_parser()
        given = parser.parse_args(["--servers", "flotilla,rabbit", "--works", "produce,queue", "--rounds", "3"])
        self.assertEqual((plan(parser, given), given.slices), ([("rabbit", "produce"), ("rabbit", "queue")], 3))
