"""The driver of boto3. tests/sqs/test_sdks.py describes its input and output."""

import json
import sys
from base64 import b64decode, b64encode
from typing import Any

import boto3
from botocore import xform_name
from botocore.exceptions import ClientError


def decode(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: b64decode(value) if name == "BinaryValue" else value for name, value in fields.items()}


client = boto3.client("sqs")
for line in sys.stdin:
    request = json.loads(line, object_hook=decode)
    try:
        response = {"output": getattr(client, xform_name(request["action"]))(**request["input"])}
    except ClientError as error:
        attempts = error.response["ResponseMetadata"]["RetryAttempts"] + 1
        response = {"error": type(error).__name__, "code": error.response["Error"]["Code"], "attempts": attempts}
    print(json.dumps(response, default=lambda value: b64encode(value).decode()), flush=True)
