"""A user's project with `raftudp.testing`, while the environment names a real cluster."""

import os
import sys
from pathlib import Path

import pytest

from raftudp import LocalCluster
from tests.child_programs import run_program
from tests.suites.integration.example_project import write_project
from tests.suites.manual import block

MORE_TESTS = """
import asyncio
import subprocess
import sys

import pytest

import webshop
from raftudp import AsyncClient, Client

waiting = AsyncClient()
lock = webshop.client.lock("report")
webshop.client.put("at import", "1")
ports = []


@pytest.fixture(scope="session")
def for_all_tests():
    with Client() as client:
        client.put("before the first test", "1")
        yield client
        client.delete_prefix("")


def test_a_wider_fixture(for_all_tests, raftudp_client):
    for_all_tests.put("a", "1")
    assert raftudp_client.get("a")


@pytest.mark.parametrize("fault", ["kill", "pause", "kill all", "none"])
def test_after_a_fault(fault, for_all_tests, raftudp_shared_cluster, raftudp_client):
    cluster = raftudp_shared_cluster
    ports.append(cluster.addresses)
    assert (ports[0] == cluster.addresses) is (fault != "none")
    assert not webshop.settings and not for_all_tests.list()
    webshop.client.put("settings/shop", "{}")
    webshop.settings.sync()
    assert webshop.settings and asyncio.run(waiting.get("settings/shop"))
    subprocess.run([sys.executable, "-m", "raftudp", "put", "child", "1"], check=True)
    with lock:
        assert raftudp_client.holder("report") and raftudp_client.get("child")
    if fault == "kill all":
        for name in cluster.names:
            cluster.kill(name)
    elif fault != "none":
        getattr(cluster, fault)(cluster.leader())


def test_without_a_fixture():
    webshop.orders.put("tea")
    webshop.orders.work(lambda job: None, until_empty=True)


def test_a_test_can_choose_its_cluster(raftudp_client, raftudp_cluster, monkeypatch):
    monkeypatch.setenv("RAFTUDP_SERVERS", ",".join(raftudp_cluster.addresses.values()))
    monkeypatch.setenv("RAFTUDP_KEY_FILE", str(raftudp_cluster.key_file))
    with Client() as client:
        client.put("a", "1")
    assert raftudp_cluster.client().get("a") and not raftudp_client.get("a")


def test_the_end():
    asyncio.run(waiting.close())
"""


def run_pytest(folder: Path, real: LocalCluster | None, *options: str) -> None:
    variables = {**os.environ, "XDG_STATE_HOME": str(folder)}
    if real is not None:
        variables["RAFTUDP_SERVERS"] = ",".join(real.addresses.values())
        variables["RAFTUDP_KEY_FILE"] = str(real.key_file)
    command = [sys.executable, "-m", "pytest", "-W", "error::pytest.PytestWarning", *options]
    done = run_program(command, cwd=folder, env=variables)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("has_faults", [False, pytest.param(True, marks=pytest.mark.release)])
def test_the_real_cluster_stays_untouched(tmp_path: Path, has_faults: bool) -> None:
    """The guide's service has a client, a mirror and a queue."""
    write_project(tmp_path, "webshop.py", "test_webshop.py", "conftest.py")
    if has_faults:
        (tmp_path / "conftest.py").unlink()  # these tests choose their fixtures
        (tmp_path / "test_more.py").write_text(MORE_TESTS)

    with LocalCluster(1) as real, real.client() as client:
        client.queue("orders/", str).put("a real order")
        client.put("settings/shop", '{"limit": 0}')
        before = client.list()
        run_pytest(tmp_path, real)
        assert (after := client.list()) == before and after.revision == before.revision


OWN_CLUSTER = """
import os

from raftudp import LocalCluster

pytest_plugins = ["raftudp.testing"]


def pytest_configure(config):
    cluster = config.own_cluster = LocalCluster(1).__enter__()
    cluster.client().put("own", "1")
    os.environ["RAFTUDP_SERVERS"] = cluster.addresses["ss-0"]
    os.environ["RAFTUDP_KEY_FILE"] = str(cluster.key_file)
"""
PROGRAM = """
import os

from raftudp import Client

os.environ.setdefault("RAFTUDP_SERVERS", "from a file such as .env")
client = Client()
"""
FIXTURES = "raftudp_client, raftudp_cluster_source, raftudp_shared_cluster"


@pytest.mark.parametrize(
    ("conftest", "test", "options"),
    [
        ("import app", "app.client.put('a', '1')", "-p raftudp.testing"),
        (OWN_CLUSTER, "assert app.client.get('own')", ""),
    ],
    ids=["option", "a cluster of its own"],
)
def test_no_other_cluster_is_needed(tmp_path: Path, conftest: str, test: str, options: str) -> None:
    (tmp_path / "app.py").write_text(PROGRAM)
    (tmp_path / "conftest.py").write_text(conftest)
    (tmp_path / "test_app.py").write_text(f"import app\ndef test_it(): {test}")
    run_pytest(tmp_path, None, *options.split())


