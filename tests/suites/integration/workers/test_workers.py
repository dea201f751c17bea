"""A module-level client, mirror and lock are right in every worker, while workers are replaced."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, wait_until
from tests.suites.integration.workers.capture import capture, key_and_nonce
from tests.suites.manual import DOCS, blocks

pytestmark = pytest.mark.timeout(300)
Work = Callable[[list[str]], list[dict[str, Any]]]
"""Runs these requests at the same time."""
WORKERS = 3
UWSGI = (
    f"uwsgi --master --processes {WORKERS} --http-socket fd://{{fd}} --module application"
    f" --max-requests 3 --min-worker-lifetime 0 --need-app --virtualenv {sys.prefix}"
)
GUNICORN = f"gunicorn --preload -w {WORKERS} --bind fd://{{fd}} --max-requests 3 application"
CELERY = """
from celery import Celery

app = Celery(broker="filesystem://", backend="file://{folder}/results")
app.conf.broker_transport_options = dict(
    data_folder_in="{folder}/queue", data_folder_out="{folder}/queue",
    control_folder="{folder}/control", polling_interval=0.05,
)
"""


@contextmanager
def running(line: str, folder: Path, **options: Any) -> Iterator[subprocess.Popen[str]]:
    name, *arguments = line.split()
    if not (program := Path(sys.executable).with_name(name)).exists():
        pytest.skip(f"{name} is not installed")
    with subprocess.Popen(
        [program, *arguments], cwd=folder, start_new_session=True, text=True, **options
    ) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def web_server(line: str, folder: Path, environment: dict[str, str]) -> Iterator[Work]:
    def request(name: str) -> dict[str, Any]:
        with urlopen(f"http://127.0.0.1:{listener.getsockname()[1]}/{name}", timeout=60) as answer:
            return json.load(answer)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        with (
            running(line.format(fd=fd), folder, env=environment, pass_fds=[fd]),
            ThreadPoolExecutor(60) as pool,
        ):
            yield lambda names: list(pool.map(request, names))


@contextmanager
def celery(folder: Path, environment: dict[str, str]) -> Iterator[Work]:
    def work(names: list[str]) -> list[dict[str, Any]]:
        sent = [sender["app"].send_task("application.work", [name]) for name in names]
        # The file system broker reads a message as soon as its file exists, so only
        # complete files are moved into the queue.
        for message in sorted((folder / "outbox").iterdir()):
            message.rename(folder / "queue" / message.name)
        return [result.get(timeout=120, interval=0.05) for result in sent]

    pytest.importorskip("celery")
    for name in ("outbox", "queue", "results"):
        (folder / name).mkdir()
    sender: dict[str, Any] = {}
    settings = CELERY.format(folder=folder)
    exec(settings, sender)
    sender["app"].conf.broker_transport_options["data_folder_out"] = str(folder / "outbox")
    (folder / "tasks.py").write_text(f"{settings}\nimport application\napp.task(application.work)")
    line = f"celery -A tasks worker -c {WORKERS} --max-tasks-per-child 3 --prefetch-multiplier 0"
    with running(line, folder, env=environment):
        yield work


@contextmanager
def pool(folder: Path, environment: dict[str, str]) -> Iterator[Work]:
    def work(names: list[str]) -> list[dict[str, Any]]:
        print(*names, file=process.stdin, flush=True)
        return json.loads(process.stdout.readline())

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with running("python application.py", folder, env=environment, **pipes) as process:
        yield work


SERVERS = {
    "uwsgi": partial(web_server, UWSGI),
    "uwsgi with threads": partial(web_server, f"{UWSGI} --threads 4"),
    "uwsgi with gevent": partial(web_server, f"{UWSGI} --gevent 20 --gevent-early-monkey-patch"),
    "gunicorn": partial(web_server, GUNICORN),
    "celery": celery,
    "multiprocessing": pool,
}


@pytest.mark.parametrize("server", SERVERS)
def test_every_worker_is_right(real: RealCluster, server: str, tmp_path: Path) -> None:
    answers: dict[str, dict[str, Any]] = {}

    def all_see(colour: str) -> bool:
        names = [str(len(answers) + number) for number in range(6)]
        answers.update(zip(names, work(names), strict=True))
        return all(answers[name]["colour"] == colour for name in names)

    def processes() -> set[int]:
        return {answer["process"] for answer in answers.values()}

    shutil.copy(Path(__file__).with_name("application.py"), tmp_path)
    with (
        real.client(timeout=TIMEOUT_S) as client,
        capture(real.addresses["ss-0"]) as (address, datagrams),
    ):
        for prefix in ("", "raftudp/lock/"):
            client.delete_prefix(prefix)
        client.transact(put={"count": "", "settings/colour": "red"})
        variables = {"RAFTUDP_SERVERS": address, "RAFTUDP_KEY_FILE": str(real.key_file)}
        with SERVERS[server](tmp_path, clean_environment() | variables) as work:
            assert all_see("red")
            client.put("settings/colour", "blue")
            wait_until(lambda: all_see("blue") and len(processes()) > WORKERS)
        assert [answer["read"] for answer in answers.values()] == list(answers)
        assert {item.value.decode() for item in client.list("written/")} == set(answers)
        assert len(client.get("count").value) == len(answers)
    used = list(map(key_and_nonce, datagrams))
    assert len(set(used)) == len(used)
    assert len({key for key, _ in used}) > len(processes())  # the capture has all of them


@pytest.mark.parametrize(
    "options", ["--processes 1", "--processes 2", "--master --mule", "--master --lazy-apps"]
)
def test_no_thread_runs_where_uwsgi_forks(real: RealCluster, options: str, tmp_path: Path) -> None:
    shutil.copy(Path(__file__).with_name("counted_threads.py"), tmp_path)
    servers = real.servers.replace("127.0.0.1", "localhost")  # names need a resolver
    variables = {"RAFTUDP_SERVERS": servers, "RAFTUDP_KEY_FILE": str(real.key_file)}
    line = "uwsgi --http-socket fd://{fd} --module counted_threads --need-app"
    line += f" --virtualenv {sys.prefix} {options}"
    with (
        real.client(timeout=TIMEOUT_S) as client,
        web_server(line, tmp_path, clean_environment() | variables) as work,
    ):
        (answer,) = work(["first"])
        assert "--lazy-apps" in options or set(answer["threads"].values()) == {1}, answer
        client.put("unread/a", options)
        wait_until(lambda: work(["next"])[0]["unread"] == options)
        client.put("read/a", options)
        wait_until(lambda: work(["next"])[0]["read"] == options)


def test_the_manuals_lock_in_fastapi_serves_more_requests_than_threads(
    real: RealCluster, tmp_path: Path
) -> None:
    programs = blocks(DOCS / "reference/locks.md", "python")
    (tmp_path / "service.py").write_text(
        next(one.text for one in programs if "Depends" in one.text)
    )
    variables = {"RAFTUDP_SERVERS": real.servers, "RAFTUDP_KEY_FILE": str(real.key_file)}
    with web_server(
        "uvicorn --fd {fd} service:app", tmp_path, clean_environment() | variables
    ) as work:
        assert len(set(work(["report"] * 60))) == 60
