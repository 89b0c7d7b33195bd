"""The matrix of ACLs against requests. A cell has the denial, or `allowed`, and what the response reveals."""

import hashlib
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

from differential import access_requests as catalog
from differential.access_requests import PREFIX, TOPIC, Request, request
from differential.server import Observations, Server
from messages import Connection, Message, codec, values
from wire import OK, Record, batch, error, wait

USER, PASSWORD = "matrix", "secret"
TYPES = {"topic": 2, "group": 3, "cluster": 4, "transaction": 5}
GENERAL = ["ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE"]
CONFIGS = ["DESCRIBE_CONFIGS", "ALTER_CONFIGS"]
CODES = {name: code for code, name in enumerate([*GENERAL, "CLUSTER_ACTION", *CONFIGS, "IDEMPOTENT_WRITE"], 2)}
CODES["TWO_PHASE_COMMIT"] = 15
# The operations that have an effect on each type.
EFFECTIVE = {
    "topic": GENERAL + CONFIGS,
    "group": ["ALL", "READ", "DELETE", "DESCRIBE", *CONFIGS],
    "cluster": ["ALL", "CREATE", "DELETE", "ALTER", "DESCRIBE", *CONFIGS, "CLUSTER_ACTION", "IDEMPOTENT_WRITE"],
    "transaction": ["ALL", "WRITE", "DESCRIBE", "TWO_PHASE_COMMIT"],
}
DENIALS = {29: "denied:topic", 30: "denied:group", 31: "denied:cluster", 53: "denied:transaction"}
# The coordinator is loading or changing, or a transaction is ending.
TRANSIENT = {14, 15, 16, 51}


def grants() -> Iterator[tuple[str, list[Message]]]:
    named = {"topic": TOPIC, "group": catalog.OFFSETS, "transaction": catalog.TRANSACTION}

    def on_all(pattern: str, deny: bool = False, user: str = USER) -> list[Message]:
        return [acl("ALL", kind, pattern.format(name), deny, user) for kind, name in named.items()]

    yield "none", []
    yield "everything", [acl("ALL", kind) for kind in TYPES]
    for kind, effective in EFFECTIVE.items():
        others = [acl("ALL", other) for other in named if other != kind]
        for operation in dict.fromkeys(GENERAL + CONFIGS + effective):
            yield f"only/{kind}/{operation}", [acl(operation, kind)]
            yield f"with-others/{kind}/{operation}", [acl(operation, kind), *others]
        for operation in effective:
            yield f"deny/{kind}/{operation}", [acl("ALL", kind), acl(operation, kind, deny=True), *others]
    for kind, operation in [("group", "DESCRIBE"), *(("topic", each) for each in ("CREATE", "DELETE", "DESCRIBE", "WRITE"))]:
        yield f"cluster-but/{kind}/{operation}", [*on_all("*"), acl("ALL", "cluster"), acl(operation, kind, deny=True)]
    yield "create-and-describe", [acl("CREATE", "cluster"), acl("DESCRIBE", "topic")]
    patterns = {"literal": "{}", "short-literal": PREFIX, "full-prefix": "{}*", "long-prefix": "{}x*", "wildcard": "*"}
    for name, pattern in patterns.items():
        yield f"pattern/{name}/allow", on_all(pattern)
        yield f"pattern/{name}/deny", on_all(f"{PREFIX}*") + on_all(pattern, deny=True)
    yield "pattern/literal/below-deny", on_all("{}") + on_all(f"{PREFIX}*", deny=True)
    yield "everyone/allow", [*on_all("*", user="*"), acl("ALL", "cluster", user="*")]
    yield "everyone/deny", on_all("*") + on_all("*", deny=True, user="*")
    yield "everyone/except-user", on_all("*", user="*") + on_all("{}", deny=True)


def acl(operation: str, kind: str, pattern: str = f"{PREFIX}*", deny: bool = False, user: str = USER) -> Message:
    pattern = "kafka-cluster" if kind == "cluster" else pattern
    name = pattern.removesuffix("*") or pattern
    resource = {"ResourceType": TYPES[kind], "ResourceName": name, "ResourcePatternType": 3 if name == pattern else 4}
    return resource | {"Principal": f"User:{user}", "Host": "*", "Operation": CODES[operation], "PermissionType": 3 - deny}


def observe(server: Server) -> Observations:
    with ExitStack() as stack:
        matrix = Matrix(server, stack)
        for index, (name, acls) in enumerate(grants()):
            ids, missing = matrix.prepare(acls), f"{PREFIX}missing-{index}"
            row = {each.name: cell(each, matrix.send(matrix.user, each)) for each in catalog.requests(ids, missing)}
            assert name != "everything" or all(found.startswith("allowed") for found in row.values()), row
            yield from ((f"{name}/{column}", found) for column, found in row.items())
            if row["Metadata.create"] == "allowed":
                matrix.delete_when_created(missing)
        yield from matrix.quota_fallback()
        matrix.replace_acls([])


