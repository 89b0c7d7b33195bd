"""The sources of connection settings, against a node that requires a token."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from proxy import Proxy

import flotilla_client as fc
from flotilla_client.testing import DevServer


class Secured(NamedTuple):
    endpoint: str
    token: str
    token_file: Path


@pytest.fixture(scope="module")
def node(programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    token = subprocess.check_output([programs / "flotilla", "token", "generate"], text=True).strip()
    (file := tmp_path_factory.mktemp("node") / "token").touch(0o600)
    file.write_text(token)
    settings = {"auth.mode": "required", "auth.admin_token_file": str(file)}
    with DevServer(programs / "flotilla-server", settings=settings) as server:
        yield Secured(server.endpoint, token, file)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_token_file_can_be_from_windows(node: Secured, tmp_path: Path, encoding: str) -> None:
    (file := tmp_path / "token").write_text(f"{node.token}\r\n", encoding)
    with fc.connect(node.endpoint, token_file=file) as client:
        assert client.list_queues() == []


def test_arguments_precede_variables_and_the_profile(node: Secured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "flotilla").mkdir()
    profile = f"[profiles.p]\nendpoints = '{node.endpoint}'\ntoken_file = '{node.token_file}'"
    (tmp_path / "flotilla/config.toml").write_text(profile)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("FLOTILLA_PROFILE", "p")
    fc.connect().close()
    with Proxy(node.endpoint) as other, pytest.raises(fc.AuthenticationError):
        fc.connect(other.endpoint)  # The profile's credentials apply only to its own endpoints.
    monkeypatch.setenv("FLOTILLA_TOKEN", "wrong")
    with pytest.raises(fc.AuthenticationError):
        fc.connect()
    fc.connect(token=node.token).close()
    monkeypatch.setenv("FLOTILLA_PROFILE", "missing")
    with pytest.raises(fc.FlotillaError, match="missing"):
        fc.connect(node.endpoint)


def test_a_token_needs_tls_or_loopback(node: Secured, monkeypatch: pytest.MonkeyPatch) -> None:
    # This address reaches the same node, but is not a loopback address.
    endpoint = node.endpoint.replace("127.0.0.1", "0.0.0.0")
    with pytest.raises(fc.AuthenticationError, match="TLS"):
        fc.connect(endpoint, token=node.token)
    fc.connect(endpoint, token=node.token, allow_plaintext=True).close()
    monkeypatch.setenv("FLOTILLA_ALLOW_PLAINTEXT", "true")
    fc.connect(endpoint, token=node.token).close()


@pytest.mark.parametrize("option", ["forward", "allow_plaintext"])
def test_a_variable_is_validated_unless_the_argument_is_set(
    endpoint: str, monkeypatch: pytest.MonkeyPatch, option: str
) -> None:
    monkeypatch.setenv(variable := f"FLOTILLA_{option.upper()}", "maybe")
    with pytest.raises(fc.InvalidArgumentError, match=f"{variable}.*maybe"):
        fc.connect()
    fc.connect(**{option: False}).close()  # type: ignore[arg-type]


def test_the_timeouts_apply_to_an_unresponsive_node(proxy: Proxy) -> None:
    with fc.connect(timeout=0.5) as client, proxy.paused():
        with pytest.raises(fc.UnavailableError, match=proxy.endpoint):
            fc.connect(connect_timeout=0.1)
        with pytest.raises(fc.UnavailableError):
            client.list_topics()
