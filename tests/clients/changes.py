"""Every change through every entrance: the dry run's effects are what then happens, and a refusal changes nothing.

The cells share one cluster, and compare inventories of all of it. `$` stands for a name that only one cell uses.
"""

import html
import http.client
import itertools
import json
import os
import re
import shlex
import subprocess
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlencode

import flotilla_client
import grpc
import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka import admin as kafka
from google.protobuf import json_format, message_factory
from programs import until

from nodes import Nodes
from pullers import TIMEOUT_SECONDS, WEB
from stubs import compile_proto
from waiting import waiting_for

# The steps that precede a change: commands of the CLI, and the other verbs of `Site.prepare`.
LEDGER = "topic create $ -p 1 -r 1 --retention unlimited; send $; group seek $-audit --topic $ --to 1 --yes"
QUEUE = "queue create $ -p 1 -r 1 --order key; send $"
ADOPTED = f"topic create $ -p 1 -r 1; {QUEUE}"
DEAD = "queue create $ -p 1 -r 1 --dead-letter-topic $-dead; send $"
SUBSCRIPTION = "topic create $-in -p 1 -r 1; send $-in; queue create $-in -g $ --order key --dead-letter-topic $-dead"
SCHEDULE = "schedule create $ --topic $ --every 300d --value tick"
DENIED = "access grant $ read topic:*; access deny $ read topic:$"
QUOTA = "quota set $ --requests 10 --produce 1MiB"

# These exist throughout, and no cell may change them.
BYSTANDERS: dict[str, Any] = {
    "topics": {"shared": {"partitions": 1, "max_retention_delay": "1s"}},
    "queues": {"shared": {}, "billing": {"topics": ["shared"]}},
}

# A cell that starts with `-` has the reason why its entrance cannot express the change.
NO_CALL = "- it has no such call"
NO_SETTING = "- it has no such setting"
NO_CREATE = "- it creates or updates a queue with the same request"
LONG_RETENTION = "- its shortest retention is a minute; see test_sqs_keeps_the_jobs_of_another_queue"
EXISTS = "already exists"


@dataclass(frozen=True)
class Row:
    """A cell is a verb with arguments in JSON, or a command of the CLI.

    Attributes:
        effects: Each is `KIND NAME COUNT`. `!` marks one that needs a confirmation, and `!!` one that Kafka and SQS refuse too.
        edits: The objects that are created, and the fields that change.
        sqs_edits: The further fields of the queue that get the defaults of SQS.
        error: A part of the message with which the change is refused, even if it is confirmed.
    """

    name: str
    setup: str
    cli: str
    apply: str
    console: str
    python: str = NO_CALL
    typescript: str = NO_CALL
    grpc: str = NO_CALL
    kafka: str = NO_CALL
    sqs: str = NO_CALL
    effects: str = ""
    edits: str = ""
    sqs_edits: str = ""
    error: str = ""


LOWER_RETENTION = {
    "cli": "topic update $ --retention 1s",
    "apply": 'apply {"topics": {"$": {"retention": "1s"}}}',
    "console": 'topics/update?topic=$ {"retention": "1s"}',
    "python": 'update_topic {"retention": 1}',
    "typescript": 'updateTopic {"retentionMs": 1000}',
    "grpc": 'Admin/UpdateTopic {"topic": {"topic": "$", "config": {"retention": "1s"}}, "updateMask": "config.retention"}',
    "kafka": 'IncrementalAlterConfigs {"retention.ms": "1000"}',
    "sqs": LONG_RETENTION,
    "edits": "topic $ retention=1s",
}
TRIM = {
    "cli": "topic trim $ --before 2",
    "apply": "- it declares no records",
    "console": 'topics/trim?topic=$ {"before": "2"}',
    "grpc": 'Admin/TrimTopic {"trims": [{"topic": "$", "before_offset": 2}]}',
    "kafka": "DeleteRecords 2",
}
DELETE_TOPIC = {
    "cli": "topic delete $",
    "apply": 'prune {"topics": {}, "queues": {}, "schedules": {}}',
    "console": "topics/delete?topic=$",
    "python": "delete_topic",
    "typescript": "deleteTopic",
    "grpc": 'Admin/DeleteTopic {"topic": "$"}',
    "kafka": "DeleteTopics",
}
CREATE_QUEUE = {
    "cli": "queue create $ --lease 77s",
    "apply": 'apply {"queues": {"$": {"lease": "77s"}}}',
    "console": 'queues/create {"name": "$", "lease-duration": "77s"}',
    "python": 'queue.create {"lease": 77}',
    "typescript": 'queue.create {"leaseMs": 77000}',
    "grpc": NO_CREATE,
    "sqs": 'CreateQueue {"QueueName": "$", "Attributes": {"VisibilityTimeout": "77"}}',
}
DEAD_LETTER_TOPIC = {
    "cli": "queue update $ --dead-letter-topic $-new",
    "apply": 'apply {"queues": {"$": {"dead_letter_topic": "$-new"}}}',
    "console": NO_SETTING,
    "python": 'configure_queue_group {"dead_letter_topic": "$-new"}',
    "typescript": 'configureQueueGroup {"deadLetterTopic": "$-new"}',
    "grpc": 'Groups/UpdateGroup {"group": {"group_id": "$", "queue_policy": {"dead_letter_topic": "$-new"}},'
    ' "updateMask": "queuePolicy"}',
    "sqs": "- a redrive policy also sets the attempts",
}
DELETE_QUEUE = {
    "cli": "queue delete $",
    "apply": 'prune {"topics": {}, "queues": {}, "schedules": {}}',
    "console": "queues/delete?group=$",
    "python": "queue.delete",
    "typescript": "queue.delete",
    "grpc": 'Queue/DeleteQueue {"group_id": "$"}',
    "kafka": "- it deletes a group without its topics",
    "sqs": "DeleteQueue",
}

