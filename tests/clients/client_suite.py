"""Apache Kafka's own client tests pass against real nodes, except for those in suite/differences.toml.

FLOTILLA_TEST_CASES selects tests by a regular expression on CLASS.METHOD. FLOTILLA_TEST_JOBS is the number of tests that
run at a time.
"""

import os
import re
from collections import Counter
from collections.abc import Iterator

import pytest

from suite.differences import Difference, differences, is_in_manual, skipped
from suite.runner import Result, Suite, start_suite

CASES = os.environ.get("FLOTILLA_TEST_CASES", "")
ACCEPTED = ("passed", "differs", "embedded")


@pytest.fixture(scope="module")
def suite(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Suite]:
    with start_suite(tmp_path_factory.mktemp("suite")) as started:
        yield started


def test_each_difference_is_in_the_manual() -> None:
    assert sorted({each.manual for each in differences().values() if not is_in_manual(each.manual)}) == []


def test_each_listed_test_exists(suite: Suite) -> None:
    assert sorted({*differences(), *skipped()}.difference(suite.tests)) == []


@pytest.mark.timeout(0)
def test_only_listed_tests_fail(suite: Suite, capsys: pytest.CaptureFixture[str]) -> None:
    tests = [test for test in suite.tests if re.search(CASES, test)]
    assert tests, f"no test matches {CASES}"
    listed = differences()
    outcomes = {test: "embedded" for test in skipped() if test in tests}
    for result in suite.run([test for test in tests if test not in outcomes]):
        outcomes[result.test] = outcome = judge(result, listed.get(result.test))
        with capsys.disabled():
            print(f"{outcome:8} {result.seconds:4.0f} s  {result.test}  {result.embedded}".rstrip(), flush=True)
            if outcome not in ACCEPTED:
                print(result.error, *map(without_frameworks, result.failures), sep="\n", flush=True)
    with capsys.disabled():
        counts = Counter(outcomes.values())
        unexpected = sorted(f"{outcome} {test}" for test, outcome in outcomes.items() if outcome not in ACCEPTED)
        print(
            f"{len(tests)} tests: {counts['passed']} passed, {counts['differs']} differ as documented, "
            f"{counts['embedded']} need embedded brokers, {len(unexpected)} unexpected"
        )
    if unexpected:
        pytest.fail("\n".join(unexpected), pytrace=False)


def judge(result: Result, difference: Difference | None) -> str:
    if result.error:
        return "ERROR"
    if result.embedded or not result.failures:
        return "OBSOLETE" if difference else "embedded" if result.embedded else "passed"
    return "differs" if difference and all(re.search(difference.error, each) for each in result.failures) else "FAILED"


def without_frameworks(trace: str) -> str:
    return re.sub(r"\t+at (org\.junit\.|java\.base/|jdk\.|Suite\.).*\n", "", trace)
