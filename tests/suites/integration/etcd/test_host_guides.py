"""The guides for machines with systemd, and for the move from a real etcd and back."""

import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.suites.integration.etcd.databases import Database
from tests.suites.integration.etcd.hosts import Hosts
from tests.suites.integration.etcd.servers import etcdctl, program, real_etcd
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, until
from tests.suites.integration.systemd_machines import NAMES
from tests.suites.integration.up_process import started_up
from tests.suites.integration.user_shell import Ports, UserShell
from tests.suites.manual import CodeBlock, block, blocks, unchained
from tests.suites.programs.soak.patroni import POSTGRESQL
from tests.suites.programs.soak.report import eventually

pytestmark = pytest.mark.timeout(400)
INSTALL = "guides/hosts/systemd.md"
GATEWAYS = "guides/hosts/gateways.md"
MOVE = "guides/etcd/move.md"
CERTIFICATES = block("guides/secure/certificates.md", "new ca")


def start_replicas(hosts: Hosts) -> None:
    """Steps 1 to 3 of the installation."""
    hosts.follow(block(INSTALL, "servers="), *NAMES)
    hosts.follow(block(INSTALL, "--new-key"))
    hosts.follow(block(INSTALL, "--key-file -"), "ss-1", "ss-2")


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[Hosts]:
    """A new installation, in which `colour` is red."""
    with closing(Hosts(tmp_path)) as hosts:
        start_replicas(hosts)
        hosts.follow(block(INSTALL, "raftudp init"))
        hosts.wait_until_ready()
        yield hosts


def confirmed(step: CodeBlock) -> str:
    """A block whose last command asks for the cluster ID."""
    return f'{step.text.strip()} --yes "$(jq -r .cluster_id /var/lib/raftudp-marker/marker)"'


def maintain(hosts: Hosts) -> None:
    """New limits, a restore, an upgrade and a new machine."""
    hosts.follow(block(INSTALL, "--application"))
    limits, restart = blocks(INSTALL, section="Share a machine")
    hosts.add_settings("ss-0.env", limits)
    hosts.follow(restart)
    hosts.wait_until_ready()
    metrics = hosts.follow("curl -s 10.0.0.1:9600/metrics")
    assert float(metrics.split("\nraftudp_data_bytes_maximum ")[1].split()[0]) == 256 * 2**20

    back_up, restore = blocks("guides/operate/back-up.md", section="With systemd")
    hosts.follow(back_up)
    hosts.follow("raftudp put colour blue")
    hosts.follow(confirmed(restore))

    for step in blocks("guides/operate/upgrade.md", section="With systemd"):
        hosts.follow(step)
    hosts.wait_until_ready()

    hosts.replace("ss-2", "10.0.0.4")
    check_and_save = block("guides/operate/upgrade.md", "before-upgrade").text.strip()
    assert "ss-2" in hosts.shells["ss-0"].run(f"{check_and_save} || true")
    assert not (hosts.first / "before-upgrade").exists()

    on_the_new_one, on_the_others = blocks("guides/operate/members.md", section="Replace a machine")
    hosts.follow(on_the_new_one, "ss-2")
    hosts.wait_until_ready()
    hosts.follow(on_the_others)
    hosts.wait_until_ready()
    assert "red" in hosts.follow("raftudp get colour --key-file application-key")


def add_gateways(hosts: Hosts) -> None:
    """Patroni's user gets in with its password, and later with its certificate."""
    assert "ss-2" in hosts.follow(block(GATEWAYS, "--gateway"))
    first, others, add_user = blocks(GATEWAYS, section="The etcd gateway")
    for step, name in ((first, "ss-0"), (others, "ss-1")):
        hosts.wait_until_ready()
        hosts.follow(step, name)
    (password,) = (word for word in hosts.follow(add_user).split() if word.startswith("raftudp_"))
    put = "put", "/service/test/config", '{"ttl": 77}'
    etcdctl(hosts.addresses["10.0.0.2:2379"], f"--user=patroni:{password}", *put)
    hosts.follow("systemctl disable --now raftudp-etcd", "ss-1")

    hosts.follow(CERTIFICATES.text.replace("new app", "new patroni"))
    users, install_users = blocks(GATEWAYS, section="Declare users in a file")
    (hosts.first / "users.toml").write_text(users.text)
    hosts.follow(install_users)
    install, tls, restart, certificates, patroni = blocks(GATEWAYS, section="Use TLS")
    hosts.follow(install)
    hosts.add_settings("etcd-api.env", tls)
    hosts.add_settings("etcd-api.env", certificates)
    hosts.follow(restart)
    settings = patroni.text.replace("/etc/patroni/", "").replace("client.", "patroni.")
    (hosts.first / "patroni.yml").write_text(hosts.addresses.applied(settings))
    assert "ttl: 77" in hosts.follow("patronictl -c patroni.yml show-config test")


