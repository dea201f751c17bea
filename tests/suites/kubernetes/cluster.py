"""One namespace of a real Kubernetes cluster with raftudp in it.

Everything is done with kubectl, as users do. On a busy machine any server can miss one status, and
the leader can change at any time. Logs, readiness and events follow a change later. So tests take
their facts from the methods that wait.
"""

import atexit
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

from raftudp import __version__
from tests.child_programs import run_program
from tests.suites.kubernetes.observers import Observers
from tests.suites.kubernetes.user import changed, paste
from tests.suites.manual import CodeBlock, block

ROOT = Path(__file__).resolve().parents[3]
TIMEOUT_S = 300.0
"""For whatever a healthy cluster does, on a busy machine."""
LONG_TIMEOUT = f"RAFTUDP_TIMEOUT={TIMEOUT_S:.0f}"
POLL_S_MINIMUM = 0.25
POLL_S_MAXIMUM = 1.0
REGISTRY = os.environ.get("RAFTUDP_TEST_REGISTRY", "localhost:5001")
TAG = f"test-{secrets.token_hex(3)}"
"""Of the images. A new one in every run: a node that has a tag does not pull it again."""
THREE = ("ss-0", "ss-1", "ss-2")
SILENCE = re.compile(r"(?i)(not|no|no\s+server)\s+answer|can't\s+(be\s+)?resolve")
"""In the error of a command that refuses to act while a server is silent."""
observers_of = cache(Observers)
"""By namespace. The fixture that removes a namespace closes them."""


@dataclass(frozen=True)
class PodSeen:
    """A pod, as the API server reports it. It stays equal until it restarts or is deleted."""

    uid: str
    address: str
    is_ready: bool = field(compare=False)
    restarts: int
    is_ending: bool