def test_the_fixtures_can_be_imported(tmp_path: Path) -> None:
    (tmp_path / "test_app.py").write_text(
        f"from raftudp.testing import {FIXTURES}\n"
        "def test_it(raftudp_client): raftudp_client.put('a', '1')"
    )
    run_pytest(tmp_path, None)


CLEAN_UP = """
import pytest
from raftudp import Client

@pytest.fixture(scope="module")
def cleaned():
    yield
    with Client() as client:
        client.delete_prefix("")

def test_first(cleaned, raftudp_client): pass
"""
WITHOUT_FIXTURES = """
@pytest.fixture
def empty_cluster(): pass

def test_last():
    with Client() as client, pytest.raises(Exception, match="raftudp_shared_cluster"):
        client.delete("real")
"""
FASTAPI = """
import time
import pytest
from fastapi.testclient import TestClient
import locked, service

@pytest.mark.parametrize("to", ["ada", "bob"])
def test_it(to, raftudp_client):
    with TestClient(service.app) as web:
        raftudp_client.put("settings/shop", '{"greeting": "hi"}')
        web.portal.call(service.app.state.settings.sync)
        assert web.get("/").json() == {"settings": {"greeting": "hi"}, "sent": 0}
        assert web.post("/emails", params={"to": to}).is_success
        assert any(web.get("/").json()["sent"] or time.sleep(0.1) for _ in range(300))
    with TestClient(locked.app) as web:
        assert web.get("/report").is_success
"""
DJANGO_SITE = """
from django.http import HttpResponse
from django.urls import path
import webshop

webshop.client.put("at import", "1")
SECRET_KEY = ROOT_URLCONF = "shop_site"
urlpatterns = [path("<item>", lambda request, item: HttpResponse(webshop.order(item)[0]))]
"""
DJANGO = """
from django.test import SimpleTestCase
import webshop

def test_function(client):
    assert client.post("/tea").status_code == 200
    assert webshop.orders.counts().waiting == 1

class Orders(SimpleTestCase):
    def test_method(self):
        test_function(self.client)
"""
COMPUTED_PLUGINS = """
import webshop
from plugins import PLUGINS

webshop.client.put("at import", "1")
pytest_plugins = PLUGINS
"""
PROJECTS = {
    "skipped last": {"test_it.py": CLEAN_UP + "@pytest.mark.skip\ndef test_last(): pass"},
    "last without fixtures": {"test_it.py": CLEAN_UP + WITHOUT_FIXTURES},
    "computed plugins": {
        "conftest.py": COMPUTED_PLUGINS,
        "plugins.py": "PLUGINS = ['raftudp.testing']",
        "test_it.py": CLEAN_UP,
    },
    "django": {"shop_site.py": DJANGO_SITE, "test_it.py": DJANGO},
    "fastapi": {
        "service.py": block("guides/python/asyncio.md", "# service.py").text,
        "locked.py": block("reference/locks.md", "FastAPI()").text,
        "test_it.py": FASTAPI,
    },
}


@pytest.mark.parametrize("name", PROJECTS)
def test_a_project_with_the_set_up_of_the_guide(tmp_path: Path, name: str) -> None:
    """Its tests pass, and write nothing to the real cluster."""
    write_project(tmp_path, "webshop.py", "conftest.py")
    for file, text in PROJECTS[name].items():
        (tmp_path / file).write_text(text)
    with LocalCluster(1) as real, real.client() as client:
        client.put("real", "1")
        before = client.list()
        run_pytest(tmp_path, real, *(["--ds=shop_site"] if name == "django" else []))
        assert (after := client.list()) == before and after.revision == before.revision


DELETES_A_KEY = """
from dotenv import load_dotenv
from raftudp import Client

def test_it():
    load_dotenv(override=True)
    with Client() as client:
        client.delete("real")
"""


def test_a_program_that_loads_an_env_file(tmp_path: Path) -> None:
    pytest.importorskip("dotenv")
    write_project(tmp_path, "conftest.py")
    (tmp_path / "test_it.py").write_text(DELETES_A_KEY)

    with LocalCluster(1) as real, real.client() as client:
        client.put("real", "1")
        settings = f"RAFTUDP_SERVERS={real.addresses['ss-0']}\nRAFTUDP_KEY_FILE={real.key_file}\n"
        (tmp_path / ".env").write_text(settings)
        run_pytest(tmp_path, None)
        assert client.get("real")
