"""The caller's context travels from every way to write a record to every way to process it."""

from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any
from uuid import uuid4

import pytest
from apis import Api, done, each_api, entered
from opentelemetry import baggage, context, propagate, trace
from opentelemetry.context import Context
from opentelemetry.propagators.composite import CompositePropagator
from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ALWAYS_ON, ParentBased
from programs import wait_for
from scratch import Scratch

import flotilla_client as fc


class Custom(CompositePropagator):
    def inject(self, carrier: Any, *_: Any, **__: Any) -> None:
        carrier["tenant"] = context.get_value("tenant")

    def extract(self, carrier: Any, context: Context | None = None, getter: Any = None) -> Context:
        return Context(context or {}, tenant=carrier["tenant"])


class Failing(Custom):
    def inject(self, carrier: Any, *_: Any, **__: Any) -> None:
        raise ValueError


def caller(flags: int) -> Context:
    span = trace.SpanContext(1, 2, False, trace.TraceFlags(flags), trace.TraceState([("v", "1")]))
    return trace.set_span_in_context(trace.NonRecordingSpan(span), Context(BAGGAGE, tenant="acme"))


BAGGAGE = baggage.set_baggage("user", "ann")
LARGE_BAGGAGE = baggage.set_baggage("id", Random(0).randbytes(1000).hex(), caller(1))
STANDARD = propagate.get_global_textmap()
TRACE = ["traceparent", "tracestate"]
ALL = [*TRACE, "baggage"]
TRACE_BYTES = 79
CONTINUED = {"parent": 2, "state": "v=1"}


@dataclass
class Case:
    added: list[str]
    seen: dict[str, Any]
    context: Context = field(default_factory=lambda: caller(1))
    propagator: TextMapPropagator = STANDARD
    headers: dict[str, str] = field(default_factory=dict)
    size: int = 1
    limit: int = 1 << 20
    sends_baggage: str = "true"


CASES = {
    "whole context": Case(ALL, CONTINUED | {"user": "ann"}),
    "default settings": Case(TRACE, CONTINUED, sends_baggage=""),
    "own baggage with default settings": Case(
        TRACE, CONTINUED | {"user": "bob"}, headers={"baggage": "user=bob"}, sends_baggage=""
    ),
    "no context": Case([], {}, Context()),
    "only baggage": Case(["baggage"], {"user": "ann"}, BAGGAGE),
    "unsampled": Case(ALL, {"state": "v=1", "user": "ann", "unsampled": True}, caller(0)),
    "no propagator": Case(TRACE, CONTINUED, propagator=CompositePropagator([])),
    "custom propagator": Case([*TRACE, "tenant"], CONTINUED | {"tenant": "acme"}, propagator=Custom([])),
    "failing propagator": Case(TRACE, CONTINUED, propagator=Failing([])),
    "own baggage": Case(TRACE, CONTINUED | {"user": "bob"}, headers={"baggage": "user=bob"}),
    "own traceparent": Case([], {"parent": 4}, headers={"traceparent": f"00-{3:032}-{4:016}-01"}),
    "malformed headers": Case([], {}, headers={"traceparent": "?", "baggage": "%"}),
    "at the header limit": Case([], {}, headers={f"h{index}": "" for index in range(1000)}),
    "near the header limit": Case(TRACE, CONTINUED, headers={f"h{index}": "" for index in range(998)}),
    "at the size limit": Case([], {}, size=1 << 20),
    "near the size limit": Case(TRACE, CONTINUED, size=(1 << 20) - TRACE_BYTES),
    "at the topic's limit": Case([], {}, size=1024, limit=1024),
    "baggage above the topic's limit": Case(TRACE, CONTINUED, LARGE_BAGGAGE, limit=1024),
}


@pytest.fixture(scope="module", autouse=True)
def exporter() -> InMemorySpanExporter:
    provider, exporter = TracerProvider(ParentBased(ALWAYS_ON)), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    return exporter


def observe(record: fc.Record) -> object:
    span: Any = trace.get_current_span()
    seen = {
        "parent": span.is_recording() and span.parent and span.parent.span_id,
        "state": span.get_span_context().trace_state.to_header(),
        "user": baggage.get_baggage("user"),
        "tenant": context.get_value("tenant"),
        "unsampled": not span.is_recording() or span.name != f"process {record.topic}",
    }
    return [name for name, _ in record.headers], {name: value for name, value in seen.items() if value}


