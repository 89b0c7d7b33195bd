"""Sends an administrative change to a node, which decides its effects. Runs on the I/O thread."""

from typing import get_args

from . import _check
from ._errors import InvalidArgumentError
from ._proto import changes_pb2 as pb
from ._session import Session
from ._types import Confirm, Effect, EffectKind

_KINDS: dict[int, EffectKind] = {pb.Effect.Kind.Value(f"KIND_{name.upper()}"): name for name in get_args(EffectKind)}


async def send(
    session: Session, request: pb.ChangeRequest, dry_run: bool, confirm: Confirm, *, idempotent: bool = True
) -> tuple[pb.ChangeResponse, list[Effect]]:
    if isinstance(confirm, list | tuple) and all(isinstance(effect, Effect) for effect in confirm):
        request.confirm_effects.CopyFrom(request.EffectIds(ids=[effect.id for effect in confirm]))
    elif not isinstance(confirm, bool):
        raise _check.wrong_type("confirm", confirm, "True, False or the effects of a dry run")
    elif confirm:
        request.confirm_all = True
    if _check.flag("dry_run", dry_run):
        request.validate_only = True
    try:
        response = await session.transport.call_any(
            "Changes/Change", request, pb.ChangeResponse, idempotent=idempotent or dry_run
        )
    except InvalidArgumentError as error:
        if "unconfirmed_effects" in error.metadata:
            error.message += " (pass confirm=True, or the effects of a dry run)"
        raise
    return response, [_from_wire(effect) for effect in response.effects]


def _from_wire(wire: pb.Effect) -> Effect:
    return Effect(
        id=wire.id,
        kind=_KINDS.get(wire.kind, "unspecified"),
        name=wire.name or None,
        topic=wire.topic or None,
        count=wire.count if wire.precision in (wire.PRECISION_EXACT, wire.PRECISION_UP_TO) else None,
        exact=wire.precision == wire.PRECISION_EXACT,
        needs_confirmation=wire.needs_confirmation,
        message=wire.message,
    )
