"""The key file of a replica. It is read again when it changes."""

import logging
from pathlib import Path

from raftudp.common.user_files import stamp_of
from raftudp.errors import KeyFileError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.formats.wire.keys import COPY_ADVICE
from raftudp.server.runtime.configuration import read_keys
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.transport.datagram_transport import DatagramTransport


class ReplicaKeys:
    """Holds the cluster's shared keys, and reloads them when the key file changes. While the file
    is unusable, the previous keys stay in use.
    """

    def __init__(self, path: Path | None) -> None:
        """Read the key file, if there is one. Raises KeyFileError."""
        self._stamp = self._latest_stamp = None if path is None else stamp_of(path)
        self.ring: KeyRing | None = None if path is None else read_keys(path)
        self._path = None if self._stamp is None else path  # a pipe can be read only once
        self.problem: str | None = None
        """The reason why the changed key file can't be used, so that the earlier keys still apply.
        None if there is no problem.
        """

    def look(self) -> None:
        """Record the key file's current time, inode, size and permissions, so that
        `replace_if_changed` notices a change. Any thread may call this.
        """
        if self._path is not None:
            self._latest_stamp = stamp_of(self._path)

    def replace_if_changed(self, transport: DatagramTransport, telemetry: Telemetry) -> None:
        """Load the key file into `transport` if the file has changed. An unusable file is tried
        again at each call, because the cause may be outside the file.
        """
        before = self._stamp
        self._stamp = self._latest_stamp
        if self._path is None or (self._stamp == before and self.problem is None and before):
            return

        if self._stamp is None:
            if before is None:  # an editor may remove the file for a moment
                self._refuse(f"key file {self._path} is missing or can't be reached", telemetry)
            return

        try:
            self.ring = read_keys(self._path)
        except KeyFileError as error:
            self._refuse(error.problem, telemetry)
            return

        self.problem = None
        transport.replace_keys(self.ring)
        message = f"{telemetry.subject} uses the new keys of the key file."
        telemetry.log_event(
            logging.INFO, "keys_replaced", message=message, keys=self.ring.key_ids_hex()
        )

    def _refuse(self, problem: str, telemetry: Telemetry) -> None:
        if problem != self.problem:
            telemetry.log_event(
                logging.ERROR,
                "keys_refused",
                message="The key file has changed, and cannot be used.",
                why=problem,
                what_to_do="the replica still uses the keys that it read before; repair the file"
                f" before the next restart: {COPY_ADVICE}",
            )
        self.problem = problem
