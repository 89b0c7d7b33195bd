"""The names, types and labels of the metrics, as scripts/generate-reference reads them."""

import runpy
from pathlib import Path

from ..model import ROOT, Surface, Unreadable, rust_sources


def extract(root: Path, surface: Surface) -> None:
    generator = runpy.run_path(str(ROOT / "scripts/generate-reference"))
    files = rust_sources(root, "crates/*/src/**/*.rs")
    try:
        metrics = [metric for path, text in files.items() for metric in generator["declared_metrics"](path, text)]
        metrics += generator["process_metrics"](files)
    except (generator["Unreadable"], KeyError) as error:
        raise Unreadable(f"cannot read the metrics: {error}") from error
    for metric in metrics:
        surface.add(metric.name, metric.type, *(f"label {label}" for label in metric.labels))
