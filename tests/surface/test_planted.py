"""The check fails for a change that is planted in a copy of the sources, and passes for additions that break no program."""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import NamedTuple

from .kinds import KINDS
from .kinds.typescript import MODULES, PACKAGE
from .model import ROOT

COPIED = ["crates", "deploy/config", "docs", "proto", "scripts", "tests/surface"]
NOT_COPIED = ["node_modules", "dist", "addons", "*.so", "testdata", ".*"]
PYTHON = "proto/clients/python/src/flotilla_client"
TYPESCRIPT = f"{PACKAGE}/src"
RECORDS = "proto/flotilla/v1/records.proto"
CONFIG = "crates/client/src/config.rs"
QUEUE_SETTINGS = "crates/types/src/queue_settings.rs"
COMMAND = "crates/server/src/command.rs"
OPENAPI = "crates/server/src/web/api/openapi.json"
CHANGELOG = "docs/changelog.md"
TOPIC_PAGE = "docs/reference/cli/topic.md"


class Change(NamedTuple):
    """Replaces the first match of `pattern` in the first file that has one."""

    files: str
    pattern: str
    replacement: str


# The start of the line that the check must print, and the change that causes it.
BREAKING = {
    "protobuf: `Header: value = 2": Change(RECORDS, r"(message Header \{[^}]*)bytes value = 2;", r"\1"),
    "protobuf: `Header: key = 1": Change(RECORDS, r"(message Header \{[^}]*)string key", r"\1bytes key"),
    "rust: `Consumer: is_idle(": Change("crates/client/src/consumer.rs", "pub fn is_idle", "fn is_idle"),
    "rust: `Producer: async prepare(": Change("crates/client/src/producer.rs", r"fn prepare\(&self", "fn prepare(&mut self"),
    "rust: `ROUTING_KEY: const`": Change("crates/client/src/lib.rs", ", ROUTING_KEY", ""),
    "rust: `types::NodeId: const get(": Change("crates/types/src/id.rs", "pub const fn get", "pub fn get"),
    "rust: `ProducerOptions: only": Change(CONFIG, r"pub struct ProducerOptions \{", r"\g<0> pub planted: bool,"),
    "rust: `OutOfRange: only": Change(CONFIG, r"pub enum OutOfRange \{", r"\g<0> Planted,"),
    "rust: `Options: only": Change(CONFIG, "pub struct Options ", r"#[non_exhaustive] \g<0>"),
    "rust: `types::Clock: only": Change("crates/types/src/time.rs", r"pub trait Clock.*\{", r"\g<0> fn planted(&self);"),
    "python: `Client.describe_topic: ": Change(f"{PYTHON}/_blocking.py", "def describe_topic", "def _describe_topic"),
    "python: `aio.Client.describe_topic: only": Change(
        f"{PYTHON}/aio.py", r"def describe_topic\(self, topic: str", r"\g<0>, a: int"
    ),
    "python: `ClientOptions: cafile: ": Change(f"{PYTHON}/_options.py", r"\n    cafile: .*", ""),
    "typescript: `Client.listTopics: ": Change(f"{TYPESCRIPT}/client.ts", r"\n  listTopics\(", "\n  private listTopics("),
    "typescript: `ClientOptions: only": Change(f"{TYPESCRIPT}/options.ts", r"\n  cafile\?", "\n  cafile"),
    "cli: `flotilla topic describe: --compaction`": Change(TOPIC_PAGE, r"\| `--compaction` .*\n", ""),
    "cli: `flotilla topic trim: ": Change(TOPIC_PAGE, "# flotilla topic trim", "# flotilla topic cut"),
    "server-flags: `flotilla-server: --check-config`": Change(COMMAND, "pub check_config", "pub check"),
    "json: `flotilla topic list: partition_count`": Change(TOPIC_PAGE, r"\| `partition_count` .*\n", ""),
    "json: `flotilla, in errors: exit_code`": Change("crates/cli/src/exit.rs", '"exit_code":', '"code":'),
    "json: `POST /v1/topics/{}/records 200: results[].duplicate: ": Change(OPENAPI, '"duplicate":', '"repeated":'),
    "json: `registry: is_compatible`": Change("crates/server/src/web/registry/*.rs", '"is_compatible":', '"compatible":'),
    "routes: `GET /contexts: ": Change("crates/server/src/web/registry/routes.rs", r'.*"GET /contexts".*', ""),
    "routes: `GET /readyz: ": Change("crates/server/src/http.rs", r'route\("/readyz"', 'route("/ready"'),
    "settings: `node: data_dir = ": Change("deploy/config/node.toml", r"\n#data_dir = .*", ""),
    "settings: `topic: retention = 7d`": Change("docs/using/topics.md", r"(`--retention` \| )`7d`", r"\1`1d`"),
    "settings: `queue: canary = ": Change(QUEUE_SETTINGS, r"3, Canary, .*", '3, Trial, trial: Share, ROLLOUT, "none", "";'),
    "metrics: `flotilla_leaderless_partitions: ": Change(
        "crates/broker/src/**/metrics.rs", "_leaderless_partitions", "_planted"
    ),
}

