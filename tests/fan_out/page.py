"""Follows docs/using/fan-out.md on a development node.

A block after `<!-- from PATH -->` is an excerpt of that file. The `sh` blocks run in one Bash session, and the other Python
block is a program. A `text` block has the output of the block before it, in any order.
"""

import os
import re
import socket
import sys
import textwrap
from pathlib import Path

from flotilla_client.testing import DevServer
from programs import until

from guide import start_session

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/using/fan-out.md").read_text()


def test_the_excerpts_are_current() -> None:
    excerpts = re.findall(r"<!-- from (\S+) -->\n```\w+\n(.*?)```", PAGE, re.DOTALL)
    assert len(excerpts) == len(re.findall(r"^```(?!sh|text)\w", PAGE, re.MULTILINE)) - 1
    for path, code in excerpts:
        source = re.sub(r'(?m)^ +""".*"""\n', "", (ROOT / path).read_text())
        assert code in source or textwrap.indent(code, "    ") in source, f"{path} does not contain:\n{code}"


def test_the_commands_print_what_the_page_shows(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        page = PAGE.replace("8000", str(listener.getsockname()[1]))
    (program,) = re.findall(r"(?<!-->)\n```python\n(.*?)```", page, re.DOTALL)
    (tmp_path / "program.py").write_text(program)
    commands = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    mails, waited = (block.splitlines() for block in re.findall(r"```text\n(.*?)```", page, re.DOTALL))
    programs = Path(os.environ["FLOTILLA_BIN"]) / "plain"
    with DevServer(programs / "flotilla-server") as server:
        variables = {
            "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT / "proto/clients/python/src"),
            "HOME": str(tmp_path),
            "FLOTILLA_ENDPOINTS": server.endpoint,
            "flotilla": str(ROOT),
        }
        with start_session(tmp_path, variables, commands) as session:
            session.run("flotilla apply")
            session.run("shop.py")
            session.run("curl")

            def received() -> list[str]:
                return (tmp_path / "examples/shop/mail.log").read_text().splitlines()

            until("the mails", lambda: len(received()) >= len(mails))
            assert sorted(received()) == sorted(mails)
            session.remaining.insert(0, 'python "$HOME/program.py"\n')
            assert session.run("program.py").splitlines() == waited
            assert "1 passed" in session.run("pytest")
            assert not session.remaining
