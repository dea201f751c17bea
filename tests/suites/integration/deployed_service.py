"""One process of the service in test_deploy.py. It adds jobs, runs jobs, and changes settings.

It begins after a line on standard input. Version 2 has other types, and follows these guides:
raftudp/docs/guides/python/queue.md#change-the-type-in-a-deploy
raftudp/docs/guides/python/watches.md#change-the-type-in-a-deploy

    python -m tests.suites.integration.deployed_service DIRECTORY NAME VERSION blocking|asyncio
"""

import asyncio
import json
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from itertools import count
from pathlib import Path
from threading import Event, Thread
from typing import Any

import raftudp
from raftudp import AsyncClient, Client

CONCURRENCY = 3
LONG_S = 120
"""A busy machine must not cause a timeout, or end a claim."""


@dataclass
class OldEmail:
    to: str
    subject: str


@dataclass
class Email:
    """Version 1 can't read `to`, and would ignore `language`."""

    to: list[str]
    subject: str
    language: str = "en"


@dataclass(frozen=True)
class OldSettings:
    timeout: int = 30
    changes: int = 0


@dataclass(frozen=True)
class Settings:
    timeout: int = 30
    changes: int = 0
    timeout_s: float | None = None
    """It replaces `timeout`, and is set when version 1 has ended."""
    new_changes: int = 0


class Service:
    def __init__(self, directory: str, name: str, version: str) -> None:
        self._directory = Path(directory)
        self._name = name
        self.is_new = version == "2"
        self.settings_type: Any = Settings if self.is_new else OldSettings
        self.settings: Mapping[str, Any] = {}

    def report(self, event: str, **fields: object) -> None:
        with (self._directory / "events").open("a") as events:
            events.write(json.dumps({"event": event, "process": self._name, **fields}) + "\n")

    def send(self, email: OldEmail | Email) -> None:
        """The test holds a job with a file, so that SIGTERM always finds some running."""
        if self.is_new and isinstance(email, OldEmail):
            email = Email([email.to], email.subject)
        settings = self.settings.get("shop", self.settings_type())
        timeout_s = getattr(settings, "timeout_s", None) or settings.timeout
        self.report("started", subject=email.subject)
        if (hold := self._directory / f"hold-{self._name}").exists():
            self.report("held")
        while hold.exists():
            time.sleep(0.01)
        self.report("sent", **asdict(email), timeout_s=timeout_s)

    @contextmanager
    def load(self, client: Client) -> Iterator[None]:
        stops = Event()
        thread = Thread(target=self._produce, args=(client, stops))
        thread.start()
        try:
            yield
        finally:
            stops.set()
            thread.join()

    def _produce(self, client: Client, stops: Event) -> None:
        settings = client.view("settings/", self.settings_type)
        for number in count():
            if stops.wait(0.05) or (self._directory / "no-load").exists():
                break
            subject = f"{self._name} {number}"
            if self.is_new:
                client.queue("emails-2/", Email).put(Email(["ada", "bob"], subject, "fr"))
            else:
                client.queue("emails/", OldEmail).put(OldEmail("ada", subject))
            self.report("added", subject=subject, is_new=self.is_new)
            settings.update("shop", self._counted)
            self.report("changed", is_new=self.is_new)
        self.report("load ended")

    def _counted(self, settings: Any) -> Any:
        if self.is_new:
            return replace(settings, new_changes=settings.new_changes + 1)
        return replace(settings, changes=settings.changes + 1)


def work_blocking(service: Service, client: Client) -> None:
    old = client.queue("emails/", OldEmail, ttl=LONG_S)
    new = client.queue("emails-2/", Email, ttl=LONG_S)

    def send(job: Any) -> None:
        service.send(job.value)

    if not service.is_new:
        old.work(send, concurrency=CONCURRENCY)
        return
    thread = Thread(target=old.work, args=(send,), kwargs={"concurrency": CONCURRENCY})
    thread.start()
    try:
        new.work(send, concurrency=CONCURRENCY)
    finally:
        old.stop()
        thread.join()


async def work_with_asyncio(service: Service) -> None:
    async def send(job: Any) -> None:
        await asyncio.to_thread(service.send, job.value)

    async with AsyncClient(timeout=LONG_S) as client:
        queues: list[Any] = [client.queue("emails/", OldEmail, ttl=LONG_S)]
        queues += [client.queue("emails-2/", Email, ttl=LONG_S)] if service.is_new else []
        await asyncio.gather(*(queue.work(send, concurrency=CONCURRENCY) for queue in queues))


def main(directory: str, name: str, version: str, style: str) -> None:
    service = Service(directory, name, version)
    service.report("prepared", release=raftudp.__version__)
    input()
    with (
        Client(timeout=LONG_S) as client,
        client.view("settings/", service.settings_type).mirror() as service.settings,
        service.load(client),
    ):
        if style == "asyncio":
            asyncio.run(work_with_asyncio(service))
        else:
            work_blocking(service, client)


if __name__ == "__main__":
    main(*sys.argv[1:])