@pytest.mark.parametrize(
    ("api", "name"),
    [pytest.param(Api(False), name, id=name) for name in CASES]
    + [pytest.param(Api(True), name, id=f"{name}, asyncio") for name in ("whole context", "no context", "custom propagator")],
)
def test_the_context_arrives(endpoint: str, monkeypatch: pytest.MonkeyPatch, api: Api, name: str) -> None:
    case = CASES[name]
    monkeypatch.setenv("FLOTILLA_BAGGAGE", case.sends_baggage)
    topic, value = uuid4().hex, Random(0).randbytes(case.size)
    expected = [([*case.headers, *case.added], case.seen)] * 4

    async def write(client: Any) -> None:
        await done(client.create_topic(topic, partitions=1, max_batch_bytes=case.limit))
        token = context.attach(case.context)
        try:
            async with entered(client.transactional_producer(topic).transaction()) as transaction:
                for writer in (client.producer(), transaction):
                    await done(writer.send(topic, value, headers=case.headers))
                    await done(writer.send_batch(topic, [fc.NewRecord(value, headers=case.headers)], partition=0))
        finally:
            context.detach(token)

    async def process(client: Any) -> None:
        results: list[object] = []
        reader, consumer = client.reader(topic), client.consumer(topic, group=f"{topic}-consumer")
        for poll in (reader.poll, consumer.poll, client.receiver(topic, group=f"{topic}-receiver").receive):
            while len(results) < len(expected):
                for record in await done(poll()):
                    with record.process_span():
                        results.append(observe(record))
            assert results == expected, poll
            assert not baggage.get_all()
            results.clear()

        async def handler(job: fc.Job) -> None:
            results.append(observe(job))
            if len(results) == len(expected):
                worker.stop()

        worker = client.worker(topic, group=topic, handler=api.callback(handler))
        await done(worker.run())
        assert results == expected

    propagate.set_global_textmap(case.propagator)
    try:
        api.run(write)
        with trace.get_tracer("test").start_as_current_span("unrelated"):
            api.run(process)
    finally:
        propagate.set_global_textmap(STANDARD)


@each_api
def test_send_and_process_are_children_of_the_callers_span(queue: Scratch, exporter: InMemorySpanExporter, api: Api) -> None:
    tracer = trace.get_tracer("test")

    async def body(client: Any) -> None:
        def handler(job: fc.Job) -> None:
            tracer.start_span("charge").end()
            worker.stop()
            raise fc.Reject

        producer = client.producer()
        with tracer.start_as_current_span("checkout"):
            await done(producer.send(queue.name, "traced", headers={"correlation-id": "trip-7"}))
        await done(producer.flush())
        worker = client.worker(queue.name, handler=handler)
        await done(worker.run())
        await done(producer.send(queue.name, "untraced"))

    exporter.clear()
    api.run(body)
    spans = sorted(exporter.get_finished_spans(), key=lambda span: span.name)
    assert [span.name for span in spans] == ["charge", "checkout", f"process {queue.name}", f"send {queue.name}"]
    charge, checkout, process, send = spans
    for child, parent in ((send, checkout), (process, checkout), (charge, process)):
        assert child.parent and child.parent.span_id == parent.context.span_id
    assert (send.kind, process.kind) == (trace.SpanKind.PRODUCER, trace.SpanKind.CONSUMER)
    expected = {
        "messaging.consumer.group.name": queue.name,
        "messaging.message.conversation_id": "trip-7",
        "error.type": "Reject",
    }
    assert expected.items() <= dict(process.attributes or {}).items()


@pytest.mark.parametrize("expected_offset", [0, 99], ids=["stored", "refused"])
def test_a_batch_has_one_span_under_its_first_sampled_record(
    client: fc.Client, topic: Scratch, exporter: InMemorySpanExporter, expected_offset: int
) -> None:
    contexts = [f"00-{span:032}-{span:016}-{flags:02}" for span, flags in ((1, 0), (2, 1), (3, 1))]
    records = [fc.NewRecord("v", headers={"traceparent": context}) for context in contexts]
    exporter.clear()
    with suppress(fc.OffsetConflictError):
        client.producer().send_batch(topic.name, records, partition=0, expected_offset=expected_offset).result()
    wait_for(exporter.get_finished_spans)
    [span] = exporter.get_finished_spans()
    assert (span.parent and span.parent.span_id, [link.context.span_id for link in span.links]) == (2, [3])
    attributes = dict(span.attributes or {})
    assert (attributes["messaging.batch.message_count"], attributes["messaging.destination.name"]) == (3, topic.name)
    assert ("error.type" in attributes, span.status.is_ok) == (bool(expected_offset), not expected_offset)


def test_only_the_span_of_a_job_has_an_attempt(exporter: InMemorySpanExporter) -> None:
    exporter.clear()
    for record in (fc.Job("t", 0, 0, b"v", attempt=3), fc.Record("t", 0, 0, b"v")):
        with record.process_span():
            pass
    assert [(span.attributes or {}).get("messaging.flotilla.attempt") for span in exporter.get_finished_spans()] == [3, None]
