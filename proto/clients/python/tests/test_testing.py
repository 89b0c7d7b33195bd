"""The helpers for an application's tests."""

import tempfile
from pathlib import Path

import pytest

import flotilla_client as fc
from flotilla_client.testing import DevServer, request_cancel


def test_a_missing_program_is_explained(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(fc.NotFoundError, match="not on the PATH"):
        DevServer()
    monkeypatch.setenv("FLOTILLA_SERVER", str(tmp_path))
    with pytest.raises(fc.NotFoundError, match="FLOTILLA_SERVER is"):
        DevServer()


@pytest.mark.parametrize(
    ("script", "timeout", "message"),
    [("echo defect >&2; exit 3", 60, "exited with code 3\ndefect"), ("exec sleep 600", 0.01, "not ready within")],
)
def test_a_failed_start_is_explained(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str, timeout: float, message: str
) -> None:
    (program := tmp_path / "server").write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o700)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(fc.UnavailableError, match=message):
        DevServer(program, timeout=timeout).start()
    assert list(tmp_path.iterdir()) == [program]


def test_a_test_can_cancel_its_own_job() -> None:
    job = fc.Job("t", 0, 0, b"v")
    before = job.cancel_requested
    request_cancel(job)
    assert (before, job.cancel_requested, job.lease_lost) == (False, True, False)