TABLE = [
    Row("lower retention", f"{LEDGER}; age 1", effects="protection $, !records $ 3", **LOWER_RETENTION),
    Row(
        "lower retention with a short max_retention_delay",
        f"{QUEUE}; topic update $ --max-retention-delay 1s --yes; age 2",
        effects="protection $, !records $ 3, !!jobs $ 3",
        **LOWER_RETENTION,
    ),
    Row(
        "lower max_retention_delay",
        f"{QUEUE}; topic update $ --retention 1s; age 2",
        effects="protection $, !records $ 3, !!jobs $ 3",
        edits="topic $ max_retention_delay=1s",
        cli="topic update $ --max-retention-delay 1s",
        apply='apply {"topics": {"$": {"max_retention_delay": "1s"}}}',
        console='topics/update?topic=$ {"max_retention_delay": "1s"}',
        python=NO_SETTING,
        typescript=NO_SETTING,
        grpc='Admin/UpdateTopic {"topic": {"topic": "$", "config": {"max_retention_delay": "1s"}},'
        ' "updateMask": "config.maxRetentionDelay"}',
        kafka=NO_SETTING,
        sqs=NO_SETTING,
    ),
    Row("trim records", LEDGER, effects="records $ 2", **TRIM),
    Row("trim jobs", QUEUE, effects="records $ 2, !!jobs $ 2", **TRIM),
    Row(
        "delete a topic with offsets",
        LEDGER,
        effects="topic $ 3, !offsets $-audit 1",
        **DELETE_TOPIC | {"apply": "- it does not prune a topic that a consumer group uses"},
    ),
    Row("delete a topic with a queue", QUEUE, effects="topic $ 3, !!jobs $ 3, !queue $", **DELETE_TOPIC),
    Row(
        "delete a topic with a schedule",
        f"topic create $ -p 1 -r 1; {SCHEDULE}",
        effects="topic $ 0, !!schedule $",
        **DELETE_TOPIC,
    ),
    Row("create a queue", "", edits="topic $, queue $", **CREATE_QUEUE),
    Row("create a declared queue", QUEUE, error=EXISTS, **CREATE_QUEUE | {"apply": NO_CREATE}),
    Row("create a subscription's name", SUBSCRIPTION, error=EXISTS, **CREATE_QUEUE | {"apply": NO_CREATE}),
    Row(
        "create an implicit queue",
        "topic create $ -p 1 -r 1; pull; send $",
        edits="queue $ lease_duration=77s",
        sqs_edits="backoff.initial=0s circuit_breaker=false fair_by=key isolate_after=0 max_in_flight=10000"
        " owns_dead_letters=true unlimited_attempts=true",
        **CREATE_QUEUE,
    ),
    Row(
        "create a subscription",
        "topic create $ -p 1 -r 1",
        edits="queue $-other",
        cli="queue create $ -g $-other",
        apply='apply {"queues": {"$-other": {"topics": ["$"]}}}',
        console="- a new queue reads the topic of its name",
        python='configure_queue_group {"group": "$-other"}',
        typescript='configureQueueGroup {"group": "$-other"}',
        grpc='Groups/UpdateGroup {"group": {"group_id": "$-other", "group_type": "GROUP_TYPE_QUEUE", "topics": ["$"],'
        ' "queue_policy": {}}, "updateMask": "queuePolicy"}',
    ),
    Row(
        "create an invalid queue",
        "",
        error="priority_by",
        cli="queue create $ --order key --priority-by header:p",
        apply='apply {"queues": {"$": {"order": "key", "priority_by": "header:p"}}}',
        console='queues/create {"name": "$", "order": "key", "priority_by": "header:p"}',
        python='queue.create {"order": "key", "priority_by": "header:p"}',
        typescript='queue.create {"order": "key", "priorityBy": "header:p"}',
        grpc=NO_CREATE,
        sqs=NO_SETTING,
    ),
    Row(
        "filter",
        QUEUE,
        effects="!jobs $ 2",
        edits='queue $ filter=key == "a"',
        cli="""queue update $ --where "key == 'a'" """,
        apply="""apply {"queues": {"$": {"filter": "key == 'a'"}}}""",
        console="""queues/edit?group=$ {"filter": "key == 'a'"}""",
        python="""configure_queue_group {"filter": "key == 'a'"}""",
        typescript="""configureQueueGroup {"filter": "key == 'a'"}""",
        grpc="""Groups/UpdateGroup {"group": {"group_id": "$", "filter": {"expression": "key == 'a'"}}, "updateMask": "filter"}""",
        kafka=NO_SETTING,
        sqs=NO_SETTING,
    ),
    Row("dead-letter topic", DEAD, effects="protection $", edits="queue $ dead_letter_topic=$-new", **DEAD_LETTER_TOPIC),
    Row("dead-letter topic with letters", f"{DEAD}; reject", error="has dead letters in topic $-dead", **DEAD_LETTER_TOPIC),
    Row(
        "purge",
        f"{QUEUE}; queue create $ -g $-other",
        effects="jobs $ 3",
        cli="queue purge $",
        apply="- it declares no jobs",
        console='groups/seek?group=$ {"to": "end"}',
        python="queue.purge",
        typescript="queue.purge",
        grpc='Groups/SeekGroup {"group_id": "$", "latest": true}',
        kafka="- librdkafka cannot alter a share group's offsets",
        sqs="PurgeQueue",
    ),
    Row(
        "delete a queue with its own topics",
        f"{QUEUE}; reject",
        effects="queue $, jobs $ 2, topic $.$.dlq 1, dead_letters $.$.dlq 1, topic $ 3",
        **DELETE_QUEUE
        | {
            "apply": "- it does not prune the dead-letter topics that the cluster created",
            "sqs": "- it keeps the dead letters, as in the next row",
        },
    ),
    Row(
        "delete a queue and keep its dead letters",
        f"{QUEUE}; reject",
        effects="queue $, jobs $ 2, topic $ 3",
        **dict.fromkeys(("cli", "apply", "console"), "- it deletes them too, as in the previous row"),
        sqs="DeleteQueue",
    ),
    Row(
        "delete a queue with an adopted topic",
        ADOPTED,
        effects="queue $, jobs $ 3",
        **DELETE_QUEUE | {"apply": 'prune {"queues": {}}', "kafka": "DeleteGroups"},
    ),
    Row(
        "delete a queue whose topic has another queue",
        f"{QUEUE}; queue create $ -g $-other",
        effects="queue $, jobs $ 3",
        **DELETE_QUEUE | {"apply": 'prune {"queues": {"$-other": {"topics": ["$"]}}}', "kafka": "DeleteGroups"},
    ),
    Row(
        "delete a queue with a schedule",
        f"{QUEUE}; {SCHEDULE}",
        effects="queue $, jobs $ 3, topic $ 3, !!schedule $",
        **DELETE_QUEUE,
    ),
    Row(
        "delete a schedule",
        f"{QUEUE}; {SCHEDULE}",
        effects="schedule $",
        cli="schedule delete $",
        apply='prune {"schedules": {}}',
        console="topics/schedules/delete?topic=$&schedule=$",
        python="delete_schedule",
        typescript="deleteSchedule",
        grpc='Queue/DeleteSchedule {"name": "$"}',
    ),
    Row(
        "allow beside a deny",
        DENIED,
        edits="acl $ allow topic:$",
        cli="access grant $ describe topic:$",
        apply='apply {"acls": [{"principal": "$", "resource": "topic:$", "allow": ["describe"]}]}',
        console='access/grant {"principal": "$", "resource": "topic:$", "describe": "on"}',
        grpc='Admin/ChangeAcls {"add": [{"principal": "$", "resource_type": "RESOURCE_TYPE_TOPIC", "resource": "$",'
        ' "operations": ["describe"]}]}',
        kafka='CreateAcls {"operation": "DESCRIBE", "permission_type": "ALLOW"}',
    ),
    Row(
        "remove a deny",
        DENIED,
        effects="protection $",
        edits="no acl $ deny topic:$",
        cli="access revoke $ read topic:$ --deny",
        apply='apply {"acls": [{"principal": "$", "resource": "topic:$", "deny": []}]}',
        console='access/revoke?principal=$&resource=topic:$&deny=on {"read": "on"}',
        grpc='Admin/ChangeAcls {"remove": [{"principal": "$", "resource_type": "RESOURCE_TYPE_TOPIC", "resource": "$",'
        ' "operations": ["read"], "deny": true}]}',
        kafka='DeleteAcls {"operation": "ANY", "permission_type": "DENY"}',
    ),
    Row(
        "lift a quota's limit",
        QUOTA,
        effects="protection $",
        edits="quota $ requests_per_second=0",
        cli="quota set $ --requests unlimited",
        apply='apply {"quotas": [{"principal": "$", "requests": "unlimited"}]}',
        console='access/quotas/set {"principal": "$", "produce": "1MiB", "fetch": "inherit", "requests": "unlimited"}',
        grpc='Admin/SetQuotaEntry {"entry": {"principal": "$", "produce_bytes_per_second": 1048576, "requests_per_second": 0}}',
        kafka="- librdkafka cannot alter quotas",
    ),
]

