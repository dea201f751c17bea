"""The guide's site, in a new project, with real Django and gunicorn."""

import os
import re
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from raftudp import Client, LocalCluster
from tests.suites.integration.example_project import write_project
from tests.suites.integration.recipes import Start, paused
from tests.suites.integration.replicas import TIMEOUT_S, wait_until
from tests.suites.manual import DOCS, blocks

pytestmark = pytest.mark.local_cluster(replicas=1)
PAGE = "guides/python/django.md"
URLS = """
from django.urls import include, path

urlpatterns = [path("", include("shop.views"))]
"""
LAST_TESTS = """
    def test_y_a_lock_stays(self):
        with store().client.lock("nightly", hold=600):
            pass

    def test_z_the_keys_of_earlier_tests_are_gone(self):
        assert not store().client.list() and not store().settings
"""
THREADS = """
from concurrent.futures import ThreadPoolExecutor
from shop.store import store

assert len({*ThreadPoolExecutor(16).map(lambda _: store(), range(16))}) == 1
"""
GREENLETS = """
from shop.store import store
from gevent import monkey

monkey.patch_all()  # after the import, as with `gunicorn --preload -k gevent`

import gevent

greenlets = [gevent.spawn(store) for _ in range(16)]
assert len({greenlet.get() for greenlet in greenlets}) == 1
"""
QUERYING_JOB = """
from django.db import connection
from shop.management.commands import work

def ship(job):
    connection.ensure_connection()
    work.store().orders.stop()

work.ship = ship
work.store().orders.put("tea")
work.Command().handle()
assert connection.connection is None, "the worker has kept its connection"
"""


@pytest.fixture
def client(local: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client of the site's real cluster."""
    monkeypatch.setenv("RAFTUDP_SERVERS", ",".join(local.addresses.values()))
    monkeypatch.setenv("RAFTUDP_KEY_FILE", str(local.key_file))
    with local.client(timeout=TIMEOUT_S) as client:
        client.put("settings/greeting", "real")
        yield client


def run(start: Start, command: str, status: int = 0) -> str:
    program = start(command)
    assert program.wait(4 * TIMEOUT_S) == status, program.output
    return program.output


@pytest.fixture(autouse=True)
def site(start: Start, tmp_path: Path) -> None:
    run(start, "django-admin startproject project .")
    for one in blocks(PAGE, "python"):
        file = tmp_path / one.text.splitlines()[0].removeprefix("# ")
        file.parent.mkdir(parents=True, exist_ok=True)
        # This machine may be much busier than a web server.
        file.write_text(one.text.replace("timeout=3", "timeout=10"))
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "project/urls.py").write_text(URLS)
    (runner,) = re.findall(r"`(TEST_RUNNER = .*?)`", (DOCS / PAGE).read_text())
    with (tmp_path / "project/settings.py").open("a") as settings:
        settings.write(f"\nINSTALLED_APPS += ['shop']\nSTATIC_ROOT = 'static'\n{runner}\n")


def test_a_build_needs_no_cluster(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("RAFTUDP_SERVERS")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    run(start, "python manage.py makemigrations")
    run(start, "python manage.py collectstatic --noinput")
    assert "no servers given" in run(start, "python manage.py work", 1)


def test_gunicorn_replaces_a_worker_during_an_outage(start: Start, local: LocalCluster) -> None:
    server = start("gunicorn --bind 127.0.0.1:0 --threads 8 project.wsgi")
    assert server.fetch() == b"real"
    with paused(local), ThreadPoolExecutor(8) as pool:
        assert server.fetch() == b"real"
        os.kill(int(server.expect(r"worker with pid: (\d+)")), signal.SIGKILL)
        server.expect("worker with pid", times=2)
        assert set(pool.map(lambda _: server.fetch(), range(8))) == {b"hello"}
    wait_until(lambda: server.fetch() == b"real")
    assert server.stop() == 0


def test_threads_share_one_store(start: Start, tmp_path: Path) -> None:
    (tmp_path / "many_threads.py").write_text(THREADS)
    assert run(start, "python many_threads.py") == ""


def test_greenlets_share_a_store_that_was_imported_before_the_patching(
    start: Start, tmp_path: Path
) -> None:
    (tmp_path / "many_greenlets.py").write_text(GREENLETS)
    run(start, "python many_greenlets.py")


def test_the_worker_closes_its_connection_after_a_job(start: Start, tmp_path: Path) -> None:
    """Otherwise idle threads would keep all connections of Django's pool."""
    (tmp_path / "querying_job.py").write_text(QUERYING_JOB)
    run(start, "python manage.py shell -c 'import querying_job'")


def test_its_tests_leave_the_real_cluster_alone(
    start: Start, client: Client, tmp_path: Path
) -> None:
    """They also notice a job that fails."""
    before = client.list()
    tests = tmp_path / "shop/tests.py"
    tests.write_text(tests.read_text() + LAST_TESTS)
    assert "Ran 4 tests" in run(start, "python manage.py test shop --parallel 2")
    write_project(tmp_path, "conftest.py")
    added = re.findall(
        r"`((?:DJANGO_SETTINGS_MODULE|python_files) = .*?)`", (DOCS / PAGE).read_text()
    )
    with (tmp_path / "pytest.ini").open("a") as settings:
        print("", *added, sep="\n", file=settings)
    assert "shop/tests.py .... " in run(start, "pytest")
    work = tmp_path / "shop/management/commands/work.py"
    work.write_text(work.read_text().replace("    job.finish", "    assert False\n    job.finish"))
    assert "FAIL: test_order" in run(start, "python manage.py test shop", 1)
    (tmp_path / "shop/models.py").write_text("from shop.store import store\nstore()")
    assert "at import" in run(start, "python manage.py test shop", 1)
    assert (after := client.list()) == before and after.revision == before.revision


def test_the_worker_is_a_management_command(start: Start, client: Client) -> None:
    worker = start("python manage.py work")
    job = client.queue("orders/", str).put("tea")
    wait_until(lambda: client.get(f"shipped/{job}"))
    assert worker.stop() == 0
