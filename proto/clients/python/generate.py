"""Regenerates src/flotilla_client/_proto from proto/flotilla/v1. With --check, only compares it.

Generated code requires a Protobuf runtime that is at least as new as its protoc, so this uses the one in tests/lowest.txt.
That has no wheels for recent versions of Python, so --check compares only the descriptors, with the installed protoc.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
PACKAGE = "flotilla_client/_proto"
FILES = (
    "admin",
    "archive",
    "changes",
    "cluster",
    "errors",
    "groups",
    "log",
    "queue",
    "records",
    "schedules",
    "traces",
    "transactions",
)
# None of these changes the wire format.
REPLACEMENTS = {
    # Protobuf's registry is global, and the application may have its own stubs of flotilla.v1.
    "package flotilla.v1;": "package flotilla_client.v1;",
    'import "flotilla/v1/': f'import "{PACKAGE}/',
    # The checksum covers the body as it was sent, which encoding it again may not reproduce.
    "Records records = 11;": "bytes records = 11;",
}
OLD_PROTOC = ("bash", "-c", '. scripts/lib/prepare && . scripts/lib/prepare-clients && run_lowest_protoc "$@"', "generate.py")
INSTALLED_PROTOC = (sys.executable, "-m", "grpc_tools.protoc")


def _generate(protoc: tuple[str, ...]) -> dict[str, bytes]:
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        (root / PACKAGE).mkdir(parents=True)
        for name in FILES:
            text = (HERE.parents[1] / f"flotilla/v1/{name}.proto").read_text("utf-8")
            for old, new in REPLACEMENTS.items():
                text = text.replace(old, new)
            (root / PACKAGE / f"{name}.proto").write_text(text, "utf-8")
        options = [f"-I{root}", f"--python_out={root}", f"--pyi_out={root}"]
        if subprocess.call([*protoc, *options, *(f"{PACKAGE}/{name}.proto" for name in FILES)], cwd=HERE.parents[2]):
            sys.exit("protoc failed")
        return _modules(root)


def _modules(root: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in (root / PACKAGE).glob("*_pb2.py*")}


def _descriptors(modules: dict[str, bytes]) -> dict[str, list[bytes]]:
    return {name: re.findall(rb"AddSerializedFile\(.*", code) for name, code in modules.items()}


def _main(arguments: list[str]) -> None:
    old = _modules(HERE / "src")
    if arguments == ["--check"]:
        is_too_new = any(b"runtime_version" in code for code in old.values())
        if is_too_new or _descriptors(old) != _descriptors(_generate(INSTALLED_PROTOC)):
            sys.exit(f"{HERE / 'src' / PACKAGE} is out of date; run scripts/generate-clients")
    elif arguments:
        sys.exit(__doc__)
    else:
        new = _generate(OLD_PROTOC)
        for name in old.keys() - new.keys():
            (HERE / "src" / PACKAGE / name).unlink()
        for name, code in new.items():
            (HERE / "src" / PACKAGE / name).write_bytes(code)


if __name__ == "__main__":
    _main(sys.argv[1:])
