"""Programs that are never restarted survive each procedure for which the manual promises that.

A procedure is a generator. It runs the guide's own commands, and yields after each step. Where a
guide has only words, such as "copy the key", the procedure does what they say.
"""

import json
import shutil
from collections.abc import Collection, Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from raftudp.feature_level import LEVEL_SUPPORTED
from tests.suites.integration.commands import call
from tests.suites.integration.procedures.programs import Programs
from tests.suites.integration.procedures.site import ETCD_GATEWAY, HTTP_GATEWAY, Site
from tests.suites.integration.released_version import NEW
from tests.suites.manual import CodeBlock, block, blocks, unchained
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

pytestmark = [pytest.mark.release, pytest.mark.timeout(1_800)]

BACK_UP = "guides/operate/back-up.md"
CERTIFICATES = "guides/secure/certificates.md"
KEY = "guides/secure/cluster-key.md"
MEMBERS = "guides/operate/members.md"
SYSTEMD = "guides/hosts/systemd.md"
TOKENS = "guides/secure/tokens.md"
UPGRADE = "guides/operate/upgrade.md"
NEW_CERTIFICATES = block(CERTIFICATES, "new ca")
REVOKE = block(CERTIFICATES, "-revoke").text.replace("app.crt", "former.crt")
GATEWAYS = ("http", "etcd")

BUSY_CAUSES = {"overloaded", "slow-disk", "slow-member"}
BUSY_WARNINGS = {"stood_still", "disk_slow", "cpu_throttled", "path_lossy"}
"""On a busy machine, these are true at any time."""
AFTER_A_LOSS = {"member_silent", "data_directory_is_new"}


class Step(NamedTuple):
    """What was done, the cause that `why` must report, and the warnings that servers may log."""

    name: str
    cause: str = "none"
    warnings: Collection[str] = ()


def line_of(step: CodeBlock, text: str) -> str:
    (line,) = (line for line in unchained(step.commands).splitlines() if text in line)
    return line


def install(site: Site) -> None:
    """The replicas have the previous release. Gateways and clients were upgraded first."""
    for name in site.hosts:
        site.install(PREVIOUS, name)
    site.follow(block(SYSTEMD, "pip install"), *site.hosts)
    site.follow(block(SYSTEMD, "--new-key"))
    site.follow(block(SYSTEMD, "--key-file -"), "ss-1", "ss-2")
    site.follow(block(SYSTEMD, "raftudp init"))
    shutil.copy(site.first / "etc/raftudp/key", site.files)
    site.operate(block(KEY, "key application.key").text)
    site.operate(line_of(block("guides/hosts/gateways.md", "> token"), "> token"))
    site.operate(line_of(block(TOKENS, "access add"), "access add"))
    site.operate(f"umask 077\n{NEW_CERTIFICATES.text}")
    site.operate(line_of(NEW_CERTIFICATES, "new app").replace("app", "former"))
    site.operate(REVOKE)
    http = line_of(block(CERTIFICATES, "raftudp http"), "raftudp http")
    etcd = unchained(block(CERTIFICATES, "raftudp etcd").text).strip() + " --client-crl-file ca.crl"
    for name, command in zip(GATEWAYS, (http, etcd), strict=True):
        site.operate(f"{command.replace('data/token', 'token')} > {name}.log 2>&1 &")
    for address in (HTTP_GATEWAY, ETCD_GATEWAY):
        site.operate(f"until curl -sk https://{address}/readyz; do sleep 0.2; done")
    site.leader()


def roll(site: Site, release: str, commands: CodeBlock) -> Iterator[Step]:
    for name in site.hosts:
        site.install(release, name)
        site.restart_with(commands, name)
        assert (site.log(name, "started")[-1]["version"] == PREVIOUS) == (release == PREVIOUS)
        yield Step(f"{name} runs the release {release}")


def upgrade(site: Site, _: Programs) -> Iterator[Step]:
    (site.files / "before-upgrade").unlink(missing_ok=True)
    check, save = unchained(block(UPGRADE, "before-upgrade").text).splitlines()
    # The check also fails while the test's machine is busy.
    if "check failed" in site.operate(f"{check} || echo check failed"):
        assert json.loads(why(site))["cause"] in {"none", *BUSY_CAUSES}
    site.operate(save)

    yield from roll(site, NEW, block(UPGRADE, "ln -s"))
    assert ("raftudp level raise" in why(site)) == (LEVEL_SUPPORTED > PREVIOUS_LEVEL)


