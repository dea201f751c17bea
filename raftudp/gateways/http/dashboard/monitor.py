"""Asks the servers for their state, once for all browsers."""

import asyncio
import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

from raftudp.client.async_client import AsyncClient
from raftudp.client.inspection.directory import SILENT_TIMEOUT_S
from raftudp.client.inspection.explanation import ELECTION_S
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.methods import survey
from raftudp.common.clock import monotonic_us
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.places import Places
from raftudp.errors import ClientError
from raftudp.gateways.http.dashboard.recorder import Recorder
from raftudp.gateways.http.dashboard.view import cluster_view
from raftudp.operations.local.controls import Controls, RunningAction
from raftudp.timeline.chart_data import chart_data

VIEW_AGE_US: Final = 200_000
"""How long a view of the cluster is reused for further requests of browsers."""
IDLE_INTERVAL_S: Final = 2.0
STATUS_TIMEOUT_S: Final = 0.6
LOG_ENTRIES: Final = 24
"""Maximum number of entries that the page shows of each server's log."""


class Monitor:
    """Polls the servers, and keeps the cluster's state and recent events for the live page."""

    def __init__(self, client: AsyncClient, places: Places, controls: Controls | None) -> None:
        self._client = client
        self._places = places
        self._controls = controls
        self._recorder = Recorder()
        self._lock = asyncio.Lock()
        self._view: JsonObject | None = None
        self._view_us = 0
        self._election_us = monotonic_us()
        """The monotonic time at which a leader was last seen, or the set of answering servers last
        changed. The wait for an election is measured from then.
        """
        self._answering: set[str] = set()

    async def run(self) -> None:
        """Poll the servers and record their events while no browser does so, until cancelled.
        People often open the page only after a failure has begun.
        """
        while True:
            async with self._lock:
                if monotonic_us() - self._view_us > IDLE_INTERVAL_S * 1e6:
                    with suppress(ClientError):  # the client continues with a new cluster
                        await self._ask()
            await asyncio.sleep(IDLE_INTERVAL_S)

    async def view(self) -> JsonObject:
        """All that the page shows about the servers. Raises ClientError."""
        async with self._lock:
            if self._view is None or monotonic_us() - self._view_us > VIEW_AGE_US:
                self._view = await self._new_view()
                self._view_us = monotonic_us()
            return self._view

    async def _new_view(self) -> JsonObject:
        running = self._running_action()
        evidence = await self._ask()
        faults = None if self._controls is None else self._controls.faults()
        evidence = await survey(self._client, evidence, asyncio.to_thread, SILENT_TIMEOUT_S)
        # The evidence may show the middle of an action that began or ended during the poll.
        running = self._running_action() or running

        now_us = monotonic_us()
        chart = chart_data(self._recorder.events(), list(evidence.addresses), 0, now_us)
        clock_offset_us = time.time_ns() // 1_000 - monotonic_us()
        chart["start"] = round(clock_offset_us, -4)

        view = cluster_view(evidence, faults, self._recorder.ended(), running)
        return {**view, "chart": chart}

    def _running_action(self) -> RunningAction | None:
        return None if self._controls is None else self._controls.running

    async def _ask(self) -> Evidence:
        """Ask the servers for their status and history, record the new events, and return the
        answers.
        """
        client = self._client
        controls = self._controls
        status_us = monotonic_us()
        reports = await client.status(timeout=STATUS_TIMEOUT_S)
        answering = {report.server for report in reports if report.answer is not None}
        history_us = monotonic_us()
        histories = await client.ask_history(list(answering), entries_maximum=LOG_ENTRIES)
        end_us = monotonic_us()

        evidence = Evidence(reports, self._places, {}, histories, used_cluster=client.cluster_id)
        if controls is not None:
            evidence = controls.completed(evidence)
            for event in controls.take_events():
                self._recorder.note(*event)

        self._recorder.observe(evidence, status_us, history_us, end_us)
        if evidence.leader is not None or answering != self._answering:
            self._election_us = status_us
            self._answering = answering
        return replace(evidence, has_waited=status_us - self._election_us > ELECTION_S * 1e6)
