"""Finds all known servers: those in the user's list, in the marker file, and in the membership of
any replica that answers.

Each of these sources can be out of date, so a recovery must hear from the servers of all three.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from raftudp.diagnosis.reports import ServerReport, failure_report
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.network.addresses import is_same_server


class KnownServers:
    """The reports of the known servers. The caller asks the addresses of `unasked`, and passes the
    answers to `add`, until none is left.
    """

    def __init__(self, listed: Iterable[ServerReport], recorded: Iterable[tuple[str, str]]) -> None:
        """Begin with the reports of the user's list, and the servers of the marker file."""
        self.reports = list(listed)
        self._recorded = list(recorded)
        self._asked = [report.server for report in self.reports]
        self._silent_elsewhere: dict[str, str] = {}
        """The name of each server that is known at another address too, by its silent address."""

    def unasked(self) -> dict[str, str]:
        """The name of each known server that was not asked yet, by address."""
        found: dict[str, str] = {}
        for name, address in (*self._recorded, *self._members()):
            is_asked = any(is_same_server(address, other) for other in (*self._asked, *found))
            if not is_asked and not self._has_answered(name, address):
                found[address] = name
        return found

    def add(self, asked: Mapping[str, str], answers: Mapping[str, StatusAnswer]) -> None:
        """Record the answers, by address, of the servers that `unasked` has returned."""
        self._asked += asked

        for address, answer in answers.items():
            instances = [(each.name, each.instance_id) for each in self._answers()]
            if (answer.name, answer.instance_id) in instances:  # two addresses of one replica
                continue
            self.reports = [r for r in self.reports if r.answer or r.name != answer.name]
            self.reports.append(ServerReport(address, answer.name, answer, None))

        for address, name in asked.items():
            if address in answers:
                continue
            if any(report.name == name for report in self.reports):
                self._silent_elsewhere[address] = name
            else:
                self.reports.append(failure_report(address, name, f"{address} did not answer"))

    @property
    def silent_namesakes(self) -> list[str]:
        """The silent addresses of members that have moved, and whose name answers elsewhere.

        The server that answers may be the old machine. A name that no membership has at a second
        address has not moved: the user only reaches it by another address.
        """
        answering = {answer.name for answer in self._answers()}
        return [
            address
            for address, name in self._silent_elsewhere.items()
            if name in answering and self._has_other_address(name, address)
        ]

    def _answers(self) -> list[StatusAnswer]:
        return [report.answer for report in self.reports if report.answer is not None]

    def _members(self) -> list[tuple[str, str]]:
        members = (member for answer in self._answers() for member in answer.membership.members)
        return [(member.name, member.address) for member in members]

    def _has_answered(self, name: str, address: str) -> bool:
        """Whether a replica has answered that knows itself by this name and address."""
        own = (each.membership.member(name) for each in self._answers() if each.name == name)
        return any(member and is_same_server(member.address, address) for member in own)

    def _has_other_address(self, name: str, address: str) -> bool:
        addresses = (at for member, at in self._members() if member == name)
        return any(not is_same_server(at, address) for at in addresses)