def make_a_copy(original: Hosts, copy: Hosts) -> None:
    """The copy has the data and the tokens, but neither key of the original reaches it."""
    original.follow("raftudp access add reports --read colour > reports.token")
    original.follow(block("guides/operate/back-up.md", "raftudp backup monday"))
    shutil.copy(original.first / "monday", copy.first)

    start_replicas(copy)
    copy.follow(*blocks("guides/operate/copy.md", section="Copy to other machines"))
    copy.wait_until_ready()
    assert "red" in copy.follow("raftudp get colour --key-file application-key")

    for file in ("etc/raftudp/key", "application-key"):
        shutil.copy(original.first / file, copy.first / "other-key")
        told = copy.follow("raftudp get colour --key-file other-key --timeout 1 || echo failed")
        assert "no server answered" in told and told.endswith("failed\n")

    copy.follow(block(GATEWAYS, "--gateway"))
    for file, status in (("reports.token", "200"), ("etc/raftudp/token", "401")):
        token = (original.first / file).read_text().strip()
        curl = f"curl -s --no-fail -w '%{{http_code}}' -H 'Authorization: Bearer {token}'"
        copy.wait_for(status, f"{curl} -o /dev/null 127.0.0.1:8080/v1/keys/colour")


def test_an_installation_gets_gateways_and_is_maintained(hosts: Hosts, tmp_path: Path) -> None:
    """One installation serves several guides, to save time."""
    add_gateways(hosts)
    hosts.kill("ss-0/raftudp-http", "ss-0/raftudp-etcd")
    maintain(hosts)

    with closing(Hosts(tmp_path / "copy")) as copy:
        make_a_copy(hosts, copy)


def test_a_move_is_tried_beside_etcd(tmp_path: Path) -> None:
    """The key of etcd appears in the cluster of `raftudp up`."""
    ports = Ports()
    options = "--replicas=1", "--gateway-port=0", f"--etcd-port={ports['127.0.0.1:23790']}"
    with real_etcd(tmp_path) as port, started_up(tmp_path, *options) as up:
        ports["127.0.0.1:2379"] = port
        etcdctl(port, "put", "from-etcd", "1")
        print("get started", file=up.stdin, flush=True)
        assert any("started is absent" in line for line in up.stdout)
        with closing(UserShell(tmp_path, ports)) as shell:
            assert "from-etcd" in shell.run(block(MOVE, ":23790 get").text).splitlines()
        up.communicate(timeout=TIMEOUT_S)


def wait_for_etcd(hosts: Hosts) -> None:
    """A new cluster is healthy before it knows its version, which Patroni needs."""
    port = hosts.addresses["10.0.0.1:2379"]
    until(lambda: etcdctl(port, "endpoint", "health", check=False).returncode == 0)
    hosts.wait_for("3.5.", block(MOVE, ".etcdcluster").text)


def resume_patroni(hosts: Hosts, step: CodeBlock) -> None:
    """The guides say to wait until the list shows the leader."""
    show, resume = unchained(step.text).splitlines()
    hosts.wait_for("pg-", "etcdctl get /service/test/leader")
    hosts.wait_for("Leader", show)
    assert "resumed" in hosts.follow(resume)


def start_gateway(hosts: Hosts) -> None:
    users = block(MOVE, "[users.patroni]")
    (hosts.first / "etc/raftudp/users.toml").write_text(users.text)
    (hosts.first / "etc/raftudp/etcd-api.env").write_text(
        "RAFTUDP_USERS_FILE=/etc/raftudp/users.toml\nRAFTUDP_ANONYMOUS_TOKEN=root\n"
    )
    assert "/service/test/config" in hosts.follow(block(MOVE, "raftudp setup"))


def move_to_raftudp(hosts: Hosts) -> None:
    """The leases come too, although the installation has left the key `colour`."""
    trial, pause, save, restore, _, _, resume = blocks(MOVE, section="On plain hosts")
    lease = hosts.follow("etcdctl lease grant 3600").split()[1]
    hosts.follow(f"etcdctl put app/leased 1 --lease {lease}")

    for step in (trial, pause, save):
        hosts.follow(step)
    hosts.follow(save.text.splitlines()[-1], "ss-1", "ss-2")
    assert "Not restored" not in hosts.follow(confirmed(restore))
    start_gateway(hosts)

    assert "[app/leased]" in hosts.follow(f"etcdctl lease timetolive {lease} --keys")
    resume_patroni(hosts, resume)


def make_new_snapshot(hosts: Hosts, options: str) -> None:
    """`options` are added to the restore of the old snapshot."""
    hosts.follow(block(MOVE, "--skip-expiring"))

    (hosts.first / "bin/etcd").symlink_to(program("etcd"))
    start = block(MOVE, "--bump-revision").text.replace("etcd.db", f"etcd.db {options}")
    hosts.follow(f"{start.strip()} &")
    hosts.follow(block(MOVE, "put_each"))
    hosts.follow("kill $!; wait $! || true")


