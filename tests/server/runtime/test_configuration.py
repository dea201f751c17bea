"""Every wrong setting has a line, and all are reported at once. Valid settings get the right
values.
"""

import errno
import os
import socket
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from raftudp.client.connection.key_file import key_ring
from raftudp.common.machine_memory import memory_maximum
from raftudp.errors import ConfigurationError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    DATAGRAM_BYTES_LOOPBACK,
    KEY_FILE_BYTES_MAXIMUM,
    MIB,
)
from raftudp.server.runtime.configuration import configuration_from
from raftudp.system.network.addresses import HostPort

LOCAL = {
    "name": "ss-0",
    "listen": "127.0.0.1:6000",
    "servers": "ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001,ss-2=localhost:6002",
}
REMOTE = {
    "name": "ss-0",
    "listen": "0.0.0.0:6000",
    "servers": "ss-0=ss-0.ss:6000,ss-1=ss-1.ss:6000",
}


@pytest.fixture
def key_file(tmp_path: Path) -> str:
    path = tmp_path / "key"
    path.write_text(KeyRing.generate_text(bytes(32)))
    return str(path)


def problems(options: dict[str, str | None]) -> list[str]:
    """The lines of the error."""
    with pytest.raises(ConfigurationError) as caught:
        configuration_from(options)
    return str(caught.value).splitlines()


def test_three_settings_are_enough() -> None:
    """The others have the defaults from the documentation."""
    configuration = configuration_from({**LOCAL, "http": None, "key_file": None})
    assert configuration.name == "ss-0"
    assert configuration.listen == HostPort("127.0.0.1", 6000)
    assert configuration.servers[1] == ("ss-1", "127.0.0.1:6001")
    assert configuration.heartbeat_ms == 50
    assert configuration.election_timeout_ms == (300, 600)
    assert configuration.stop_timeout_s == 5
    assert (configuration.log_format, configuration.log_level) == ("auto", "info")
    assert not configuration.insecure


def test_a_replica_does_not_give_others_a_loopback_address(key_file: str) -> None:
    """The membership and clients get the address from its own settings."""
    servers = "ss-0=localhost:6000,ss-1=ss-1.ss:6000"
    (line,) = problems({**REMOTE, "key_file": key_file, "servers": servers})
    assert line.startswith("--servers: ss-0 has the loopback address localhost:6000")
    other = {**REMOTE, "key_file": key_file, "servers": servers, "name": "ss-1"}
    assert configuration_from(other).name == "ss-1"


def test_the_option_limits_datagrams_and_memberships(key_file: str) -> None:
    """Without it, a membership must fit every path, unless all servers are on this machine."""
    assert configuration_from(LOCAL).membership_bytes > 50_000
    remote = {**REMOTE, "key_file": key_file}
    assert configuration_from(remote).datagram_bytes_maximum == DATAGRAM_BYTES_LOOPBACK
    assert configuration_from(remote).membership_bytes == BODY_BYTES_MINIMUM
    assert configuration_from({**remote, "datagram_bytes": "8000"}).datagram_bytes_maximum == 8000
    wildcard = {**LOCAL, "listen": "0.0.0.0:6000", "key_file": key_file}
    assert configuration_from(wildcard).membership_bytes == BODY_BYTES_MINIMUM


def test_without_a_key_only_loopback_is_served(key_file: str) -> None:
    """For other addresses, a key or `--insecure` is needed."""
    (line,) = problems(dict(REMOTE))
    assert line.startswith("--key-file:")
    assert "keygen" in line
    assert configuration_from({**REMOTE, "insecure": "1"}).insecure
    assert configuration_from({**REMOTE, "key_file": key_file}).key_file == Path(key_file)


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("name", None),
        ("name", "ss_0"),
        ("name", "ss-9"),
        ("listen", None),
        ("listen", "6000"),
        ("listen", "127.0.0.1:0"),
        ("servers", None),
        ("servers", "127.0.0.1:6000"),
        ("servers", "ss-0=127.0.0.1:6000,ss-0=127.0.0.1:6001"),
        ("http", "8080"),
        ("key_file", "/nowhere/at/all"),
        ("insecure", "y"),
        ("heartbeat_ms", "0"),
        ("heartbeat_ms", "5_0"),
        ("heartbeat_ms", "1.5"),
        ("heartbeat_ms", "101"),
        ("election_timeout_ms", "300"),
        ("election_timeout_ms", "600-300"),
        ("election_timeout_ms", "300-300"),
        ("election_timeout_ms", "x-y"),
        ("election_timeout_ms", "300-9999999"),
        ("stop_timeout", "-1"),
        ("stop_timeout", "nan"),
        ("stop_timeout", "soon"),
        ("stop_timeout", "30d"),
        ("heartbeat_ms", "50ms"),
        ("data_directory", ""),
        ("marker", ""),
        ("datagram_bytes", "1199"),
        ("datagram_bytes", "65001"),
        ("log_format", "xml"),
        ("log_level", "loud"),
    ],
)
def test_a_wrong_setting_has_its_line(option: str, value: str | None) -> None:
    """The line names the option, and says what is valid."""
    (line,) = problems({**LOCAL, option: value})
    assert line.startswith(f"--{option.replace('_', '-')}: ")
    assert len(line.split()) > 4


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("heartbeat_ms", "100"),
        ("election_timeout_ms", "150-151"),
        ("stop_timeout", "0"),
        ("stop_timeout", "0.5"),
        ("datagram_bytes", "1200"),
        ("datagram_bytes", "65000"),
        ("insecure", "no"),
        ("log_level", "DEBUG"),
    ],
)
def test_the_bounds_themselves_are_allowed(option: str, value: str) -> None:
    """The smallest and the largest values are valid."""
    configuration_from({**LOCAL, option: value})


