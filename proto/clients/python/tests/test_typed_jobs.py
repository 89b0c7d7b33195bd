"""Jobs that a queue encodes and decodes."""

from dataclasses import asdict
from typing import Any, assert_type

import handlers
import pytest
from apis import Api, done, each_api
from handlers import Order
from scratch import Scratch

import flotilla_client as fc


@each_api
@pytest.mark.parametrize("processes", [False, True])
def test_a_handler_receives_the_decoded_job(topic: Scratch, api: Api, processes: bool) -> None:
    plain = topic.client.queue(topic.name)
    plain.create(max_deliveries=1)

    async def body(client: Any) -> None:
        queue = client.queue(topic.name, encode=asdict, decode=handlers.parse_order)
        addresses = [await done(queue.send(Order(5))), plain.send({}), plain.send(None)]
        await done(queue.work(handlers.show_data, processes=processes, until_empty=True))
        jobs = plain.wait(addresses)
        reasons = ["Order(cents=5)", "InvalidArgumentError: INVALID_ARGUMENT: decode failed: KeyError: 'cents'", "no order"]
        assert [job.last_error for job in jobs] == reasons
        assert "in parse_order" in str(jobs[1].stack)

    api.run(body)


def test_decode_determines_the_type_and_is_validated(client: fc.Client) -> None:
    assert_type(client.queue("typed", encode=asdict, decode=handlers.parse_order), fc.Queue[Order])
    assert_type(client.queue("typed"), fc.Queue[Any])
    with pytest.raises(TypeError, match="decode and the handler must be functions at the top level"):
        client.queue("typed", decode=lambda value: value).work(print, processes=True)
    invalid: dict[str, Any] = {"encode": "asdict", "decode": handlers.act_async}
    for option, value in invalid.items():
        with pytest.raises(TypeError, match=f"{option} is .* expected a plain function"):
            client.queue("typed", **{option: value})


def test_the_data_of_a_constructed_job_is_its_json_until_it_is_assigned() -> None:
    job = fc.Job("t", 0, 0, b'{"cents": 5}')
    before = job.data
    job.data = None
    assert (before, job.data) == ({"cents": 5}, None)