# The entrances, each with the remedy in its refusal.
REMEDIES = {
    "cli": "--yes",
    "apply": "--yes",
    "console": "the confirmation is|Review the new effects",
    "python": "confirm=True",
    "typescript": "confirm: true",
    "grpc": "INVALID_ARGUMENT.*use Changes.Change",
    "kafka": "POLICY_VIOLATION",
    "sqs": "^400 .*cannot confirm",
}

# Reads a call from each line, and prints its effects or its error.
TYPESCRIPT = """
import { createInterface } from "node:readline";
import { connect } from "flotilla-client";
const client = await connect();
for await (const line of createInterface({ input: process.stdin })) {
  const [verb, name, options] = JSON.parse(line);
  const call = async () => (verb.startsWith("queue.") ? client.queue(name)[verb.slice(6)](options) : client[verb](name, options));
  console.log(JSON.stringify(await call().then(({ effects }) => effects, String)));
}
await client.close();
"""

GROUP_TYPES = ["GROUP_TYPE_CONSUMER", "GROUP_TYPE_QUEUE"]

Mode = Literal["dry run", "unconfirmed", "confirmed"]
# The fields of each object, such as `topic orders`.
Inventory = dict[str, dict[str, Any]]


class Refused(Exception):
    pass


def summary(effects: Iterable[dict[str, Any]]) -> list[str]:
    def text(effect: dict[str, Any]) -> str:
        mark = "!" if effect.get("needs_confirmation") or effect.get("needsConfirmation") else ""
        bound = "<=" if effect.get("precision") == "UP_TO" or effect.get("exact") is False else ""
        return f"{mark}{effect['kind']} {effect['name']}" + ("" if effect["count"] is None else f" {bound}{effect['count']}")

    return sorted(map(text, effects))


