"""Finds all known servers: those in the user's list, in the marker file, and in the membership of
any replica that answers.

Each of these sources can be out of date, so a recovery must hear from the servers of all three.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace

from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import ServerReport, failure_report, is_foreign, is_foreign_error
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.network.addresses import is_short_form


async def with_known_servers(
    evidence: Evidence,
    ask: Callable[[list[str]], Awaitable[Mapping[str, StatusAnswer | ClientError]]],
    also: Iterable[tuple[str, str]] = (),
) -> Evidence:
    """Return `evidence`, which has the user's list and the marker file, with all known servers.

    `ask` returns the status or an error for each address. `also` has the names and addresses of
    further servers to ask. An unlisted address at which another cluster answers counts as silent.
    """
    marker = evidence.marker
    assert marker is not None, "the marker file names the cluster and its members"
    clusters = [marker.cluster, *(answer.cluster for answer in evidence.answers.values())]

    known = _KnownServers(evidence.reports, [*marker.servers, *also])
    foreign = list(evidence.foreign)

    while unasked := known.unasked():
        outcomes = await ask(list(unasked))
        for address, name in unasked.items():
            outcome = outcomes[address]
            answer = outcome if isinstance(outcome, StatusAnswer) else None
            if is_foreign_error(outcome) or (answer and is_foreign(answer, clusters)):
                foreign.append(address)
                answer = None
            known.add(address, name, answer)

    return replace(
        evidence,
        reports=known.reports,
        namesakes=known.namesakes,
        displaced=known.displaced,
        found_foreign=foreign,
    )


class _KnownServers:
    """The reports of the servers that were asked so far."""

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

    def add(self, address: str, name: str, answer: StatusAnswer | None) -> None:
        """Record the answer or the silence of a server that `unasked` has returned."""
        if answer is None:
            self._asked.append(failure_report(address, name, f"{address} did not answer"))
        else:
            self._asked.append(ServerReport(address, answer.name, answer, None))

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
    def namesakes(self) -> dict[str, str]:
        """See `Evidence.namesakes`."""
        answering = {answer.name for answer in self._answers()}
        return {
            address: name
            for address, name, answer, _ in self._asked
            if answer is None and name in answering and not self._has_answered(name, address)
        }

    @property
    def displaced(self) -> list[str]:
        """See `Evidence.displaced`."""
        reported = {report.name for report in self._asked}
        reported |= {answer.name for answer in self._answers()}
        unreported = [name for name, _ in self._named() if name not in reported]
        return list(dict.fromkeys(unreported))

    def _answers(self) -> list[StatusAnswer]:
        return [report.answer for report in self._asked if report.answer is not None]

    def _named(self) -> list[tuple[str, str]]:
        """The names and addresses in the marker file and in all memberships."""
        named = list(self._recorded)
        for answer in self._answers():
            named += [(member.name, member.address) for member in answer.membership.members]
        return named

    def _is_asked(self, address: str) -> bool:
        for report in self._asked:
            if is_short_form(address, report.server):
                return True
            # A short host name that answers may lead to another machine than the full name.
            if report.answer is None and is_short_form(report.server, address):
                return True
        return False

    def _has_answered(self, name: str, address: str) -> bool:
        """Whether a replica has answered that knows itself by this name and address."""
        for answer in self._answers():
            if answer.name != name:
                continue
            member = answer.membership.member(name)
            if member and is_short_form(address, member.address):
                return True
        return False
