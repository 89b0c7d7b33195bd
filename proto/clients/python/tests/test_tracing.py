"""A trace continues from the producer's caller to the handler."""

from fake import FakeNode
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import flotilla_client as fc


def test_send_and_process_are_children_of_the_callers_span(node: FakeNode, client: fc.Client) -> None:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    tracer, producer = trace.get_tracer("test"), client.producer()
    with tracer.start_as_current_span("checkout"):
        producer.send("t", "traced", headers={"correlation-id": "trip-7"}).result()
    producer.send("t", "untraced").result()
    traced, untraced = client.reader("t").poll()
    assert not untraced.headers

    def handler(job: fc.Job) -> None:
        tracer.start_span("charge").end()
        worker.stop()
        raise fc.Reject

    node.enqueue(b"a", record={"headers": [{"key": key, "value": value} for key, value in traced.headers]})
    worker = client.worker("t", group="g", handler=handler)
    worker.run()
    send, checkout, charge, process = exporter.get_finished_spans()
    assert (send.name, process.name) == ("send t", "process t")
    for child, parent in ((send, checkout), (process, checkout), (charge, process)):
        assert child.parent and child.parent.span_id == parent.context.span_id
    assert [request.traceparent[36:52] for request in node.requests["Produce"]] == [f"{send.context.span_id:016x}", ""]
    expected = {"messaging.consumer.group.name": "g", "messaging.message.conversation_id": "trip-7", "error.type": "Reject"}
    assert expected.items() <= dict(process.attributes or {}).items()