def split(cell: str) -> tuple[str, Any]:
    verb, _, arguments = cell.partition(" ")
    return verb, json.loads(arguments or "{}")


class Site:
    """A cluster with its entrances. Each makes a cell's change, and returns its effects if it reports them."""

    def __init__(
        self, nodes: Nodes, client: flotilla_client.Client, channel: grpc.Channel, node: subprocess.Popen[str]
    ) -> None:
        self.nodes, self.client, self._channel, self._node = nodes, client, channel, node
        self._token = nodes.variables["FLOTILLA_TOKEN"]
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin"}
        self.admin = kafka.AdminClient({"bootstrap.servers": nodes.bootstrap, "sasl.password": self._token, **login})
        self._cookies: dict[str, str] = {}
        self._page("/console/sign-in", {"token": self._token})
        # What a library confirms: the effects of the cell's dry run, or any if that has failed.
        self._planned: Any = True

    def cli(self, cell: str, name: str, mode: Mode) -> list[str]:
        output = self._run(shlex.split(cell), mode)
        # It is a list of effects, or its first item has them.
        first = output[0] if isinstance(output, list) else output
        return summary(first.get("effects", output))

    def apply(self, cell: str, name: str, mode: Mode) -> list[str]:
        verb, file = split(cell)
        if verb == "prune":
            file = {section: BYSTANDERS.get(section, {}) | objects for section, objects in file.items()}
        changes = self._run(["apply", "-", *["--prune"] * (verb == "prune")], mode, json.dumps(file))
        return summary(effect for change in changes for effect in change["effects"])

    def console(self, cell: str, name: str, mode: Mode) -> list[str] | None:
        path, edits = split(cell)
        page = self._page(f"/console/{path}")
        if edits or "data-dry-run" not in page:
            page = self._submit(page, edits)
        if "data-dry-run" not in page:
            assert mode == "unconfirmed", "the change was made without a review"
        elif mode == "dry run":
            effects = []
            for kind, message in re.findall(r'<li data-effect="(\w+)">(.*?)</li>', page):
                words = re.sub("<.*?>", "", message).replace("up to ", "<=").split()
                counts = [word for word in words if re.fullmatch(r"(<=)?\d+", word) and kind != "protection"]
                effects.append(" ".join([kind, next(word for word in words if word.startswith(name)), *counts]))
            return sorted(effects)
        elif 'name="confirm"' in page:
            self._submit(page, {"confirm": name if mode == "confirmed" else ""})
        else:
            self._submit(page, {} if mode == "confirmed" else {"effects": ""})
        return None

    def python(self, cell: str, name: str, mode: Mode) -> list[str]:
        verb, options = split(cell)
        options |= {"dry_run": mode == "dry run", "confirm": mode == "confirmed" and self._planned}
        try:
            if verb.startswith("queue."):
                effects = getattr(self.client.queue(name), verb.removeprefix("queue."))(**options).effects
            else:
                effects = getattr(self.client, verb)(name, **options).effects
        except flotilla_client.InvalidArgumentError as error:
            raise Refused(error) from error
        self._planned = effects
        return summary(map(vars, effects))

    def typescript(self, cell: str, name: str, mode: Mode) -> list[str]:
        verb, options = split(cell)
        options |= {"dryRun": mode == "dry run", "confirm": mode == "confirmed" and self._planned}
        assert self._node.stdin and self._node.stdout
        print(json.dumps([verb, name, options]), file=self._node.stdin, flush=True)
        if isinstance(effects := json.loads(self._node.stdout.readline()), str):
            raise Refused(effects)
        self._planned = effects
        return summary(effects)

    def grpc(self, cell: str, name: str, mode: Mode) -> None:
        method, request = split(cell)
        if errors := self.call(method, **request).get("errors"):
            raise Refused(errors)

    def kafka(self, cell: str, name: str, mode: Mode) -> None:
        verb, arguments = split(cell)
        futures: dict[Any, Any]
        if verb == "IncrementalAlterConfigs":
            operation = kafka.AlterConfigOpType.SET
            entries = [kafka.ConfigEntry(key, value, incremental_operation=operation) for key, value in arguments.items()]
            resource = kafka.ConfigResource("topic", name, incremental_configs=entries)
            futures = self.admin.incremental_alter_configs([resource])
        elif verb == "DeleteRecords":
            futures = self.admin.delete_records([TopicPartition(name, 0, arguments)])
        elif verb == "DeleteTopics":
            futures = self.admin.delete_topics([name])
        elif verb == "DeleteGroups":
            futures = self.admin.delete_consumer_groups([name])
        elif verb == "CreateAcls":
            futures = self.admin.create_acls([kafka.AclBinding("TOPIC", name, "LITERAL", f"User:{name}", "*", **arguments)])
        else:
            futures = self.admin.delete_acls(
                [kafka.AclBindingFilter("TOPIC", name, "LITERAL", f"User:{name}", "*", **arguments)]
            )
        try:
            for future in futures.values():
                future.result()
        except KafkaException as error:
            raise Refused(error) from error

    def sqs(self, cell: str, name: str, mode: Mode) -> None:
        action, parameters = split(cell)
        self.call_sqs(action, name, **parameters)

    def call_sqs(self, action: str, queue: str, node: int = 0, token: str = "", **parameters: object) -> Any:
        headers = {
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"AmazonSQS.{action}",
            "X-Amz-Security-Token": token or self._token,
        }
        url = {} if action == "CreateQueue" else {"QueueUrl": f"http://127.0.0.1:{self.nodes.port + WEB}/000000000000/{queue}"}
        response, body = self._request("/", json.dumps(url | parameters), headers, node)
        if response.status != 200:
            raise Refused(f"{response.status} {body}")
        return json.loads(body)

    def call(self, path: str, **fields: Any) -> Any:
        """Makes a gRPC call, with messages in their JSON form."""
        service, name = path.split("/")
        method = compile_proto(service.lower()).DESCRIPTOR.services_by_name[service].methods_by_name[name]
        request = json_format.ParseDict(fields, message_factory.GetMessageClass(method.input_type)())
        call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self._channel.unary_unary(f"/flotilla.v1.{path}")
        try:
            response = call(request.SerializeToString(), TIMEOUT_SECONDS, (("authorization", f"Bearer {self._token}"),))
        except grpc.RpcError as error:
            raise Refused(f"{error.code().name}: {error.details()}") from error
        message = message_factory.GetMessageClass(method.output_type).FromString(response)
        return json_format.MessageToDict(message, preserving_proto_field_name=True)

    def prepare(self, steps: str, name: str) -> None:
        self._planned = True
        for step in filter(None, steps.replace("$", name).split("; ")):
            if step.startswith("age "):
                time.sleep(int(step.removeprefix("age ")) + 0.1)
            elif step.startswith("send "):
                with self.client.producer() as producer:
                    for key in "abb":
                        producer.send(step.removeprefix("send "), "job", key=key)
            elif step == "pull":
                self.call("Queue/Pull", group_id=name, topic=name, max_records=1)
            elif step == "reject":
                with self.client.receiver(name) as receiver:
                    receiver.reject(receiver.receive(max_jobs=1))
                until("a dead letter", lambda: (of := self.client.queue(name).overview()).dead and of.depth + of.workers == 2)
            else:
                self.nodes.cli(step)

    def inventory(self) -> Inventory:
        """Reads the definitions and counts, with no call that computes effects."""
        found: Inventory = {}
        for name in (topic["topic"] for topic in self._list("Admin/ListTopics", "topics")):
            topic = self.call("Admin/GetTopic", topic=name)
            records = sum(int(of.get("high_watermark", 0)) - int(of.get("log_start_offset", 0)) for of in topic["partitions"])
            found[f"topic {name}"] = topic["config"] | {
                key: topic.get(key) for key in ("topic_id", "partition_count", "labels")
            }
            found[f"records {name}"] = {"count": records}
        for name in (group["group_id"] for group in self._list("Groups/ListGroups", "groups", group_types=GROUP_TYPES)):
            group = self.call("Groups/GetGroup", group_id=name)
            if "queue_policy" not in group:
                found[f"offsets {name}"] = {"count": sum(of["committed_offset"] != "-1" for of in group.get("positions", []))}
                continue
            found[f"queue {name}"] = group["queue_policy"] | group.get("queue_settings", {}) | {"topics": group["topics"]}
            found[f"queue {name}"] |= {f"backoff.{key}": value for key, value in found[f"queue {name}"].pop("backoff").items()}
            found[f"jobs {name}"] = {"count": self.client.queue_depth(group=name).depth}
            for topic in group["topics"]:
                letters = self.call("Queue/ListDeadLetters", group_id=name, topic=topic).get("dead_letters", [])
                stored_in = group["queue_policy"].get("dead_letter_topic", f"{topic}.{name}.dlq")
                found |= {f"dead_letters {stored_in}": {"count": len(letters)}} if letters else {}
        for stored_in in [key.removeprefix("topic ") for key in found if re.fullmatch(r"topic .*\.dlq", key)]:
            # They outlive their queue.
            topic, name, _ = stored_in.split(".")
            letters = self.call("Queue/ListDeadLetters", group_id=name, topic=topic).get("dead_letters", [])
            found |= {f"dead_letters {stored_in}": {"count": len(letters)}} if letters else {}
        for schedule in self._list("Queue/ListSchedules", "schedules"):
            found[f"schedule {schedule['name']}"] = schedule | {"next_times": None}
        for acl in self._list("Admin/ListAcls", "acls", exact=True):
            found[f"acl {acl['principal']} {'deny' if acl.get('deny') else 'allow'} topic:{acl['resource']}"] = acl
        for quota in self._list("Admin/ListQuotas", "entries", exact=True):
            found[f"quota {quota['principal']}"] = quota
        return found

    def remove(self, prefix: str) -> None:
        """Deletes the topics with their queues and schedules, so that pruning finds only the next cell's."""
        for topic in self._list("Admin/ListTopics", "topics"):
            if topic["topic"].startswith(prefix):
                self.client.delete_topic(topic["topic"], confirm=True, missing_ok=True)
        with suppress(Refused):
            self.call("Groups/DeleteGroup", group_id=f"{prefix}-audit")

    def _list(self, path: str, field: str, **fields: Any) -> Any:
        response = self.call(path, **fields)
        assert not response.keys() & {"next_page_token", "partial"}
        return response.get(field, [])

    def _run(self, arguments: list[str], mode: Mode, stdin: str = "") -> Any:
        flags = {"dry run": ["--dry-run"], "unconfirmed": [], "confirmed": ["--yes"]}[mode]
        command = [str(self.nodes.server.with_name("flotilla")), *arguments, *flags, "-o", "json"]
        environment = self.nodes.variables | {"HOME": str(self.nodes.directory)}
        ended = subprocess.run(command, input=stdin, text=True, capture_output=True, env=environment, check=False)
        if ended.returncode != (9 if (arguments[0], mode) == ("apply", "dry run") else 0):
            raise Refused(ended.stdout + ended.stderr)
        return json.loads(ended.stdout)

    def _submit(self, page: str, edits: dict[str, str]) -> str:
        """Submits the main form of a page, with the values that a browser would send."""
        form = re.findall(r'<form[^>]*method="post".*?</form>', page.partition("<main")[2], re.DOTALL)[0]
        fields = dict(re.findall(r'<textarea[^>]* name="(.*?)".*?>\n?(.*?)</textarea>', form, re.DOTALL))
        fields |= dict(re.findall(r'<select[^>]* name="([^"]*)"(?:(?!</select).)*?value="([^"]*)" selected', form))
        for tag in re.findall("<input[^>]*>", form):
            attributes = dict(re.findall(r'(\w+)="(.*?)"', tag))
            if attributes.get("type") != "checkbox" or " checked" in tag:
                fields[attributes["name"]] = attributes.get("value", "on" if " checked" in tag else "")
        action = html.unescape(re.findall('action="(.*?)"', form)[0])
        return self._page(action, {key: html.unescape(value) for key, value in fields.items()} | edits)

    def _page(self, path: str, form: dict[str, str] | None = None) -> str:
        """Returns a page of the console, or nothing after a successful submission."""
        headers = {"Sec-Fetch-Site": "same-origin", "Content-Type": "application/x-www-form-urlencoded", **self._cookies}
        response, body = self._request(path, None if form is None else urlencode(form), headers)
        self._cookies = self._cookies or {"Cookie": response.headers["Set-Cookie"].partition(";")[0]}
        if response.status >= 400:
            raise Refused(html.unescape(re.sub("<.*?>", "", body.partition("<main")[2])))
        return body if response.status == 200 else ""

    def _request(self, path: str, body: str | None, headers: dict[str, str], node: int = 0) -> tuple[Any, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.nodes.port + WEB + node, TIMEOUT_SECONDS)) as connection:
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            return response, response.read().decode()