def go_back(site: Site, _: Programs) -> Iterator[Step]:
    yield from roll(site, PREVIOUS, block(UPGRADE, "systemctl start raftudp-backup"))


def raise_the_level(site: Site, _: Programs) -> Iterator[Step]:
    site.operate("raftudp level raise --yes")
    yield Step("the level is raised")
    assert "raftudp level raise" not in why(site)


def change_the_key(site: Site, programs: Programs) -> Iterator[Step]:
    programs.grow_old()  # the upgrade has restarted the replicas' counters
    old_key = site.token("key")
    for number, step in enumerate(blocks(KEY, section="On plain hosts"), 1):
        if "--application" in step.text:
            site.operate(f"{step.text}mv new-application.key application.key")
        else:
            with (
                site.logging("keys_replaced", *site.hosts),
                site.logging("key_file_changed", *GATEWAYS),
            ):
                site.operate(step.text)
                for name in site.hosts:
                    shutil.copy(site.files / "key", site.directory / name / "etc/raftudp")
        yield Step(f"step {number}")
    assert old_key not in (site.files / "key").read_text()


def replace_the_tokens(site: Site, programs: Programs) -> Iterator[Step]:
    rotate, remove = blocks(TOKENS, section="Replace a token without a gap")
    site.operate(rotate.text)
    yield Step("a program has two tokens", warnings={"old_token_used"})
    programs.tokens["reports"] = site.token("reports-new.token")
    yield Step("it uses the new one")
    site.operate(remove.text)
    yield Step("its old one is removed")

    add, keep_new = blocks(TOKENS, section="The administrator's token")
    for _ in range(2):  # the second change begins with the file that the first one has left
        with site.logging("token_file_changed", *GATEWAYS):
            site.operate(add.text)
        programs.tokens["administrator"] = site.token("token")
        yield Step("the administrator uses a second token", warnings={"old_token_used"})
        with site.logging("token_file_changed", *GATEWAYS):
            site.operate(keep_new.text)
        yield Step("the first one is deleted")
        assert (site.files / "token").read_text().split() == [programs.tokens["administrator"]]

    with site.logging("users_file_changed", "etcd"):
        site.operate("""printf '[users.other]\nread = ["other/"]\n' >> users.toml""")
    yield Step("the users file has changed")


def renew_the_certificates(site: Site, programs: Programs) -> Iterator[Step]:
    with site.logging("certificate_changed", *GATEWAYS):
        site.operate(line_of(NEW_CERTIFICATES, "new server"))
    # openssl writes the key before the certificate, so they can differ for a moment.
    yield Step("the gateways have a new one", warnings={"certificate_invalid"})
    site.operate(f"mv app.crt former.crt; {line_of(NEW_CERTIFICATES, 'new app')}")
    programs.load_certificates()
    with site.logging("revocation_list_changed", "etcd"):
        site.operate(REVOKE)
    yield Step("the caller has a new one, and its former one is revoked")


def replace_the_authority(site: Site, programs: Programs) -> Iterator[Step]:
    (site.files / "next").mkdir()
    site.operate(f"(cd next\n{NEW_CERTIFICATES.text})")
    for commands, gateways in (
        ("cat next/ca.crt >> ca.crt", ["etcd"]),
        ("mv next/server.* next/app.* .", GATEWAYS),
        ("mv next/ca.* .", ["etcd"]),
    ):
        with site.logging("certificate_changed", *gateways):
            site.operate(commands)
        programs.check()
        programs.load_certificates()
        yield Step(commands)


def back_up(site: Site, programs: Programs) -> Iterator[Step]:
    programs.client.put("settings/colour", "red")
    site.operate(block(BACK_UP, "raftudp backup monday").text)
    site.follow(block(BACK_UP, "ls /var/lib/raftudp-backups\n"))
    yield Step("backups are made by hand and by the service")
    programs.client.delete("settings/colour")
    site.operate(
        block(BACK_UP, "raftudp export").text.replace("app/", "settings/").strip() + " --yes"
    )
    yield Step("one prefix is back")
    assert programs.mirror["settings/colour"] == b"red"