def move_back(hosts: Hosts, options: str = "") -> None:
    hosts.follow(block(MOVE, "patronictl pause"))
    hosts.follow(block(MOVE, "disable --now raftudp-etcd"))
    make_new_snapshot(hosts, options)

    for name in NAMES[1:]:
        shutil.copy(hosts.first / "present.db", hosts.directory / name)
    # A failed restore has left a part of its data directory.
    (hosts.first / "var/lib/etcd/from-raftudp/member/snap").mkdir(parents=True)
    hosts.follow(block(MOVE, "enable --now etcd"), *NAMES)
    wait_for_etcd(hosts)

    assert '"pause":true' in hosts.follow("etcdctl get /service/test/config")
    resume_patroni(hosts, block(MOVE, "patronictl resume"))


def test_patroni_moves_from_etcd_and_back(hosts: Hosts) -> None:
    """PostgreSQL keeps running, and changes in between reach etcd, except keys that expire. Then
    etcd fails for good.
    """
    hosts.follow("systemctl start etcd", *NAMES)
    wait_for_etcd(hosts)
    hosts.follow("etcdctl put app/changed 1; etcdctl put app/deleted 1")
    database = Database("pg-0", hosts.directory)
    hosts.follow(f"export PATRONICTL_CONFIG_FILE={database.directory}/patroni.yml")
    with database.run({"hosts": hosts.addresses.applied("10.0.0.1:2379"), "use_proxies": True}):
        hosts.wait_for('"running"', "etcdctl get /service/test/members/pg-0")
        hosts.wait_for("loop_wait", "etcdctl get /service/test/config")
        started = database.query("select pg_postmaster_start_time()")
        move_to_raftudp(hosts)
        hosts.follow("etcdctl put app/changed 2; etcdctl del app/deleted")
        hosts.follow("raftudp put app/expiring 1 --ttl 1h")
        last = json.loads(hosts.follow("etcdctl put app/new 3 -w json"))["header"]["revision"]
        move_back(hosts)
        assert database.is_primary
        assert database.query("select pg_postmaster_start_time()") == started
    assert hosts.follow("etcdctl get app/ --prefix").split() == ["app/changed", "2", "app/new", "3"]
    assert json.loads(hosts.follow("etcdctl put app/new 4 -w json"))["header"]["revision"] > last

    inspect, restore = blocks(MOVE, section="Read the file on a host")
    hosts.follow(inspect)
    hosts.follow(confirmed(restore))
    assert hosts.follow("raftudp get app/new --raw").strip() == "4"


def wait_for_roles(hosts: Hosts, primary: str, standby: str) -> None:
    """`standby` is the synchronous one."""
    roles = "etcdctl get /service/test/sync --print-value-only | jq -r '.leader, .sync_standby'"
    hosts.wait_for(f"{primary}\n{standby}\n", roles)


@pytest.mark.release
@pytest.mark.timeout(900)
def test_a_move_back_does_not_promote_the_leader_of_the_old_file(hosts: Hosts) -> None:
    """A member's own file has no pause. It names a leader that has become a lagging standby."""
    former, primary, standby = (Database(f"pg-{number}", hosts.directory) for number in range(3))
    etcd3 = {"hosts": hosts.addresses.applied("10.0.0.1:2379"), "use_proxies": True}
    settings = {"synchronous_mode": True, "ttl": 60, "retry_timeout": 25, "postgresql": POSTGRESQL}
    hosts.follow("systemctl start etcd", *NAMES)
    wait_for_etcd(hosts)
    hosts.follow(f"export PATRONICTL_CONFIG_FILE={former.directory}/patroni.yml")

    with ExitStack() as stack:
        stack.enter_context(former.run(etcd3, **settings))
        hosts.wait_for("pg-0", "etcdctl get /service/test/leader")
        stack.enter_context(primary.run(etcd3))
        wait_for_roles(hosts, "pg-0", "pg-1")
        stack.enter_context(standby.run(etcd3))
        hosts.wait_for('"running"', "etcdctl get /service/test/members/pg-2")

        hosts.follow(block(MOVE, "raftudp inspect /var"), *NAMES)
        shutil.copy(hosts.first / "var/lib/etcd/default/member/snap/db", hosts.first / "etcd.db")
        hosts.follow(confirmed(block(MOVE, "raftudp restore /var")))
        start_gateway(hosts)

        switch_over = "patronictl switchover --leader pg-0 --candidate pg-1 --force || true"
        hosts.wait_for("Successfully switched over", switch_over)
        streaming = "select pid from pg_stat_wal_receiver where status = 'streaming'"
        receiver = eventually("the former primary follows", lambda: former.query(streaming))
        os.kill(receiver, signal.SIGSTOP)
        stack.callback(os.kill, receiver, signal.SIGCONT)
        wait_for_roles(hosts, "pg-1", "pg-2")

        with primary.connect() as connection:
            connection.execute("create table numbers as select generate_series(1, 41)")
        started = primary.query("select pg_postmaster_start_time()")

        move_back(hosts, "--skip-hash-check")

        wait_for_roles(hosts, "pg-1", "pg-2")
        assert primary.is_primary and not former.is_primary
        assert primary.query("select pg_postmaster_start_time()") == started
        assert primary.query("select count(*) from numbers") == 41
        assert former.query("select count(*) from pg_tables where tablename = 'numbers'") == 0
