"""The differential test: moto and Flotilla get the same requests, and differ only as differences.toml explains."""

import json
import re
import sys
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from endpoint import DEPTHS, WEB, Endpoint, free_port, serving
from nodes import Nodes

# Only the presence of these fields is compared.
VARYING = re.compile(r"MessageId|ReceiptHandle|SequenceNumber|SenderId|NextToken|TaskHandle|Message|.*Timestamp")
ABSENT = "absent"
MIB = 1 << 20


class Observer:
    """Records the error of each case, or each field of its response as CASE/FIELD."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.found: dict[str, str] = {}

    def __call__(self, case: str, action: str, url: str = "", **fields: object) -> Any:
        assert case not in self.found
        try:
            response = getattr(self.endpoint.sqs, action)(**fields, **({"QueueUrl": url} if url else {}))
        except ClientError as error:
            self.found[case] = f"{error.response['ResponseMetadata']['HTTPStatusCode']} {error.response['Error']['Code']}"
            return {}
        self.found[case] = "ok" if "RequestId" in response.pop("ResponseMetadata") else "no request ID"
        self._record(case, response)
        return response

    def receive(self, case: str, url: str, **fields: object) -> str:
        """Returns the receipt handle of the next message, which must exist."""
        fields = {"WaitTimeSeconds": 20, "VisibilityTimeout": 3600, "AttributeNames": ["All"]} | fields
        return str(self(case, "receive_message", url, **fields)["Messages"][0]["ReceiptHandle"])

    def _record(self, path: str, value: object) -> None:
        name = path.split("/")[-1]
        if name.startswith("Redrive") and isinstance(value, str):
            value = json.loads(value)
        if isinstance(value, list):
            value = {item["Id"] if isinstance(item, dict) and "Id" in item else at: item for at, item in enumerate(value)}
        if isinstance(value, dict):
            for key, item in value.items():
                self._record(f"{path}/{key}", item)
        else:
            text = "present" if VARYING.fullmatch(name) else str(value)
            self.found[path] = text.replace(self.endpoint.url, "").replace("123456789012", "000000000000")


def queues(see: Observer) -> None:
    url = see("create", "create_queue", QueueName="queue-a", tags={"Team": "a b"})["QueueUrl"]
    see("defaults", "get_queue_attributes", url, AttributeNames=["All"])
    see("no attributes", "get_queue_attributes", url)
    see("create again", "create_queue", QueueName="queue-a")
    see("create differently", "create_queue", QueueName="queue-a", Attributes={"DelaySeconds": "1"})
    for case, name in {"empty": "", "80": "q" * 80, "81": "q" * 81, "space": "a b", "dot": "a.b", "fifo": "a.fifo"}.items():
        see(f"name {case}", "create_queue", QueueName=name)
    see("fifo without suffix", "create_queue", QueueName="plain", Attributes={"FifoQueue": "true"})
    limits = {
        "DelaySeconds": (0, 900),
        "MaximumMessageSize": (1024, MIB),
        "MessageRetentionPeriod": (60, 1_209_600),
        "ReceiveMessageWaitTimeSeconds": (0, 20),
        "VisibilityTimeout": (0, 43_200),
    }
    for name, (lowest, highest) in limits.items():
        for value in (lowest, highest):
            see(f"set {name} {value}", "set_queue_attributes", url, Attributes={name: str(value)})
            see(f"get {name} {value}", "get_queue_attributes", url, AttributeNames=[name])
        see(f"exceed {name}", "set_queue_attributes", url, Attributes={name: str(highest + 1)})
    for name, text in {"Unknown": "1", "KmsMasterKeyId": "key", "Policy": '{"Statement": []}'}.items():
        see(f"set {name}", "set_queue_attributes", url, Attributes={name: text})
    see("get Unknown", "get_queue_attributes", url, AttributeNames=["Unknown"])
    see("add permission", "add_permission", url, Label="a", AWSAccountIds=["111111111111"], Actions=["SendMessage"])
    see("tag", "tag_queue", url, Tags={"stage": "", "cost:center": "é/1"})
    see("untag", "untag_queue", url, TagKeys=["stage", "missing"])
    see("tags", "list_queue_tags", url)
    see("51 tags", "tag_queue", url, Tags={f"tag-{number}": "a" for number in range(51)})
    see.endpoint.create_queue("queue-b")
    see("list", "list_queues", QueueNamePrefix="queue-")
    see("list a page", "list_queues", QueueNamePrefix="queue-", MaxResults=1)
    see("list none", "list_queues", QueueNamePrefix="missing")
    see("delete", "delete_queue", url)
    see("deleted get_queue_url", "get_queue_url", QueueName="queue-a")
    for action in ("delete_queue", "purge_queue", "receive_message", "list_queue_tags", "get_queue_attributes"):
        see(f"deleted {action}", action, url)


def messages(see: Observer) -> None:
    url, sink = see.endpoint.create_queue("messages"), see.endpoint.create_queue("sink")
    text = {"DataType": "String", "StringValue": "é"}
    attributes = {"a.one": text, "a.two": {"DataType": "Binary.png", "BinaryValue": b"\0\xff"}, "b": text}
    trace = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1-5759e988-bd862e3fe1be46a994272793"}}
    see("empty", "receive_message", url)
    see("send", "send_message", url, MessageBody="é", MessageAttributes=attributes, MessageSystemAttributes=trace)
    for names in ([], ["All"], [".*"], ["a.*"], ["b", "missing"]):
        handle = see.receive(f"receive {','.join(names) or 'none'}", url, MessageAttributeNames=names)
        see.endpoint.sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=0)
    handle = see.receive("receive count", url, AttributeNames=["ApproximateReceiveCount"])
    see("in flight", "receive_message", url)
    see("delay", "send_message", url, MessageBody="later", DelaySeconds=900)
    see("available", "send_message", url, MessageBody="now")
    see("depths", "get_queue_attributes", url, AttributeNames=DEPTHS)
    for timeout in (600, 43_201):
        see(f"extend {timeout}", "change_message_visibility", url, ReceiptHandle=handle, VisibilityTimeout=timeout)
    see("extend invalid", "change_message_visibility", url, ReceiptHandle="invalid", VisibilityTimeout=1)
    for case, receipt in {"delete": handle, "delete again": handle, "delete invalid": "invalid"}.items():
        see(case, "delete_message", url, ReceiptHandle=receipt)
    see("extend deleted", "change_message_visibility", url, ReceiptHandle=handle, VisibilityTimeout=1)
    see("purge", "purge_queue", url)
    see("purged", "receive_message", url)
    see("purged depths", "get_queue_attributes", url, AttributeNames=DEPTHS)
    see("purge again", "purge_queue", url)
    for name, value in (("MaxNumberOfMessages", 0), ("MaxNumberOfMessages", 11), ("WaitTimeSeconds", 21)):
        see(f"{name} {value}", "receive_message", url, **{name: value})
    sends: dict[str, dict[str, Any]] = {
        "empty body": {"MessageBody": ""},
        "largest body": {"MessageBody": "x" * MIB},
        "larger body": {"MessageBody": "x" * (MIB + 1)},
        "control character": {"MessageBody": "\1"},
        "long delay": {"DelaySeconds": 901},
        "group": {"MessageGroupId": "tenant"},
        "deduplication": {"MessageDeduplicationId": "a"},
        "11 attributes": {"MessageAttributes": {f"a{number}": text for number in range(11)}},
        "reserved attribute": {"MessageAttributes": {"AWS.a": text}},
        "attribute name": {"MessageAttributes": {"a b": text}},
        "attribute type": {"MessageAttributes": {"a": text | {"DataType": "Text"}}},
        "attribute number": {"MessageAttributes": {"a": text | {"DataType": "Number"}}},
        "attribute without value": {"MessageAttributes": {"a": {"DataType": "String"}}},
    }
    for case, fields in sends.items():
        see(case, "send_message", sink, **{"MessageBody": "job"} | fields)


def batches(see: Observer) -> None:
    url = see.endpoint.create_queue("batches")
    see("send", "send_message_batch", url, Entries=[{"Id": "a", "MessageBody": "a"}, {"Id": "b", "MessageBody": "b"}])
    handles = {"first": see.receive("receive", url), "second": see.receive("receive next", url), "invalid": "invalid"}
    entries = [{"Id": name, "ReceiptHandle": handle} for name, handle in handles.items()]
    see("extend", "change_message_visibility_batch", url, Entries=[entry | {"VisibilityTimeout": 600} for entry in entries])
    see("delete", "delete_message_batch", url, Entries=entries)
    delays = [{"Id": str(delay), "MessageBody": "a", "DelaySeconds": delay} for delay in (900, 901)]
    see("long delay", "send_message_batch", url, Entries=delays)
    see("too large", "send_message_batch", url, Entries=[{"Id": name, "MessageBody": "x" * (MIB // 2)} for name in "abc"])
    actions: dict[str, dict[str, object]] = {
        "send_message_batch": {"MessageBody": "a"},
        "delete_message_batch": {"ReceiptHandle": handles["first"]},
    }
    for action, fields in actions.items():
        for case, ids in {"none": "", "eleven": "abcdefghijk", "repeated id": "aa", "invalid id": "!"}.items():
            see(f"{action} {case}", action, url, Entries=[{"Id": each} | fields for each in ids])


def fifo(see: Observer) -> None:
    url = see.endpoint.create_queue("order.fifo", FifoQueue=True)
    names = ["FifoQueue", "ContentBasedDeduplication", "DeduplicationScope", "FifoThroughputLimit"]
    see("defaults", "get_queue_attributes", url, AttributeNames=names)
    see("no group", "send_message", url, MessageBody="a", MessageDeduplicationId="a")
    see("batch without ID", "send_message_batch", url, Entries=[{"Id": "a", "MessageBody": "a", "MessageGroupId": "a"}])
    see("no deduplication", "send_message", url, MessageBody="a", MessageGroupId="a")
    see("delay", "send_message", url, MessageBody="a", MessageGroupId="a", MessageDeduplicationId="a", DelaySeconds=1)
    for body, identity in (("first", "1"), ("duplicate", "1"), ("second", "2")):
        see(f"send {body}", "send_message", url, MessageBody=body, MessageGroupId="a", MessageDeduplicationId=identity)
    handle = see.receive("first", url)
    see("blocked", "receive_message", url)
    see("by content", "set_queue_attributes", url, Attributes={"ContentBasedDeduplication": "true"})
    for case in ("send content", "send content again"):
        see(case, "send_message", url, MessageBody="other", MessageGroupId="b")
    see("delete other group", "delete_message", url, ReceiptHandle=see.receive("other group", url))
    see("delete first", "delete_message", url, ReceiptHandle=handle)
    see("delete second", "delete_message", url, ReceiptHandle=see.receive("second", url))
    see("drained", "receive_message", url)
    for number in "34":
        see(f"send {number}", "send_message", url, MessageBody=number, MessageGroupId="a")
    see.receive("whole group", url, MaxNumberOfMessages=10, AttributeNames=[])


def redrive(see: Observer) -> None:
    url, target = see.endpoint.create_queue("source"), see.endpoint.create_queue("dead")
    arn = see.endpoint.arn(target)
    for case, policy in {
        "missing target": {"deadLetterTargetArn": f"{arn}-missing", "maxReceiveCount": 1},
        "no count": {"deadLetterTargetArn": arn},
        "set": {"deadLetterTargetArn": arn, "maxReceiveCount": "2"},
    }.items():
        see(case, "set_queue_attributes", url, Attributes={"RedrivePolicy": json.dumps(policy)})
    see("get", "get_queue_attributes", url, AttributeNames=["RedrivePolicy"])
    see("sources", "list_dead_letter_source_queues", target)
    see("send", "send_message", url, MessageBody="a", MessageAttributes={"a": {"DataType": "Number", "StringValue": "1"}})
    for case in ("first", "last"):
        see.endpoint.sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=see.receive(case, url), VisibilityTimeout=0)
    see("exhausted", "receive_message", url, WaitTimeSeconds=1)
    see.receive("dead letter", target, MessageAttributeNames=["All"])
    see("remove", "set_queue_attributes", url, Attributes={"RedrivePolicy": ""})
    see("removed", "get_queue_attributes", url, AttributeNames=["RedrivePolicy"])


@pytest.fixture(scope="module")
def endpoints(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Endpoint, Endpoint]]:
    port = free_port()
    with (
        serving([sys.executable, "-m", "moto.server", "--host", "127.0.0.1", "--port", str(port)], port),
        Nodes(tmp_path_factory.mktemp("sqs")).running() as nodes,
    ):
        yield Endpoint(f"http://127.0.0.1:{port}"), Endpoint(f"http://127.0.0.1:{nodes.port + WEB}")


@pytest.mark.parametrize("section", [queues, messages, batches, fifo, redrive])
def test_only_explained_differences_exist(endpoints: tuple[Endpoint, Endpoint], section: Callable[[Observer], None]) -> None:
    moto, flotilla = map(Observer, endpoints)
    section(moto)
    section(flotilla)
    differing = {name for name in moto.found | flotilla.found if moto.found.get(name) != flotilla.found.get(name)}
    # If only one side has failed, the fields of the other are no further differences.
    found = {
        name: flotilla.found.get(name, ABSENT) for name in differing if "/" not in name or name.split("/")[0] not in differing
    }
    print(f"{len(found)} of {len(moto.found | flotilla.found)} values differ")
    listed = tomllib.loads(Path(__file__).with_name("differences.toml").read_text()).get(section.__name__, {})
    unexpected = [
        f"{name}: moto {moto.found.get(name, ABSENT)}, Flotilla {flotilla.found.get(name, ABSENT)}, listed {listed.get(name)}"
        for name in sorted(found | listed)
        if found.get(name) != listed.get(name)
    ]
    if unexpected:
        pytest.fail("\n".join(unexpected), pytrace=False)
