"""The same requests through boto3 and the AWS SDKs for JavaScript and Go, with their default settings.

For each line {"action", "input"}, a driver prints {"output"}, or {"error", "code", "attempts"} with the type of the SDK's
exception. Binary values are in base64.
"""

import json
import os
import sys
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from hashlib import md5
from subprocess import PIPE, Popen
from typing import Any

import pytest

from deployment import Deployment
from endpoint import Endpoint, queue_name, wait_until

SDKS = {
    "boto3": [sys.executable, "boto3_sdk.py"],
    "javascript": ["node", "node/sdk.cjs"],
    "go": [f"{os.environ['FLOTILLA_TEST_SQS_CLIENTS']}/go-sdk"],
}
BODY = 'Grüße, 世界 🚢 "<&>"\t\r\n'
ATTRIBUTES = {
    "text": {"DataType": "String", "StringValue": BODY},
    "number": {"DataType": "Number", "StringValue": "-12.5"},
    "bytes": {"DataType": "Binary", "BinaryValue": b64encode(bytes(range(256))).decode()},
    "custom": {"DataType": "Number.int", "StringValue": "7"},
    # The names of headers that Flotilla interprets.
    "dlq.offset": {"DataType": "String", "StringValue": "not a number"},
    "traceparent": {"DataType": "String", "StringValue": "not a trace"},
}


