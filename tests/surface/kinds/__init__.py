"""One extractor for each kind of surface. They read sources and generated files, and compile nothing."""

from collections.abc import Callable
from pathlib import Path

from ..model import Surface, Unreadable
from . import cli, json_fields, metrics, protobuf, python, routes, rust, server_flags, settings, typescript

KINDS: dict[str, Callable[[Path, Surface], None]] = {
    "protobuf": protobuf.extract,
    "rust": rust.extract,
    "python": python.extract,
    "typescript": typescript.extract,
    "cli": cli.extract,
    "server-flags": server_flags.extract,
    "json": json_fields.extract,
    "routes": routes.extract,
    "settings": settings.extract,
    "metrics": metrics.extract,
}


def extract(kind: str, root: Path) -> Surface:
    surface = Surface()
    KINDS[kind](root, surface)
    if not surface.entries:
        raise Unreadable(f"found no entry of the kind {kind}")
    return surface
