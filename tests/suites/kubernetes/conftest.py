"""Images and namespaces. Each file has its own namespaces, so files can run at the same time."""

import fcntl
import os
import secrets
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from tests.suites.kubernetes.cluster import (
    REGISTRY,
    ROOT,
    TAG,
    TIMEOUT_S,
    Cluster,
    observers_of,
    run,
    with_own_images,
)
from tests.suites.kubernetes.user import paste
from tests.suites.manual import block
from tests.suites.released.sources import unpack, unpack_package

BURIAL_INTERVAL_S = 1.0
LONGEST_FIRST = (
    *("mistakes", "helm_lifecycle", "helm_changes", "volumes", "helm", "changes", "losses"),
    *(
        "memory",
        "offsite_backups",
        "operations",
        "upgrades",
        "tutorial",
        "faults",
        "move_from_etcd",
        "basics",
    ),
)
"""These files run first, so that all workers end at about the same time."""
RELEASED_DOCKERFILE = f"""
FROM {REGISTRY}/servidor:{TAG} AS servidor
USER 0
COPY . /released
RUN python -m compileall -q /released
ENV PYTHONPATH=/released
USER 10001:10001
"""
"""A release on top of the present image. A build of its own would take minutes."""


def pytest_configure(config: pytest.Config) -> None:
    """Otherwise pytest-xdist orders the files by their number of tests."""
    config.option.loadscopereorder = False


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The tests of one file keep their order."""
    places = {f"test_{name}": place for place, name in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: places.get(item.path.stem, len(places)))


def is_old_version() -> bool:
    """Whether the cluster runs Kubernetes 1.20."""
    return '"v1.20.' in run("kubectl", "get", "--raw", "/version")


@contextmanager
def burying(cluster: Cluster) -> Iterator[None]:
    """Remove ended pods in the background: see `Cluster.bury`."""
    is_over = threading.Event()

    def bury() -> None:
        while not is_over.wait(BURIAL_INTERVAL_S):
            cluster.bury()

    thread = threading.Thread(target=bury, name="burying", daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@contextmanager
def namespace(*, made: bool, prefix: str = "raftudp-test") -> Iterator[Cluster]:
    """A new namespace.

    It is created here, or by the command that is tested. At the end its removal is started, and
    Kubernetes finishes it.
    """
    cluster = Cluster(f"{prefix}-{secrets.token_hex(3)}")
    if made:
        run("kubectl", "create", "namespace", cluster.namespace)
    try:
        with burying(cluster) if is_old_version() else nullcontext():
            yield cluster
    finally:
        observers_of(cluster.namespace).close()
        if "RAFTUDP_TEST_KEEP" not in os.environ:
            cluster.kubectl("delete", "statefulset,deployment", "--all", "--wait=false")
            run("kubectl", "delete", "namespace", cluster.namespace, "--wait=false")


@pytest.fixture(scope="session")
def images() -> Iterator[None]:
    """Both images, in the registry."""
    places = [f"{REGISTRY}/{name}:{TAG}" for name in ("servidor", "cliente")]
    with (ROOT / "Dockerfile").open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # One process builds, and the others use its layers.
        paste(with_own_images(block("guides/kubernetes/kubectl.md", "docker build").text), ROOT)
    yield
    run("docker", "image", "rm", "--force", "--no-prune", *places)


@contextmanager
def image_with(program: str, directory: Path) -> Iterator[None]:
    """An image in the registry that runs a program of this machine, as root."""
    context = directory / "image"
    place = f"{REGISTRY}/{program}:{TAG}"
    context.mkdir()
    shutil.copy(str(shutil.which(program)), context)
    (context / "Dockerfile").write_text(
        f"FROM {REGISTRY}/servidor:{TAG}\nCOPY {program} /usr/bin/\nUSER 0\n"
        f'ENTRYPOINT ["/usr/bin/{program}"]\n'
    )
    run("docker", "build", "--quiet", "--tag", place, str(context))
    run("docker", "push", "--quiet", place)
    yield
    run("docker", "image", "rm", "--force", "--no-prune", place)


@contextmanager
def image_of(version: str, source: Path) -> Iterator[None]:
    """A release's image in the registry, with the tag TAG-VERSION. `source` gets its chart too."""
    place = f"{REGISTRY}/servidor:{TAG}-{version}"
    source.mkdir(exist_ok=True)
    unpack_package(version, source)
    unpack(version, source, "deploy/chart")
    (source / "Dockerfile").write_text(RELEASED_DOCKERFILE)
    run("docker", "build", "--quiet", "--network=none", "--tag", place, str(source))
    run("docker", "push", "--quiet", place)
    yield
    run("docker", "image", "rm", "--force", "--no-prune", place)


@contextmanager
def deployed() -> Iterator[Cluster]:
    """Three replicas in a cluster, and the client's pod. Their namespace is removed at the end.

    It has the strictest Pod Security Standard, which Kubernetes enforces since 1.23.
    """
    with namespace(made=True) as cluster:
        cluster.restrict_pods()
        cluster.follow(block("guides/kubernetes/kubectl.md", "-f deploy/raftudp.yaml"))
        seconds = f"--timeout={TIMEOUT_S:.0f}s"
        cluster.kubectl("wait", "--for=condition=complete", "job/raftudp-founding", seconds)
        cluster.kubectl("rollout", "status", "statefulset/ss", seconds)
        cluster.kubectl("rollout", "status", "deployment/raftudp-http", seconds)
        cluster.wait_for_output("secret/raftudp-application-key", "get", "secrets", "-o", "name")
        cluster.kubectl("wait", "--for=condition=Ready", "pod/c1", seconds)
        cluster.ready_pods()
        yield cluster


@pytest.fixture(scope="module")
def cluster(images: None) -> Iterator[Cluster]:
    """The deployment that the tests of one file share."""
    with deployed() as cluster:
        yield cluster


@pytest.fixture
def tell(capsys: pytest.CaptureFixture[str]) -> Callable[[str], None]:
    """Print a measured value, although pytest captures the output."""

    def say(line: str) -> None:
        with capsys.disabled():
            print(line, end="", flush=True)

    return say