def cell(sent: Request, response: Message) -> str:
    words = sorted({DENIALS[code] for code in values(response, "ErrorCode") if code in DENIALS}) or ["allowed"]
    # The other groups of a listing depend on the coordinator.
    names = [TOPIC, *(sent.coordinator or ())[1:]]
    words += [str(name) for name in names if str(name) in str(response) and str(name) not in str(sent.body)]
    words += ["configs"] * any(values(response, "Configs"))
    for bits in values(response, "AuthorizedOperations"):
        words += [name for name, code in CODES.items() if bits >> code & 1]
    return " ".join(words)


def is_wider(kafka: str, flotilla: str) -> bool:
    return bool(set(flotilla.split()) - set(kafka.split()) - set(DENIALS.values()))


def covered_keys() -> set[int]:
    apis = {each.api for each in catalog.requests({TOPIC: b"", catalog.DELETED_BY_ID: b""}, "")}
    return {codec(f"{api}Request", 0).key for api in apis | {"SaslHandshake", "SaslAuthenticate"}}


class Matrix:
    """An administrator and the user, each with a connection to every broker."""

    def __init__(self, server: Server, stack: ExitStack) -> None:
        self.server = server
        self.coordinators: dict[tuple[int, str] | None, int] = {None: 1}
        self.admin = [stack.enter_context(closing(Connection(address))) for address in server.bootstrap.split(",")]
        for connection in self.admin if server.token else []:
            connection.use_token(server.token)
        salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), bytes(16), 4096)
        password = {"Name": USER, "Mechanism": 1, "Iterations": 4096, "Salt": bytes(16), "SaltedPassword": salted}
        self.run(request("AlterUserScramCredentials", 0, Upsertions=[password]))
        server.wire.create(TOPIC, replicas=[[1]])
        assert error(server.wire.produce(TOPIC, batch([Record()]))) == OK
        server.settle()
        self.run(catalog.add_partition(catalog.TRANSACTION, self.run(catalog.init_transactional(catalog.TRANSACTION))))
        self.user = [stack.enter_context(closing(Connection(address))) for address in server.scram_bootstrap.split(",")]
        for connection in self.user:
            connection.use_password(USER, PASSWORD)

    def prepare(self, acls: list[Message]) -> dict[str, bytes]:
        """Sets the ACLs, and restores what the previous row has deleted. Returns the ids of the topics."""
        self.replace_acls(acls)
        for name in (catalog.DELETED, catalog.DELETED_BY_ID):
            self.server.wire.create(name, replicas=[[1]])
        self.run(catalog.COMMIT)
        self.run(catalog.MOVE_IDLE)
        wait(lambda: all(values(self.run(join), "Partitions") for join in (catalog.JOIN_CONSUMERS, catalog.JOIN_SHARED)))
        self.server.settle()
        topics = self.run(request("Metadata", 12, Topics=[{"Name": TOPIC}, {"Name": catalog.DELETED_BY_ID}]))["Topics"]
        return {topic["Name"]: topic["TopicId"] for topic in topics}

    def replace_acls(self, acls: list[Message]) -> None:
        self.run(request("DeleteAcls", 3, Filters=[catalog.acls_of(f"User:{user}") for user in (USER, "*")]))
        if acls:
            self.run(request("CreateAcls", 3, Creations=acls))

    def delete_when_created(self, topic: str) -> None:
        wait(lambda: error(self.server.wire.delete(topic)) == OK)

    def quota_fallback(self) -> Observations:
        """The user's own consumer rate must not hide the default producer rate."""
        self.replace_acls([acl("WRITE", "topic")])
        self.run(catalog.alter_quota(USER, "consumer_byte_rate", 1 << 30))
        for name, rate in (("without-default", None), ("default", 10_000)):
            self.run(catalog.alter_quota(None, "producer_byte_rate", rate))
            self.server.settle()
            response = self.send(self.user, catalog.produce("Produce", batch([Record(bytes(500_000))])))
            yield f"quota/{name}", "throttled" if response["ThrottleTimeMs"] else "unlimited"
        self.run(catalog.alter_quota(None, "producer_byte_rate", None))

    def run(self, sent: Request) -> Message:
        response = self.send(self.admin, sent)
        assert not any(values(response, "ErrorCode")), (sent, response)
        return response

    def send(self, connections: list[Connection], sent: Request) -> Message:
        while True:
            if (key := sent.coordinator) and key not in self.coordinators:
                self.coordinators[key] = self.server.wire.coordinator(key[1], bool(key[0])).node_id
            response = connections[self.coordinators[key] - 1].call(sent.api, sent.version, sent.body)
            if TRANSIENT.isdisjoint(values(response, "ErrorCode")):
                return response
            self.coordinators = {None: 1}
            time.sleep(0.05)
