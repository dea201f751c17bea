"""Finds all known servers: those in the user's list, in the marker file, and in the membership of
any replica that answers.

Each of these sources can be out of date, so a recovery must hear from the servers of all three.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from raftudp.diagnosis.reports import ServerReport, failure_report
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.network.addresses import is_short_form


class KnownServers:
    """The reports of the known servers. The caller asks the addresses of `unasked`, and passes the
    answers to `add`, until none is left.
    """

    def __init__(self, listed: Iterable[ServerReport], recorded: Iterable[tuple[str, str]]) -> None:
        """Begin with the reports of the user's list, and the servers of the marker file."""
        self._asked = list(listed)
        """One report for each address that was asked."""
        self._recorded = list(recorded)

    def unasked(self) -> dict[str, str]:
        """The name of each known server that was not asked yet, by address."""
        found: dict[str, str] = {}
        for name, address in self._named():
            if not self._is_asked(address) and not self._has_answered(name, address):
                found.setdefault(address, name)
        return found

    def add(self, asked: Mapping[str, str], answers: Mapping[str, StatusAnswer]) -> None:
        """Record the answers, by address, of the servers that `unasked` has returned."""
        for address, name in asked.items():
            if answer := answers.get(address):
                self._asked.append(ServerReport(address, answer.name, answer, None))
            else:
                self._asked.append(failure_report(address, name, f"{address} did not answer"))

    @property
    def reports(self) -> list[ServerReport]:
        """One report for each replica that answers, and one for each name without an answer."""
        answering = {answer.name for answer in self._answers()}
        found: dict[object, ServerReport] = {}
        for report in self._asked:
            if answer := report.answer:
                found.setdefault((answer.name, answer.instance_id, answer.cluster), report)
            elif report.name not in answering:
                found.setdefault(report.name or report.server, report)
        return list(found.values())

    @property
    def further_silent(self) -> list[str]:
        """The silent servers that `reports` can't show.

        If another process answers under a server's name, that server is given by its address: its
        old or new machine may have data. If another name answers at its address, it is given by
        its name.
        """
        answering = {answer.name for answer in self._answers()}
        addresses = [
            address
            for address, name, answer, _ in self._asked
            if answer is None and name in answering and not self._has_answered(name, address)
        ]

        reported = {report.name for report in self._asked} | answering
        names = [name for name, _ in self._named() if name not in reported]
        return list(dict.fromkeys([*addresses, *names]))

    def _answers(self) -> list[StatusAnswer]:
        return [report.answer for report in self._asked if report.answer is not None]

    def _named(self) -> list[tuple[str, str]]:
        """The names and addresses in the marker file and in all memberships."""
        members = (member for answer in self._answers() for member in answer.membership.members)
        return [*self._recorded, *((member.name, member.address) for member in members)]

    def _is_asked(self, address: str) -> bool:
        # A short host name that answers may lead to another machine than the full name.
        return any(
            is_short_form(address, asked) or (answer is None and is_short_form(asked, address))
            for asked, _, answer, _ in self._asked
        )

    def _has_answered(self, name: str, address: str) -> bool:
        """Whether a replica has answered that knows itself by this name and address."""
        own = (each.membership.member(name) for each in self._answers() if each.name == name)
        return any(member and is_short_form(address, member.address) for member in own)
