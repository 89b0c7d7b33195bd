"""Converts the package's own types to the plain arguments of native methods."""

from collections.abc import Iterable

from . import _check, _native
from ._errors import FlotillaError, InvalidArgumentError
from ._types import DeadLetter, DeadLetterProgress, Job, JobPosition, Jobs, JobStatus, Receipt, Record


def position(given: JobPosition) -> object:
    job = given.record if isinstance(given, DeadLetter) else given
    return (job.partition, job.offset) if isinstance(job, Receipt | Record | JobStatus) else job


def selection(
    topic: str, group: str | None, key: object, message_id: object, filter: object, positions: Iterable[JobPosition] | None
) -> dict[str, object]:
    if isinstance(positions, str) or not isinstance(positions, Iterable | None):
        raise _check.wrong_type("positions", positions, "a list of addresses, of receipts or of (partition, offset)")
    listed = None if positions is None else [position(one) for one in positions]
    return {"topic": topic, "group": group, "key": key, "message_id": message_id, "filter": filter, "positions": listed}


def letters(topic: str, group: str | None, given: Iterable[DeadLetter] | None, filter: str | None) -> dict[str, object]:
    listed = list(given) if isinstance(given, Iterable) else [] if given is None else [given]
    for letter in listed:
        if not isinstance(letter, DeadLetter) or not isinstance(given, Iterable):
            raise _check.wrong_type("letters", given, "a list of DeadLetter objects from list_dead_letters")
        if (owner := (letter.record.topic, letter.group)) != (expected := (topic, group or topic)):
            raise InvalidArgumentError(f"the topic and group of a letter are {owner}, expected {expected}")
    if given is not None and filter is not None:
        raise InvalidArgumentError(f"filter is {filter!r}, expected None, because letters is set")
    offsets = None if given is None else [letter.stored_offset for letter in listed]
    return {"topic": topic, "group": group, "stored_offsets": offsets, "filter": filter}


def letters_done(progress: DeadLetterProgress) -> int:
    if progress.failed:
        causes = "; ".join(failure.cause for failure in progress.failures)
        message = f"{progress.failed} dead letter(s) failed and {progress.done} succeeded: {causes}"
        raise FlotillaError(message, metadata={"done": str(progress.done), "failed": str(progress.failed)})
    return int(progress.done)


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
