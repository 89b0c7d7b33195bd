"""Connection settings from arguments, environment variables and a CLI profile, in that order."""

import os
import re
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .. import _check
from .._errors import InvalidArgumentError
from .._options import ClientOptions
from . import credentials
from .files import read_text

_DEFAULT_PORT = 7401
# The settings of a profile that apply only to its own endpoints.
_CREDENTIALS = ("token_file", "cert", "cert_key", "allow_plaintext")
_ENDPOINT = re.compile(r"(?:(https?)://)?([\w.-]+|\[[0-9A-Fa-f:.]+\])(?::(\d{1,5}))?/?", re.ASCII)


class Settings:
    def __init__(self, endpoints: str | Iterable[str] | None, options: ClientOptions) -> None:
        _check.keywords(options, ClientOptions)
        self.timeout = _check.seconds("timeout", options.get("timeout", 30))
        self.connect_timeout = _check.seconds("connect_timeout", options.get("connect_timeout", 10))
        profile = _profile()

        def setting(name: str, given: object) -> Any:
            return given if given is not None else os.environ.get(f"FLOTILLA_{name.upper()}") or profile.get(name)

        def flag(name: str, given: object) -> bool:
            return _parse_flag(name, setting(name, None)) if given is None else _check.flag(name, given)

        endpoints = setting("endpoints", endpoints)
        schemes, self.endpoints = _parse_endpoints("127.0.0.1" if endpoints is None else endpoints)
        if not set(self.endpoints) <= set(_parse_endpoints(profile.get("endpoints") or "127.0.0.1")[1]):
            profile = {name: value for name, value in profile.items() if name not in _CREDENTIALS}
        self.forward = flag("forward", options.get("forward"))
        self.allow_plaintext = flag("allow_plaintext", options.get("allow_plaintext"))
        files = [setting(name, options.get(name)) for name in ("cafile", "cert", "cert_key")]
        self.tls = credentials.tls(*files) if any(files) or "https" in schemes else None
        if self.tls and "http" in schemes:
            raise InvalidArgumentError("an endpoint starts with http:// although TLS is enabled; remove the prefix")
        token, token_file = options.get("token"), options.get("token_file")
        if token is None and token_file is None:
            token = setting("token", None)
            token_file = None if token else profile.get("token_file")
        self.token = credentials.Token(token, token_file)


def _parse_endpoints(endpoints: str | Iterable[str]) -> tuple[set[str], list[str]]:
    if isinstance(endpoints, bytes) or not isinstance(endpoints, Iterable):
        raise _check.wrong_type("endpoints", endpoints, "a string or a list of strings")
    schemes, addresses = set(), []
    for endpoint in endpoints.replace(",", " ").split() if isinstance(endpoints, str) else endpoints:
        match = _ENDPOINT.fullmatch(_check.text("endpoint", endpoint))
        if not match or match[2].isdigit() or not 0 < (port := int(match[3] or _DEFAULT_PORT)) < 65536:
            raise _check.invalid("endpoint", endpoint, "HOST:PORT or https://HOST:PORT, with a port from 1 to 65535")
        schemes.add(match[1])
        addresses.append(f"{match[2]}:{port}")
    if not addresses:
        raise _check.invalid("endpoints", endpoints, "at least one HOST:PORT")
    return schemes, addresses


def _parse_flag(name: str, value: object) -> bool:
    text = "false" if value is None else str(value).strip().lower()
    if text not in ("true", "1", "false", "0"):
        raise _check.invalid(f"FLOTILLA_{name.upper()}", value, "true, 1, false or 0")
    return text in ("true", "1")


def _profile() -> dict[str, Any]:
    """The CLI's current profile does not apply, because switching it must not redirect applications."""
    if not (name := os.environ.get("FLOTILLA_PROFILE")):
        return {}
    path = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "flotilla/config.toml"
    try:
        profiles = tomllib.loads(read_text("the file for FLOTILLA_PROFILE", path)).get("profiles")
    except tomllib.TOMLDecodeError as error:
        raise InvalidArgumentError(f"{path} is not valid TOML: {error}") from None
    if not isinstance(profiles, dict) or not isinstance(profile := profiles.get(name), dict):
        raise _check.invalid("FLOTILLA_PROFILE", name, f"a profile in {path}; see `flotilla profile list`")
    return profile
