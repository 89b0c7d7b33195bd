"""The circuit breaker, which pauses a worker after consecutive failures so that an outage does not use up attempts.

It has the rules of the Rust client. The probe is a fresh job, one without a failed attempt, if there is one: the failure of
another job does not distinguish an outage from a bad job, so it only delays the next probe of that kind.

The leaders apply the same options to each tenant, so a tenant counts only once towards pausing the whole worker.
"""

from typing import Literal

from .. import _check
from .._options import WorkerOptions
from .._proto.queue_pb2 import ReceiveRequest

_PAUSE_LIMIT = 3600
_TENANTS_MAX = 256


class Breaker:
    def __init__(self, options: WorkerOptions) -> None:
        self._threshold = _check.integer("breaker_failures", options.get("breaker_failures", 10), 0, 1_000_000)
        pause, pause_max = options.get("breaker_pause"), options.get("breaker_pause_max")
        limit = None if pause_max is None else _check.seconds("breaker_pause_max", pause_max, high=_PAUSE_LIMIT)
        if pause is None:
            self._pause = min(1.0, limit or 1.0)
        else:
            self._pause = _check.seconds("breaker_pause", pause, high=limit or _PAUSE_LIMIT)
        self._pause_max = limit or max(60, self._pause)
        # The consecutive failures of each tenant. The one that failed longest ago is first.
        self._tenant_failures: dict[int, int] = {}
        self._close()

    def for_tenants(self) -> ReceiveRequest.TenantBreaker:
        wire = ReceiveRequest.TenantBreaker(failures=self._threshold)
        wire.pause.FromMilliseconds(round(1000 * self._pause))
        wire.pause_max.FromMilliseconds(round(1000 * self._pause_max))
        return wire

    def record_tenant_result(self, tenant: int, has_failed: bool) -> bool:
        """Returns whether to release the tenant's prefetched jobs, which the leaders can no longer withhold."""
        counts = self._tenant_failures
        failures = counts.pop(tenant, 0) + 1
        if has_failed:
            counts[tenant] = failures
        if len(counts) > _TENANTS_MAX:
            del counts[next(iter(counts))]
        return has_failed and 0 < self._threshold <= failures

    def _close(self) -> None:
        self.state: Literal["closed", "open", "half open"] = "closed"
        self.probe = ReceiveRequest.PROBE_UNSPECIFIED
        self.failures = 0
        self._failed_tenants: set[int] = set()
        self._failed_probes = self._failed_fresh_probes = 0
        # The end of the pause for fresh jobs, and for all others.
        self.until = self._retries_until = 0.0

    def advance(self, now: float) -> None:
        if self.state == "open" and now >= self.until:
            self.state, self.probe = "half open", ReceiveRequest.PROBE_FRESH_ONLY
        if self.state == "half open" and now >= self._retries_until:
            self.probe = ReceiveRequest.PROBE_FRESH_FIRST

    def record_success(self) -> None:
        # A job that started before the breaker opened is no evidence of a recovery.
        if self.state != "open" and self.failures:
            self._close()

    def record_failure(self, now: float, is_fresh: bool, tenant: int | None = None) -> None:
        if tenant is not None and self.state == "closed":
            if tenant in self._failed_tenants:
                return
            self._failed_tenants.add(tenant)
        self.failures += 1
        if self.state == "half open":
            self._failed_probes += 1
            self._failed_fresh_probes += is_fresh
        elif self.state == "open" or not 0 < self._threshold <= self.failures:
            return
        self.state = "open"
        self.until, self._retries_until = (
            now + min(self._pause * 2 ** min(probes, 16), self._pause_max)
            for probes in (self._failed_fresh_probes, self._failed_probes)
        )