def test_the_waits_before_a_stop_take_units() -> None:
    configuration = configuration_from({**LOCAL, "stop_timeout": "1m", "last_copy_timeout": "2d"})

    assert configuration.stop_timeout_s == 60
    assert configuration.last_copy_timeout_s == 172_800


def test_all_problems_are_reported_at_once() -> None:
    """The user does not need one start for each problem."""
    lines = problems({"http": "x", "log_level": "loud", "election_timeout_ms": "9"})
    options = [line.partition(":")[0] for line in lines]
    assert sorted(options) == [
        "--election-timeout-ms",
        "--http",
        "--listen",
        "--log-level",
        "--name",
        "--servers",
    ]


def test_an_invalid_key_is_not_printed(tmp_path: Path) -> None:
    """A mistyped key must not get into a log."""
    path = tmp_path / "key"
    path.write_text("deadbeef\n")
    (line,) = problems({**LOCAL, "key_file": str(path)})
    assert "deadbeef" not in line


def test_a_key_file_that_is_no_text_is_an_error(tmp_path: Path) -> None:
    """It begins as UTF-16, and ends within a character."""
    (tmp_path / "key").write_bytes("key".encode("utf-16")[:-1])
    (line,) = problems({**LOCAL, "key_file": str(tmp_path / "key")})
    assert "can't be read" in line and "save it as UTF-8" in line


def test_an_own_marker_needs_a_file() -> None:
    """Otherwise the replica would silently write none."""
    (line,) = problems({**LOCAL, "own_marker": "1"})
    assert line.startswith("--own-marker: needs a marker file")


def test_a_replica_that_was_added_later_has_its_own_address(key_file: str) -> None:
    """The list of the first start is unchanged.

    If it has this replica, both addresses must agree.
    """
    remote = {**REMOTE, "key_file": key_file}
    later = configuration_from({**remote, "name": "ss-2", "address": "ss-2.ss:6000"})
    assert later.servers[-1] == ("ss-2", "ss-2.ss:6000")
    assert len(later.servers) == 3
    same = configuration_from({**remote, "address": "ss-0.ss:6000"})
    assert same.servers == configuration_from(remote).servers
    full = configuration_from({**remote, "address": "ss-0.ss.raft.svc:6000"})
    assert dict(full.servers)["ss-0"] == "ss-0.ss.raft.svc:6000"
    assert full.servers_shared == same.servers
    assert problems({**remote, "address": "ss-9.ss:6000"}) == [
        "--address: --servers has ss-0 at ss-0.ss:6000, not at ss-9.ss:6000"
    ]


def test_the_meaning_of_a_stop() -> None:
    """Return, leave, or auto."""
    assert configuration_from(LOCAL).on_stop == "return"
    assert configuration_from({**LOCAL, "on_stop": "auto"}).on_stop == "auto"
    assert "--on-stop" in problems({**LOCAL, "on_stop": "later"})[0]