def write_a_lost_marker_file(site: Site, _: Programs) -> Iterator[Step]:
    site.marker("ss-0").unlink()
    site.follow(block("guides/operate/recover.md", "raftudp init\n"))
    yield Step("the file is back", warnings={"marker_is_wrong"})


def add_and_remove_a_replica(site: Site, _: Programs) -> Iterator[Step]:
    (join,) = blocks(MEMBERS, section="Add a replica")
    remove, allow = blocks(MEMBERS, section="Remove a replica")
    site.operate(join.text)
    yield Step("ss-3 has joined")
    site.operate(f"{remove.text}kill $!; wait $!")
    yield Step("ss-3 is removed")
    site.operate(allow.text + join.text)
    yield Step("ss-3 has joined again")
    site.operate(f"{remove.text}kill $!; wait $!")
    yield Step("ss-3 is removed again")


def replace_a_machine(site: Site, programs: Programs) -> Iterator[Step]:
    """Each call replaces another of the first three."""
    *remaining, name = (name for name, host in site.hosts.items() if host.startswith("10.0.0."))
    if not remaining:
        # The guide says to update all lists even earlier. Here, only the idle client needs that.
        programs.idle = programs.new_client()
        programs.wake_idle_client()
    on_the_new_one, on_the_others = blocks(MEMBERS, section="Replace a machine")
    site.replace(name, site.hosts[name].replace("10.0.0.", "10.0.1."))
    yield Step(f"{name} is lost", "member-down", AFTER_A_LOSS)
    site.install(NEW, name)
    site.restart_with(on_the_new_one, name)
    yield Step(f"{name} has a new address", warnings=AFTER_A_LOSS)
    for other in sorted(site.hosts.keys() - {name}):
        site.restart_with(on_the_others, other)
        yield Step(f"{other} has the new list")


def replace_the_leader(site: Site, _: Programs) -> Iterator[Step]:
    """A crashed leader names no successor, and no address in the programs' lists answers."""
    name = site.leader()
    site.kill(f"{name}/raftudp@")
    shutil.rmtree(site.directory / name / "var/lib/raftudp" / name)
    yield Step(f"{name} is lost", "member-down", AFTER_A_LOSS)
    site.follow(f"systemctl start raftudp@{name}", name)
    site.leader()
    yield Step(f"{name} has the data again", warnings=AFTER_A_LOSS)


PROCEDURES = (
    *(upgrade, go_back, upgrade, raise_the_level),
    *(change_the_key, change_the_key, replace_the_tokens),
    *(renew_the_certificates, replace_the_authority),
    *(back_up, write_a_lost_marker_file, add_and_remove_a_replica),
    *(replace_a_machine, replace_a_machine, replace_a_machine, replace_the_leader),
)


def why(site: Site) -> str:
    return call("why", "--json", "--servers", site.servers, "--key-file", site.files / "key").stdout


def false_alarms(site: Site, step: Step) -> Iterator[object]:
    finding = json.loads(why(site))
    causes = {step.cause}
    if step.cause == "none":
        causes |= BUSY_CAUSES
        if site.unplanned_elections() >= 3:  # each lost machine can have been the leader
            causes.add("frequent-elections")
    if finding["cause"] not in causes:
        yield finding
    for line in site.new_warnings():
        was_only_slow = line["event"] == "client_request" and line["outcome"] == "done"
        if not was_only_slow and line["event"] not in {*step.warnings, *BUSY_WARNINGS}:
            yield line


def test_running_programs_survive_each_procedure(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A failed program ends the test. False alarms are collected, so that one run shows all."""
    alarms = []
    with closing(Site(tmp_path)) as site:
        install(site)
        with Programs(site).running() as programs:
            programs.grow_old()
            programs.wake_idle_client()
            list(site.new_warnings())  # those from before `init`
            for procedure in PROCEDURES:
                for step in procedure(site, programs):
                    place = f"{procedure.__name__}: {step.name}"
                    programs.report.show(place)
                    programs.check()
                    for alarm in (*false_alarms(site, step), *caplog.messages):
                        alarms.append(f"ALARM in {place}: {alarm}")
                        programs.report.show(alarms[-1])
                    caplog.clear()
                programs.wake_idle_client()
    assert not alarms, "\n".join(alarms)
