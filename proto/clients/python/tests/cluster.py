"""Three real nodes with TLS and tokens, by default from the programs in $FLOTILLA_BIN/plain."""

import os
import random
import shlex
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[4] / "scripts/cluster"


class Cluster:
    tls_require = "tls"
    auth_mode = "required"

    def __init__(self, directory: Path, programs: Path | None = None) -> None:
        self.directory = directory
        self.port = int(os.environ.get("FLOTILLA_PORT") or _free_port())
        self._programs = (programs or Path(os.environ["FLOTILLA_BIN"]) / "plain").resolve()
        self.server = self._programs / "flotilla-server"
        self._environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        # Further TOML tables for the nodes.
        self.settings = ""
        self.variables: dict[str, str] = {}
        for arguments in ("ca", "node node 127.0.0.1", "client billing"):
            self.cli(f"cert {arguments} --dir .")
        token = self.cli("token generate").strip()
        (directory / "admin.token").touch(0o600)
        (directory / "admin.token").write_text(token)
        self.variables = {
            "FLOTILLA_ENDPOINTS": ",".join(f"127.0.0.1:{self.port + index}" for index in range(3)),
            "FLOTILLA_CAFILE": str(directory / "ca.crt"),
            "FLOTILLA_TOKEN": token,
        }

    def cli(self, arguments: str, stdin: str = "") -> str:
        command = [str(self._programs / "flotilla"), *shlex.split(arguments)]
        return subprocess.check_output(
            command, input=stdin, text=True, cwd=self.directory, env=self._environment | self.variables
        )

    def control(self, *arguments: str) -> None:
        variables = {
            "FLOTILLA_BIN": str(self._programs),
            "FLOTILLA_STATE": str(self.directory / "state"),
            "FLOTILLA_PORT": str(self.port),
            "FLOTILLA_SETTINGS": f"""
                [tls]
                certificate = '{self.directory}/node.crt'
                key = '{self.directory}/node.key'
                ca = '{self.directory}/ca.crt'
                require = '{self.tls_require}'
                [auth]
                mode = '{self.auth_mode}'
                admin_token_file = '{self.directory}/admin.token'
                {self.settings}
            """,
        }
        subprocess.check_call([SCRIPT, *arguments], env=self._environment | variables)


def _free_port() -> int:
    """Returns the first of the script's ports, below the range for outgoing connections."""
    for base in random.sample(range(21101, 21590), 50):
        with suppress(OSError):
            for port in (base + listener + index for listener in range(0, 500, 100) for index in range(3)):
                socket.create_server(("127.0.0.1", port)).close()
            return base
    raise OSError("no free ports; set FLOTILLA_PORT")