def test_a_marker_that_can_not_be_reached_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """A ConfigMap can only be used in a pod."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    first = problems({**LOCAL, "marker": "configmap:here/marker"})[0]
    assert first.startswith(
        "--marker: configmap:here/marker: a ConfigMap can only be used in a pod"
    )


def test_the_history_follows_the_data_limit_unless_it_is_set() -> None:
    """It has a minimum."""
    for settings, history_mib in (
        ({"data_bytes_maximum": "1MiB"}, 80),
        ({"data_bytes_maximum": "4GiB"}, 1_024),
        ({"history_bytes_maximum": "16MiB"}, 16),
    ):
        assert configuration_from(LOCAL | settings).history_bytes_maximum == history_mib * MIB
    for wrong in ("much", str(16 * MIB - 1)):
        (line,) = problems({**LOCAL, "history_bytes_maximum": wrong})
        assert line.startswith(f"--history-bytes-maximum: '{wrong}' is not ")


def test_a_history_that_does_not_fit_into_the_memory_gets_a_warning() -> None:
    """The replica starts all the same."""
    (warning,) = configuration_from({**LOCAL, "history_bytes_maximum": "900TiB"}).warnings
    assert warning.startswith("--history-bytes-maximum: ") and "do not fit" in warning
    assert not configuration_from({**LOCAL, "history_bytes_maximum": "16MiB"}).warnings


def test_the_data_limit_is_a_size() -> None:
    """Without one, it is a part of the memory."""
    assert configuration_from(LOCAL).data_bytes_maximum < memory_maximum()
    configuration = configuration_from({**LOCAL, "data_bytes_maximum": "512MiB"})
    assert configuration.data_bytes_maximum == 512 * MIB
    for wrong in ("0", "much", "9999999P"):
        (line,) = problems({**LOCAL, "data_bytes_maximum": wrong})
        assert line.startswith(f"--data-bytes-maximum: '{wrong}' is not ")


@pytest.mark.parametrize("option", ["data_directory", "key_file", "marker"])
def test_a_path_with_quotation_marks_is_refused(
    option: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`docker run --env-file` keeps them. The data would be stored in the working directory."""
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigurationError) as caught:
        configuration_from({**LOCAL, option: '"/data"'}, {option})
    assert str(caught.value) == (
        f"RAFTUDP_{option.upper()}: '\"/data\"' has quotation marks, which stay part of it; write"
        " only the path"
    )
    assert not list(tmp_path.iterdir())


def test_data_that_an_earlier_version_stored_at_an_odd_path_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a warning. The marker file does not prevent it: earlier versions ignored a wrong one."""
    monkeypatch.chdir(tmp_path)
    Path("~/data").mkdir(parents=True)
    found = configuration_from({**LOCAL, "data_directory": "~/data", "marker": "/m # the marker"})
    assert found.data_directory == Path("~/data")
    of_marker, of_data = found.warnings
    assert of_marker.startswith("--marker: '/m # the marker' contains a comment")
    assert f"This replica uses {tmp_path}/~/data" in of_data
    assert configuration_from({**LOCAL, "data_directory": str(tmp_path)}).warnings == ()


def test_a_key_file_has_a_maximum_size(key_file: str) -> None:
    """One byte more is refused, and so is a device without an end."""
    path = Path(key_file)
    path.write_text(path.read_text().ljust(KEY_FILE_BYTES_MAXIMUM))
    assert configuration_from({**LOCAL, "key_file": key_file}).key_file == path
    path.write_text(path.read_text() + " ")
    for place in (key_file, "/dev/zero"):
        (line,) = problems({**LOCAL, "key_file": place})
        assert "can't be read (it has more than 64.0 KiB)" in line
        with pytest.raises(ConfigurationError, match=r"more than 64.0 KiB"):
            key_ring(None, place)


@pytest.mark.parametrize(
    ("listen", "servers", "expected"),
    [
        ("127.0.0.1:1", "a=here:1,b=there:1", "--listen: a listens on the loopback address 127."),
        ("here:1", "a=here:1,b=there:1", "--listen: a listens on the loopback address 127."),
        (":2", "a=here:1,b=there:1", "--listen: a listens on port 2, but its address has port 1"),
        (":1", "a=0.0.0.0:1,b=there:1", "--servers: other machines can't reach a at 0.0.0.0:1"),
        (":1", "a=here:1,b=there:2", ""),
        ("here:1", "a=here:1,b=here:2", ""),
    ],
)
def test_an_address_that_other_machines_can_not_reach_gets_a_warning(
    listen: str, servers: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Debian's /etc/hosts gives the name of the machine a loopback address."""
    found = [(socket.AF_INET, socket.SOCK_DGRAM, 0, "", ("127.0.1.1", 0))]
    monkeypatch.setattr(socket, "getaddrinfo", Mock(return_value=found))
    options = {"name": "a", "listen": listen, "servers": servers, "insecure": "1"}
    warnings = configuration_from(options).warnings
    assert [line[: len(expected)] for line in warnings] == ([expected] if expected else [])


def test_a_key_file_of_another_user_needs_rights_and_no_new_key(key_file: str) -> None:
    denied = PermissionError(errno.EACCES, "Permission denied")
    with patch("raftudp.server.runtime.configuration.read_limited", side_effect=denied):
        (line,) = problems({**LOCAL, "key_file": key_file})
    assert line.endswith(f"(ID {os.geteuid()}) read it and its directory")