class Cluster:
    """One namespace, and the cluster in it that has the names of the plain manifests."""

    client = "c1"
    """The pod in which commands run."""
    label = "app=rep"
    name = "ss"
    """Of the StatefulSet."""
    service = "ss-service"
    """The headless Service of the replicas."""
    chart = str(ROOT / "deploy/chart")
    values = (
        f"image.repository={REGISTRY}/servidor,image.tag={TAG},"
        "resources.requests.cpu=30m,shell.resources.requests.cpu=30m"
    )
    """For an installation of the chart. With small requests, many pods fit on a node."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.addresses: defaultdict[str, set[str]] = defaultdict(set)
        """All that the replicas' pods were seen to have, by name."""

    def kubectl(self, *words: str, check: bool = True, text: str | None = None) -> str:
        """The output of kubectl. An error fails the test, unless it is expected."""
        done = run_program(
            ["kubectl", "--namespace", self.namespace, *words], input=text, timeout=2 * TIMEOUT_S
        )
        if check:
            assert done.returncode == 0, f"kubectl {' '.join(words)}: {done.stderr}{done.stdout}"
            return done.stdout
        return done.stdout + done.stderr

    @cached_property
    def home(self) -> Path:
        """The directory in which commands of the manual run."""
        directory = Path(mkdtemp(prefix=self.namespace))
        atexit.register(shutil.rmtree, directory)
        return directory

    def follow(self, commands: CodeBlock | str, *, check: bool = True, **variables: str) -> str:
        """Run commands of the manual for this cluster, and return all their output."""
        return paste(self.adapted(commands), self.home, check=check, **variables)

    def follow_until(self, text: str, commands: CodeBlock | str) -> str:
        """Repeat commands until their output has this text. They may fail."""
        return self.wait_for(
            repr(text), lambda: self.follow(commands, check=False), lambda told: text in told
        )

    def adapted(self, commands: CodeBlock | str) -> str:
        """The commands with this cluster's namespace, names and images, and with long timeouts."""
        script = commands if isinstance(commands, str) else commands.commands
        for old, new in (
            *self.names().items(),
            (r" --namespace default", ""),
            (r"\b(kubectl|helm|deploy/\w+\.sh)(?=\s)", rf"\1 --namespace {self.namespace}"),
            (r"raftudp logs --kubernetes", rf"'{sys.executable}' -m \g<0> -n {self.namespace}"),
            (r"deployCluster\.sh(?!.* --client)", rf"\g<0> --registry {REGISTRY} --tag {TAG}"),
            (r"(install|template) \S+ deploy/chart", rf"\g<0> --set '{self.values}'"),
            (r"deploy/chart", self.chart),
            (r"deploy/\w+\.sh", rf"{ROOT}/\g<0>"),
            (r"-- (?=raftudp (put|get|access|backup|restore) )", f"-- env {LONG_TIMEOUT} "),
        ):
            script = re.sub(old, new, script)
        if "deploy/base" in script:
            self._write_base()
        return with_own_images(script)

    def names(self) -> dict[str, str]:
        """Patterns for the names in the guides, and this cluster's names for them."""
        return {
            r"deploy/raftudp-shell": "c1",
            r"raftudp-replicas": self.service,
            r"raftudp(?=-\d)|(?<=statefulset/)raftudp": "ss",
            r"app=raftudp(?!-)": self.label,
        }

    def _write_base(self) -> None:
        """In `home`, deploy/base is the real one with the images of this run."""
        layer = self.home / "deploy/base"
        layer.mkdir(parents=True, exist_ok=True)
        base = os.path.relpath(ROOT / "deploy/base", layer)
        (layer / "kustomization.yaml").write_text(
            "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n"
            f"resources: [{base}]\nimages:\n"
            + "".join(
                f"  - name: localhost:5001/{name}\n    newName: {REGISTRY}/{name}\n"
                f"    newTag: '{TAG}'\n"
                for name in ("servidor", "cliente")
            )
        )

    def restrict_pods(self) -> None:
        """Enforce the strictest Pod Security Standard in the namespace."""
        standard = "pod-security.kubernetes.io/enforce=restricted"
        self.kubectl("label", "namespace", self.namespace, standard)

    def in_client(self, *words: str) -> str:
        """The output of a command in the client's pod, also if it fails."""
        return self.kubectl("exec", self.client, "--", *words, check=False)

    def script(self, name: str, *words: str) -> str:
        """The standard output of a script in deploy/, for this namespace.

        The script must succeed.
        """
        return run(str(ROOT / "deploy" / name), "--namespace", self.namespace, *words)

    def shell(self, *commands: str) -> list[dict[str, Any]]:
        """The answers of raftudp-shell in the client's pod to commands that must succeed."""
        words = [word for command in commands for word in ("-c", command)]
        shell = ("raftudp-shell", "--json", "--timeout", f"{TIMEOUT_S:.0f}")
        return _objects(self.kubectl("exec", self.client, "--", *shell, *words))

    def attempt(self, command: str) -> list[dict[str, Any]]:
        """The answers to a command that may fail. There are none if the pod does not run."""
        return _objects(self.in_client("raftudp-shell", "--json", "-c", command))

    def exec_words(self, pod: str, *words: str) -> list[str]:
        """The command that runs `words` in a pod."""
        return ["kubectl", "--namespace", self.namespace, "exec", pod, "--", *words]

    def run_when_answered(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command on this machine, and again if it refuses because a server is silent."""
        return self.wait_for(
            "an answer of all servers",
            lambda: run_program(words),
            lambda done: done.returncode != 1 or not SILENCE.search(done.stderr),
        )

    def replicas(self, count: int = 3) -> list[str]:
        """The names of the first replicas."""
        return [f"{self.name}-{ordinal}" for ordinal in range(count)]

    def pods(self) -> dict[str, PodSeen]:
        """The replicas' pods by name, also those that are ending."""
        items = observers_of(self.namespace).pods(self.label, TIMEOUT_S)
        pods = {item["metadata"]["name"]: _pod(item) for item in items}
        for name, pod in pods.items():
            self.addresses[name] |= {pod.address} - {""}
        return pods

    def bury(self) -> None:
        """Remove pods that were deleted and whose containers have ended.

        The kubelet does that too, but older versions check only every ten seconds, and miss some
        for a minute.
        """
        told = self.kubectl("get", "pods", "-o", "json", check=False)
        items = json.loads(told)["items"] if told.startswith("{") else []
        for pod in (item["metadata"] for item in items if _has_ended(item)):
            # By its uid: another one may have its name by now.
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["uid"]}}
            text = json.dumps({"kind": "DeleteOptions", "apiVersion": "v1", **options})
            place = f"/api/v1/namespaces/{self.namespace}/pods/{pod['name']}"
            self.kubectl("delete", "--raw", place, "-f", "-", check=False, text=text)

    def status(self) -> dict[str, dict[str, Any]]:
        """One status, by name. A replica may be missing, or have only an error."""
        lines = _objects(observers_of(self.namespace).status(self.client))
        return {line["name"]: line for line in lines if "name" in line}

    def states(self) -> dict[str, str]:
        """The state of each replica, by name."""
        return {name: line.get("state", "") for name, line in self.status().items()}

    def instance_ids(self) -> dict[str, str]:
        """The instance IDs of the three voters by name, once there are three."""
        voters = self.wait_for_voters(*self.replicas())
        return {name: line["incarnation"] for name, line in voters.items()}

    def wait_until_kept_by(self, name: str) -> None:
        """Wait until this replica has applied everything that is committed now."""
        index = self.leader_status()["last_log_index"]  # a new leader's commit index lags
        self.wait_for(
            f"{name} caught up",
            self.status,
            lambda seen: seen.get(name, {}).get("last_applied", -1) >= index,
        )

    def signal(self, pod: str, signal: str) -> None:
        """Send a signal, such as `STOP`, to all processes of a replica's pod."""
        self.kubectl("exec", pod, "--", "sh", "-c", f"kill -{signal} -1")

    def kill(self, *names: str) -> None:
        """End pods at the same time, without the steps of an ordinary stop.

        Kubernetes kills the containers of a deleted pod after two seconds. That is enough for
        replicas to stop one after the other, so they are suspended first. Returns when other pods
        have their names.
        """
        before = self.pods()
        for name in names:
            self.signal(name, "STOP")
        self.kubectl("delete", "pod", *names, "--wait=false", "--grace-period=1")
        self.wait_until_recreated(before, *names)

    def delete(self, *names: str) -> dict[str, PodSeen]:
        """Delete pods, and wait until their replacements are Ready and voting members."""
        before = self.ready_pods()
        self.kubectl("delete", "pod", *names, "--wait=false")
        after = self.wait_until_replaced(before, *names)
        self.wait_for_voters(*before)
        return after

    def scale(self, replicas: int) -> None:
        """Set the number of replicas, and wait until there are so many pods."""
        scale = block("guides/kubernetes/kubectl.md", "kubectl scale")
        self.follow(changed(scale, {"=5": f"={replicas}"}))
        self.wait_for(f"{replicas} pods", self.pods, lambda pods: len(pods) == replicas)

    def roll(self) -> None:
        """Run `kubectl rollout restart`, and wait until it is done."""
        self.follow(block("guides/kubernetes/scale.md", "rollout restart"))
        self.wait_for_voters(*THREE)

    def leader_status(self) -> dict[str, Any]:
        """Wait for a leader, and return its status."""
        seen = self.wait_for("a leader", self.status, lambda seen: bool(_leaders(seen)))
        return seen[_leaders(seen)[0]]

    def leader(self) -> str:
        """Wait for a leader, and return its name."""
        return str(self.leader_status()["name"])

    def follower(self) -> str:
        """Wait for a leader, and return the name of another replica."""
        return min(set(THREE) - {self.leader()})

    def wait_for_voters(self, *names: str) -> dict[str, dict[str, Any]]:
        """Wait until these are the members, and each is ready and votes. Returns their status."""
        seen = self.wait_for(
            f"{names} as the voters", self.status, lambda seen: _voters(seen) == set(names)
        )
        return {name: seen[name] for name in names}

    def wait_for_state(self, state: str) -> None:
        """Wait until all replicas report this state."""
        self.wait_for(state, self.states, lambda seen: set(seen.values()) == {state})

    def ready_pods(self, count: int = 3) -> dict[str, PodSeen]:
        """Wait until there are so many pods and all are Ready, and return them."""
        return self.wait_for(
            f"{count} Ready pods",
            self.pods,
            lambda pods: len(pods) == count and all(pod.is_ready for pod in pods.values()),
        )

    def wait_for_ready_count(self, count: int) -> None:
        """Wait until the StatefulSet counts so many Ready pods. Script and chart read that."""
        words = ("get", "statefulset", self.name, "-o", "jsonpath={.status.readyReplicas}")
        self.wait_for(
            f"{count} Ready", lambda: self.kubectl(*words), lambda told: int(told or 0) == count
        )

    def wait_for_output(self, text: str, *words: str) -> str:
        """Wait until the output of a kubectl command has this text, and return all of it."""
        return self.wait_for(
            repr(text), lambda: self.kubectl(*words, check=False), lambda told: text in told
        )

    def wait_until_recreated(self, before: dict[str, PodSeen], *names: str) -> None:
        """Wait until other pods than `before` have these names. They need not be Ready."""

        def are_new(pods: dict[str, PodSeen]) -> bool:
            return all(
                name in pods and pods[name].uid != before[name].uid and not pods[name].is_ending
                for name in names
            )

        self.wait_for(f"{names} created again", self.pods, are_new)

    def wait_until_replaced(self, before: dict[str, PodSeen], *names: str) -> dict[str, PodSeen]:
        """Wait until other pods than `before` have these names, and all are Ready."""

        def are_replaced(pods: dict[str, PodSeen]) -> bool:
            return pods.keys() == before.keys() and all(
                pod.is_ready and (name not in names or pod.uid != before[name].uid)
                for name, pod in pods.items()
            )

        return self.wait_for(f"{names} replaced and Ready", self.pods, are_replaced)

    def wait_for[Seen](
        self, what: str, look: Callable[[], Seen], holds: Callable[[Seen], bool]
    ) -> Seen:
        """Repeat until the result is true, and return it."""
        seen = None
        for _ in until_timeout():
            seen = look()
            if holds(seen):
                return seen
        raise AssertionError(f"{what}: not within the time limit; last status: {seen}")