class Sdk:
    def __init__(self, process: Popen[str]) -> None:
        self._process = process

    def call(self, action: str, **fields: object) -> Any:
        response = self._exchange(action, fields)
        assert "output" in response, f"{action}: {response}"
        return response["output"]

    def fail(self, action: str, **fields: object) -> Any:
        response = self._exchange(action, fields)
        assert response.get("attempts") == 1, f"{action} must fail without a retry: {response}"
        return response

    def receive(self, url: str, count: int, **fields: object) -> list[Any]:
        messages: list[Any] = []

        def has_all() -> bool:
            limit = count - len(messages)
            output = self.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=limit, WaitTimeSeconds=1, **fields)
            messages.extend(output.get("Messages", []))
            return len(messages) == count

        wait_until(has_all, lambda: f"{count} messages, of which {len(messages)} have arrived")
        return messages

    def _exchange(self, action: str, fields: object) -> Any:
        assert self._process.stdout
        print(json.dumps({"action": action, "input": fields}), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, f"the driver exited during {action}"
        # Go prints absent fields as null.
        return json.loads(line, object_hook=lambda found: {name: value for name, value in found.items() if value is not None})


Connect = Callable[[Endpoint], Sdk]


@pytest.fixture(params=SDKS)
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    with ExitStack() as stack:
        yield lambda endpoint: Sdk(stack.enter_context(endpoint.running(SDKS[request.param], stdin=PIPE, stdout=PIPE)))


@pytest.fixture
def sdk(connect: Connect, owner: Endpoint) -> Sdk:
    return connect(owner)


@pytest.fixture
def url(owner: Endpoint) -> str:
    return owner.create_queue(queue_name(), VisibilityTimeout=3600)


def test_a_queue_is_created_changed_and_deleted(sdk: Sdk, owner: Endpoint) -> None:
    name = queue_name()
    url = sdk.call("CreateQueue", QueueName=name, Attributes={"VisibilityTimeout": "45"})["QueueUrl"]
    assert url == f"{owner.url}/000000000000/{name}"
    assert sdk.call("GetQueueUrl", QueueName=name)["QueueUrl"] == url
    assert sdk.call("ListQueues", QueueNamePrefix=name)["QueueUrls"] == [url]
    sdk.call("SetQueueAttributes", QueueUrl=url, Attributes={"DelaySeconds": "5"})
    expected = {"VisibilityTimeout": "45", "DelaySeconds": "5", "QueueArn": f"arn:aws:sqs:us-east-1:000000000000:{name}"}
    assert sdk.call("GetQueueAttributes", QueueUrl=url, AttributeNames=list(expected))["Attributes"] == expected
    sdk.call("TagQueue", QueueUrl=url, Tags={"Team": "Billing", "stage": "test"})
    sdk.call("UntagQueue", QueueUrl=url, TagKeys=["stage"])
    assert sdk.call("ListQueueTags", QueueUrl=url)["Tags"] == {"Team": "Billing"}
    sdk.call("DeleteQueue", QueueUrl=url)
    assert sdk.fail("GetQueueUrl", QueueName=name)["error"] == "QueueDoesNotExist"


def test_a_message_keeps_its_body_and_attributes(sdk: Sdk, owner: Endpoint, url: str) -> None:
    sent = sdk.call("SendMessage", QueueUrl=url, MessageBody=BODY, MessageAttributes=ATTRIBUTES)
    assert (sent["MD5OfMessageBody"], sent["MD5OfMessageAttributes"]) == (md5(BODY.encode()).hexdigest(), digest(ATTRIBUTES))
    for count, (names, attributes) in enumerate(((["All"], ATTRIBUTES), (["text"], {"text": ATTRIBUTES["text"]})), 1):
        [message] = sdk.receive(url, 1, MessageAttributeNames=names, MessageSystemAttributeNames=["All"])
        assert (message["MessageId"], message["Body"]) == (sent["MessageId"], BODY)
        assert message["MessageAttributes"] == attributes
        assert (message["MD5OfBody"], message["MD5OfMessageAttributes"]) == (sent["MD5OfMessageBody"], digest(attributes))
        assert message["Attributes"]["ApproximateReceiveCount"] == str(count)
        sdk.call("ChangeMessageVisibility", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=1)
    [message] = sdk.receive(url, 1)
    for _ in range(2):
        sdk.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    owner.await_empty(url)


def test_the_entries_of_a_batch_fail_individually(sdk: Sdk, owner: Endpoint, url: str) -> None:
    def call(action: str, entries: list[dict[str, Any]]) -> None:
        output = sdk.call(action, QueueUrl=url, Entries=[{"Id": str(number)} | entry for number, entry in enumerate(entries)])
        assert sorted(entry["Id"] for entry in output["Successful"]) == list("123456789")
        assert [(entry["Id"], entry["SenderFault"]) for entry in output["Failed"]] == [("0", True)]

    def receive() -> list[dict[str, Any]]:
        messages = sdk.receive(url, len(bodies))
        assert sorted(message["Body"] for message in messages) == bodies
        return [{"ReceiptHandle": handle} for handle in ("invalid", *(message["ReceiptHandle"] for message in messages))]

    bodies = [f"{number} {BODY}" for number in range(9)]
    call("SendMessageBatch", [{"MessageBody": body} for body in ("\0", *bodies)])
    call("ChangeMessageVisibilityBatch", [entry | {"VisibilityTimeout": 1} for entry in receive()])
    call("DeleteMessageBatch", receive())
    owner.await_empty(url)


def test_invalid_requests_raise_typed_errors(sdk: Sdk, url: str) -> None:
    def batch(*ids: object) -> tuple[str, dict[str, Any]]:
        return "SendMessageBatch", {"QueueUrl": url, "Entries": [{"Id": str(each), "MessageBody": "job"} for each in ids]}

    requests: dict[str, tuple[str, dict[str, Any]]] = {
        "QueueDoesNotExist": ("SendMessage", {"QueueUrl": f"{url}-missing", "MessageBody": "job"}),
        "QueueNameExists": ("CreateQueue", {"QueueName": url.split("/")[-1], "Attributes": {"VisibilityTimeout": "1"}}),
        "InvalidAttributeName": ("GetQueueAttributes", {"QueueUrl": url, "AttributeNames": ["Unknown"]}),
        "InvalidAttributeValue": ("SetQueueAttributes", {"QueueUrl": url, "Attributes": {"DelaySeconds": "901"}}),
        "InvalidMessageContents": ("SendMessage", {"QueueUrl": url, "MessageBody": "\0"}),
        "ReceiptHandleIsInvalid": ("DeleteMessage", {"QueueUrl": url, "ReceiptHandle": "invalid"}),
        "EmptyBatchRequest": batch(),
        "TooManyEntriesInBatchRequest": batch(*range(11)),
        "BatchEntryIdsNotDistinct": batch(1, 1),
        "InvalidBatchEntryId": batch("no spaces"),
    }
    assert [sdk.fail(action, **fields)["error"] for action, fields in requests.values()] == list(requests)
    assert sdk.fail("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=11)["code"] == "InvalidParameterValue"


def test_access_requires_a_token_and_an_acl(connect: Connect, deployment: Deployment, receiver: Endpoint, url: str) -> None:
    sender = deployment.principal(topic="write")
    for token in ("", sender.token[::-1], sender.token[:-4]):
        connect(deployment.with_token(token)).fail("SendMessage", QueueUrl=url, MessageBody="unauthenticated")
    sending, receiving = connect(sender), connect(receiver)
    denied = [
        receiving.fail("SendMessage", QueueUrl=url, MessageBody="denied"),
        sending.fail("ReceiveMessage", QueueUrl=url),
        *(each.fail(action, QueueUrl=url) for each in (sending, receiving) for action in ("PurgeQueue", "DeleteQueue")),
        *(each.fail("CreateQueue", QueueName=queue_name()) for each in (sending, receiving)),
    ]
    assert {response["code"] for response in denied} == {"AccessDenied"}
    sending.call("SendMessage", QueueUrl=url, MessageBody="allowed")
    assert receiving.receive(url, 1)[0]["Body"] == "allowed"


def digest(attributes: Mapping[str, Mapping[str, str]]) -> str:
    """The algorithm of the SQS Developer Guide. These SDKs verify at most the body's digest."""

    def field(value: bytes) -> bytes:
        return len(value).to_bytes(4) + value

    encoded = b""
    for name, attribute in sorted(attributes.items()):
        encoded += field(name.encode()) + field(attribute["DataType"].encode())
        if "BinaryValue" in attribute:
            encoded += b"\2" + field(b64decode(attribute["BinaryValue"]))
        else:
            encoded += b"\1" + field(attribute["StringValue"].encode())
    return md5(encoded).hexdigest()