def differences(before: Inventory, after: Inventory) -> list[str]:
    """What has disappeared, in the form of effects, and the edits."""
    found = [key for key in after.keys() - before.keys() if "count" not in after[key]]
    for key, old in before.items():
        (kind, name), new = key.split(" ", 1), after.get(key)
        if "count" in old:
            if (lost := old["count"] - (new or {}).get("count", 0)) and (new or kind != "records"):
                found.append(f"{key} {lost}")
        elif new is not None:
            found += [f"{key} {field}={new.get(field)}" for field in old | new if old.get(field) != new.get(field)]
        elif kind == "topic":
            found.append(f"{key} {before[f'records {name}']['count']}")
        else:
            found.append(key if kind in ("queue", "schedule") else f"no {key}")
    return sorted(found)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    nodes = Nodes(tmp_path_factory.mktemp("changes"))
    nodes.settings = '[broker]\nretention_interval = "200ms"'
    endpoints, cafile, token = (nodes.variables[f"FLOTILLA_{name}"] for name in ("ENDPOINTS", "CAFILE", "TOKEN"))
    with (
        nodes.running(),
        flotilla_client.connect(endpoints, cafile=cafile, token=token) as client,
        grpc.insecure_channel(f"127.0.0.1:{nodes.port}", [("grpc.enable_http_proxy", 0)]) as channel,
        subprocess.Popen(
            ["node", "--input-type=module", "--eval", TYPESCRIPT],
            cwd=Path(__file__).parents[2] / "proto/clients/typescript",
            env=nodes.variables | {"PATH": os.environ["PATH"]},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as node,
    ):
        for command in ("queue create $ -p 1", "queue create $ -g billing", "topic update $ --max-retention-delay 1s"):
            nodes.cli(command.replace("$", "shared"))
        # Each batch exceeds the smallest retention size.
        for _ in range(3):
            client.queue("shared").send(os.urandom(2000).hex())
        yield Site(nodes, client, channel, node)


NAMES = (f"cell{number:03}" for number in itertools.count())


@pytest.fixture
def name(site: Site) -> Iterator[str]:
    yield (name := next(NAMES))
    site.remove(name)


def cells() -> Iterator[Any]:
    for row, entrance in itertools.product(TABLE, REMEDIES):
        cell = getattr(row, entrance)
        marks = [pytest.mark.skip(reason=f"{entrance}: {cell[2:]}")] if cell.startswith("-") else []
        yield pytest.param(row, entrance, id=f"{row.name}: {entrance}", marks=marks)


@pytest.mark.parametrize(("row", "entrance"), list(cells()))
def test_a_change_has_exactly_its_effects(site: Site, name: str, row: Row, entrance: str) -> None:
    cell = getattr(row, entrance).replace("$", name)
    effects, edits = ([*filter(None, text.replace("$", name).split(", "))] for text in (row.effects, row.edits))
    edits += [f"queue {name} {edit}" for edit in row.sqs_edits.split() if entrance == "sqs"]
    confirms = entrance not in ("grpc", "kafka", "sqs")
    site.prepare(row.setup, name)
    before = site.inventory()

    def run(mode: Mode) -> list[str] | None:
        reported: list[str] | None = getattr(site, entrance)(cell, name, mode)
        # The console does not mark effects, and a file that prunes names each deletion.
        marked = entrance != "console" and not cell.startswith("prune")
        expected = [effect.replace("!!", "!") if marked else effect.lstrip("!") for effect in effects]
        assert reported is None or sorted(text if marked else text.lstrip("!") for text in reported) == sorted(expected), mode
        return reported

    def refusal(mode: Mode, pattern: str) -> str:
        with pytest.raises(Refused, match=pattern) as refused:
            run(mode)
        assert site.inventory() == before, mode
        return str(refused.value)

    if row.error:
        modes: list[Mode] = ["dry run", "unconfirmed", "confirmed"] if confirms else ["unconfirmed"]
        for mode in modes:
            if row.error == EXISTS and entrance in ("python", "typescript"):
                # Their `create` only warns, so that a program can call it at each start.
                assert run(mode) == [] and site.inventory() == before
            else:
                refusal(mode, row.error.replace("$", name))
        return

    # The console has no dry run of a change without effects.
    if confirms and (effects or entrance != "console"):
        assert run("dry run") is not None and site.inventory() == before
    blocking = [effect for effect in effects if effect.startswith("!!" if entrance in ("kafka", "sqs") else "!")]
    always_asks = re.match(r"prune|(topic|queue) (delete|trim|purge)", cell) or (entrance == "console" and effects)
    if blocking or always_asks:
        message = refusal("unconfirmed", REMEDIES[entrance])
        # In the versions that librdkafka uses, the responses to these have no message.
        if not cell.startswith(("DeleteRecords", "DeleteTopics")):
            assert all(effect.lstrip("!").split()[0].rstrip("s") in message for effect in blocking), message
        if not confirms:
            return
    run("confirmed" if blocking or always_asks else "unconfirmed")

    # A protection that ends is an edit.
    expected = sorted([effect.lstrip("!") for effect in effects if "protection" not in effect] + edits)
    with waiting_for(lambda: f"{expected}, but the differences are {differences(before, site.inventory())}"):
        until("the effects", lambda: differences(before, site.inventory()) == expected)


def test_concurrent_sqs_attributes_are_all_kept(site: Site, name: str) -> None:
    site.call_sqs("CreateQueue", name, QueueName=name)

    def change(node: int, attribute: tuple[str, str]) -> None:
        site.call_sqs("SetQueueAttributes", name, node % 3, Attributes=dict([attribute]))

    for number in range(1, 11):
        attributes = {key: str(number) for key in ("VisibilityTimeout", "DelaySeconds", "ReceiveMessageWaitTimeSeconds")}
        attributes |= {key: str(10_000 + number) for key in ("MaximumMessageSize", "MessageRetentionPeriod")}
        with ThreadPoolExecutor(len(attributes)) as pool:
            list(pool.map(change, itertools.count(), attributes.items()))
        assert site.call_sqs("GetQueueAttributes", name, AttributeNames=list(attributes))["Attributes"] == attributes


def test_sqs_attributes_that_are_denied_on_the_topic_change_nothing(site: Site, name: str) -> None:
    site.call_sqs("CreateQueue", name, QueueName=name)
    site.prepare("access grant $ read topic:$; access grant $ read,alter group:$", name)
    token, before = site.nodes.cli(f"token create {name}").strip(), site.inventory()
    attributes = {"VisibilityTimeout": "77"}
    with pytest.raises(Refused, match="^403 .*alter"):
        site.call_sqs("SetQueueAttributes", name, token=token, Attributes=attributes | {"MessageRetentionPeriod": "600"})
    assert site.inventory() == before
    site.call_sqs("SetQueueAttributes", name, token=token, Attributes=attributes)
    assert differences(before, site.inventory()) == [f"queue {name} lease_duration=77s"]


def test_sqs_keeps_the_jobs_of_another_queue(site: Site) -> None:
    """It runs last, when the bystanders' jobs are older than the shortest retention of SQS."""
    dry_run = "topic update shared --retention 60s"
    until("the jobs to be old enough", lambda: "!jobs billing 3" in site.cli(dry_run, "shared", "dry run"))
    before = site.inventory()
    with pytest.raises(Refused, match="^400 .*3 unsettled jobs of queue billing.*cannot confirm"):
        site.call_sqs("SetQueueAttributes", "shared", Attributes={"VisibilityTimeout": "77", "MessageRetentionPeriod": "60"})
    assert site.inventory() == before
