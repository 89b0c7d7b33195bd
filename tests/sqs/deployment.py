"""Three nodes with TLS and ACLs behind HAProxy."""

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from endpoint import HTTP, WEB, Endpoint, free_port, serving
from nodes import Nodes

# HAProxy retries only connection attempts, so the clients see every interrupted request.
HAPROXY = """
defaults
    mode http
    option redispatch
    timeout connect 10s
    timeout client 2m
    timeout server 2m
listen sqs
    bind 127.0.0.1:{port} ssl crt {directory}/balancer.pem
    balance roundrobin
    option httpchk GET /readyz
    default-server ssl ca-file {directory}/ca.crt check check-ssl inter 1s
"""


@dataclass
class Deployment:
    nodes: Nodes
    url: str
    # Every token that a client has sent, valid or not.
    tokens: list[str] = field(default_factory=list)

    def with_token(self, token: str) -> Endpoint:
        self.tokens.append(token)
        return Endpoint(self.url, token, self.nodes.variables["FLOTILLA_CAFILE"])

    def principal(self, topic: str, group: str = "") -> Endpoint:
        """A new principal with these operations on the tests' queues."""
        name = uuid.uuid4().hex
        for kind, operations in (("topic", topic), ("group", group)):
            if operations:
                self.nodes.cli(f"access grant {name} {operations} {kind}:jobs-*")
        return self.with_token(self.nodes.cli(f"token create {name}").strip())

    def logs_with_tokens(self) -> list[str]:
        logs = {path.parent.name: path.read_text() for path in self.nodes.directory.glob("state/node-*/log")}
        assert len(logs) == self.nodes.count
        return [node for node, text in logs.items() if any(token and token in text for token in self.tokens)]


@contextmanager
def deploy(nodes: Nodes) -> Iterator[Deployment]:
    directory, port = nodes.directory, free_port()
    nodes.cli("cert node balancer 127.0.0.1 --dir .")
    (directory / "balancer.pem").write_text("".join((directory / f"balancer.{part}").read_text() for part in ("crt", "key")))
    servers = (f"    server node-{n + 1} 127.0.0.1:{nodes.port + WEB + n} port {nodes.port + HTTP + n}\n" for n in range(3))
    (directory / "haproxy.cfg").write_text(HAPROXY.format(port=port, directory=directory) + "".join(servers))
    with nodes.running(), serving(["haproxy", "-db", "-f", directory / "haproxy.cfg"], port):
        yield Deployment(nodes, f"https://127.0.0.1:{port}")
