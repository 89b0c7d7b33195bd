"""Converts the package's own types to the plain arguments of native methods."""

from collections.abc import Iterable

from . import _check, _native
from ._errors import FlotillaError, InvalidArgumentError
from ._types import DeadLetter, DeadLetterProgress, Job, JobPosition, Jobs, JobStatus, Receipt, Record, address_of


def position(given: JobPosition) -> object:
    job = given.record if isinstance(given, DeadLetter) else given
    return address_of(job) if isinstance(job, Receipt | Record | JobStatus) else job


def positions_of(what: str, given: Iterable[JobPosition]) -> list[object]:
    if isinstance(given, str) or not isinstance(given, Iterable):
        raise _check.wrong_type(what, given, "a list of addresses, of receipts or of (partition, offset)")
    return [position(one) for one in given]


def is_one_position(given: object) -> bool:
    is_pair = isinstance(given, tuple) and len(given) == 2 and isinstance(given[0], int)
    return is_pair or isinstance(given, str) or not isinstance(given, Iterable)


def selection(
    topic: str, group: str | None, key: object, message_id: object, filter: object, positions: Iterable[JobPosition] | None
) -> dict[str, object]:
    listed = None if positions is None else positions_of("positions", positions)
    return {"topic": topic, "group": group, "key": key, "message_id": message_id, "filter": filter, "positions": listed}


def letters(topic: str, group: str | None, given: Iterable[DeadLetter] | None, filter: str | None) -> list[dict[str, object]]:
    """Returns the arguments of each call. A stored offset identifies a letter only among those of one topic."""
    listed = list(given) if isinstance(given, Iterable) else [] if given is None else [given]
    for letter in listed:
        if not isinstance(letter, DeadLetter) or not isinstance(given, Iterable):
            raise _check.wrong_type("letters", given, "a list of DeadLetter objects from list_dead_letters")
        expected = (topic, group) if group else (letter.record.topic, topic)
        if (owner := (letter.record.topic, letter.group)) != expected:
            raise InvalidArgumentError(f"the topic and group of a letter are {owner}, expected {expected}")
    if given is None:
        return [{"topic": topic, "group": group, "filter": filter}]
    if filter is not None:
        raise InvalidArgumentError(f"filter is {filter!r}, expected None, because letters is set")
    offsets: dict[str, list[int]] = {}
    for letter in listed:
        offsets.setdefault(letter.record.topic, []).append(letter.stored_offset)
    return [{"topic": name, "group": group or topic, "stored_offsets": stored} for name, stored in offsets.items()]


def letters_done(results: list[DeadLetterProgress]) -> int:
    done: int = sum(result.done for result in results)
    if failed := sum(result.failed for result in results):
        causes = "; ".join(failure.cause for result in results for failure in result.failures)
        message = f"{failed} dead letter(s) failed and {done} succeeded: {causes}"
        raise FlotillaError(message, metadata={"done": str(done), "failed": str(failed)})
    return done


def leases(jobs: Jobs) -> list[object]:
    listed = list(jobs) if isinstance(jobs, Iterable) else [jobs]
    for job in listed:
        if not isinstance(job, Job):
            raise _check.wrong_type("jobs", jobs, "a Job or a list of them")
        if not isinstance(job._lease, _native.Lease):
            raise InvalidArgumentError(f"job {job.address} is a copy, expected one that a receiver or a worker has returned")
    return [job._lease for job in listed]


def text(reason: object) -> object:
    """A reason must not fail its settlement because it has a surrogate."""
    return reason.encode(errors="replace").decode() if isinstance(reason, str) else reason
