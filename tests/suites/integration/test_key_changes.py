"""The cluster key is changed while the replicas run."""

import signal
from pathlib import Path

import pytest

from raftudp import Client, RaftudpError
from raftudp.server.runtime.key_files.key_creation import new_key_text
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until


def test_the_key_is_replaced_in_three_steps(tmp_path: Path) -> None:
    """The cluster works after each step, and the old key is useless at the end. A damaged file
    changes nothing.
    """
    with RealCluster(tmp_path, 2) as run:

        def change(text: str, event: str) -> None:
            before = {name: len(run.lines(name, event)) for name in run.names}
            (tmp_path / "next").write_text(text)
            (tmp_path / "next").chmod(0o600)
            (tmp_path / "next").replace(run.key_file)
            for name in run.names:
                run.process(name).send_signal(signal.SIGHUP)
            wait_until(lambda: all(len(run.lines(one, event)) > before[one] for one in run.names))

        old = run.key_file.read_text()
        new = new_key_text()
        (tmp_path / "old").write_text(old)
        for number, text in enumerate((old + new, new + old, new)):
            change(text, "keys_replaced")
            with run.client(timeout=TIMEOUT_S) as client:
                client.put("step", str(number))
        with (
            Client(list(run.addresses.values()), key_file=tmp_path / "old", timeout=0.5) as client,
            pytest.raises(RaftudpError),
        ):
            client.put("step", "with the old key")
        with run.client(timeout=TIMEOUT_S) as client:
            change("damaged", "keys_refused")
            assert client.get("step").value == b"2"
