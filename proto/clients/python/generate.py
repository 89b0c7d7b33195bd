"""Regenerates src/flotilla_client/_proto from proto/flotilla/v1. With --check, only compares it."""

import sys
import tempfile
from importlib import resources
from pathlib import Path

from grpc_tools import protoc

HERE = Path(__file__).resolve().parent
PACKAGE = "flotilla_client/_proto"
FILES = ("admin", "cluster", "errors", "groups", "log", "queue", "records", "traces", "transactions")
# None of these changes the wire format.
REPLACEMENTS = {
    # Protobuf's registry is global, and the application may have its own stubs of flotilla.v1.
    "package flotilla.v1;": "package flotilla_client.v1;",
    'import "flotilla/v1/': f'import "{PACKAGE}/',
    # The checksum covers the body as it was sent, which encoding it again may not reproduce.
    "Records records = 11;": "bytes records = 11;",
}


def _generate(root: Path) -> None:
    (root / PACKAGE).mkdir(parents=True)
    for name in FILES:
        text = (HERE.parents[1] / f"flotilla/v1/{name}.proto").read_text("utf-8")
        for old, new in REPLACEMENTS.items():
            text = text.replace(old, new)
        (root / PACKAGE / f"{name}.proto").write_text(text, "utf-8")
    options = [f"-I{root}", f"-I{resources.files('grpc_tools') / '_proto'}", f"--python_out={root}", f"--pyi_out={root}"]
    if protoc.main(["protoc", *options, *(f"{PACKAGE}/{name}.proto" for name in FILES)]):
        sys.exit("protoc failed")


def _modules(root: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in (root / PACKAGE).glob("*_pb2.py*")}


def _main(arguments: list[str]) -> None:
    if arguments not in ([], ["--check"]):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        _generate(Path(directory))
        new, old = _modules(Path(directory)), _modules(HERE / "src")
    for name in sorted(name for name in new | old if new.get(name) != old.get(name)):
        path = HERE / "src" / PACKAGE / name
        if arguments:
            sys.exit(f"{path} is out of date; run scripts/generate-clients")
        elif name in new:
            path.write_bytes(new[name])
        else:
            path.unlink()


if __name__ == "__main__":
    _main(sys.argv[1:])