HARMLESS = [
    Change(RECORDS, r"message Header \{", r"\g<0> string planted = 99;"),
    Change(QUEUE_SETTINGS, r"pub struct SettingInfo \{", r"\g<0> pub planted: bool,"),
    Change(QUEUE_SETTINGS, r"3, Canary, .*", '\\g<0>\n/// Planted.\n99, Planted, planted: bool, V0_5, "true", "";'),
    Change("crates/types/src/topic.rs", r"(?s)\$generate! \{(.*?)retention (\{.*?\n {12}\})", r"\g<0> planted \2"),
    Change("crates/client/src/queue/admin/jobs.rs", r"\nstates! \{", "\\g<0>\n/// Planted.\nPlanted,"),
    Change("crates/types/src/time.rs", r"pub trait Clock.*\{", r"\g<0> fn planted(&self) {}"),
    Change("crates/client/src/consumer.rs", "pub fn is_idle", "pub const fn is_idle"),
    Change("crates/client/src/producer.rs", r"fn prepare\(&self, topic", "fn prepare(&self, name"),
    Change("crates/client/src/lib.rs", r"\Z", "pub use partitioner::Partitioner as Planted;"),
    Change(f"{PYTHON}/aio.py", r"def describe_topic\(self, topic: str", r"\g<0> | bytes, planted: int = 0"),
    Change(f"{PYTHON}/_options.py", r"\n    cafile: ", r"\n    planted: int\g<0>"),
    Change(f"{TYPESCRIPT}/client.ts", r"\n  listTopics\([^)]*", r"\g<0>, planted?: number"),
    Change(f"{TYPESCRIPT}/options.ts", r"\n  cafile\?:", r"\n  planted?: number;\g<0> Buffer |"),
    Change(TOPIC_PAGE, r"\| `--compaction` ", r"| `--planted` | Planted. |  |\n\g<0>"),
    Change(COMMAND, "pub check_config: bool,", r"\g<0> #[arg(long)] pub planted: Option<u32>,"),
    Change(OPENAPI, '"duplicate":', r'"planted": {"type": "string"}, \g<0>'),
    Change("deploy/config/node.toml", r"\n#data_dir = ", r"\n#planted = 1\g<0>"),
]


def check_with(changes: list[Change]) -> subprocess.CompletedProcess[str]:
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        for name in COPIED:
            shutil.copytree(ROOT / name, root / name, ignore=shutil.ignore_patterns(*NOT_COPIED))
        (root / PACKAGE / "node_modules").symlink_to(MODULES)
        for change in changes:
            files = [file for file in sorted(root.glob(change.files)) if re.search(change.pattern, file.read_text("utf-8"))]
            assert files, f"the sources have changed, so update {change}"
            files[0].write_text(re.sub(change.pattern, change.replacement, files[0].read_text("utf-8"), count=1), "utf-8")
        command = [sys.executable, "-B", "-m", "surface", "check"]
        return subprocess.run(command, cwd=root / "tests", capture_output=True, text=True, check=False)


class Planted(unittest.TestCase):
    def test_every_kind_has_a_planted_change(self) -> None:
        self.assertEqual({line.partition(":")[0] for line in BREAKING}, set(KINDS))

    def test_each_breaking_change_is_reported(self) -> None:
        # The real upgrade steps may name what is planted.
        result = check_with([*BREAKING.values(), Change(CHANGELOG, "(?s)\n## .*?(?=\n## )", "")])
        self.assertEqual((result.returncode, result.stderr), (1, ""))
        missed = [line for line in BREAKING if f"\n{line}" not in f"\n{result.stdout}"]
        self.assertEqual(missed, [], result.stdout)

    def test_a_break_passes_with_its_upgrade_step(self) -> None:
        section = "\n## Planted\n\n### Upgrade steps\n\n- Remove `--compaction` from `flotilla topic describe`.\n\n## "
        result = check_with([BREAKING["cli: `flotilla topic describe: --compaction`"], Change(CHANGELOG, "\n## ", section)])
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_harmless_additions_pass(self) -> None:
        result = check_with(HARMLESS)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