def default_storage_class() -> dict[str, Any]:
    classes = json.loads(run("kubectl", "get", "storageclasses", "-o", "json"))["items"]
    is_default = "storageclass.kubernetes.io/is-default-class"
    (found,) = (
        each
        for each in classes
        if (each["metadata"].get("annotations") or {}).get(is_default) == "true"
    )
    return dict(found)


def with_own_images(text: str) -> str:
    """Commands or manifests of the manual, with the registry and the tag of this run."""
    text = re.sub(rf"(:|image\.tag=|--tag )(latest|{re.escape(__version__)})", rf"\g<1>{TAG}", text)
    return text.replace("localhost:5001", REGISTRY)


def run(*words: str) -> str:
    """The standard output of a command that must succeed."""
    done = run_program(words, cwd=ROOT)
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}{done.stdout}"
    return done.stdout


def until_timeout() -> Iterator[None]:
    """Repeat until the caller stops the loop or the time limit is reached.

    The pause is longer after a slow round, which has usually started a process.
    """
    deadline = time.monotonic() + TIMEOUT_S
    while (began := time.monotonic()) < deadline:
        yield
        time.sleep(min(POLL_S_MINIMUM + 5 * (time.monotonic() - began), POLL_S_MAXIMUM))


def _objects(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


def _pod(item: dict[str, Any]) -> PodSeen:
    status = item["status"]
    ready = {c["type"]: c["status"] for c in status.get("conditions", ())}.get("Ready") == "True"
    restarts = sum(c["restartCount"] for c in status.get("containerStatuses", ()))
    is_ending = "deletionTimestamp" in item["metadata"]
    uid = item["metadata"]["uid"]
    return PodSeen(uid, status.get("podIP", ""), ready and not is_ending, restarts, is_ending)


def _has_ended(item: dict[str, Any]) -> bool:
    """Whether a pod was deleted and has no running container."""
    containers = item["status"].get("containerStatuses", ())
    are_running = any("running" in container["state"] for container in containers)
    return "deletionTimestamp" in item["metadata"] and bool(containers) and not are_running


def _leaders(seen: dict[str, dict[str, Any]]) -> list[str]:
    leading = [line for line in seen.values() if line.get("role") == "leader"]
    return [line["name"] for line in sorted(leading, key=lambda line: -line["term"])]


def _voters(seen: dict[str, dict[str, Any]]) -> set[str]:
    """The voting members according to the leader, if all of them are ready in its term."""
    leaders = _leaders(seen)
    if not leaders:
        return set()
    voters = set()
    for member in seen[leaders[0]]["membership"]:
        answer = seen.get(member["name"], {})
        is_there = answer.get("incarnation") == member["incarnation"] and member["voter"]
        is_ready = answer.get("state") == "ready" and answer["term"] == seen[leaders[0]]["term"]
        if not is_there or not is_ready:
            return set()
        voters.add(member["name"])
    return voters
