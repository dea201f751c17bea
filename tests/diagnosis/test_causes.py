"""The causes are those of the manual, and programs get them as plain text."""

import pickle
import re
from pathlib import Path

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.reports import failure_report


def test_the_manual_lists_each_cause() -> None:
    page = Path(__file__).parents[2] / "raftudp/docs/reference/causes.md"
    first_cells = re.findall(r"^\| (`.*?) \|", page.read_text(encoding="utf-8"), re.MULTILINE)
    listed = set(re.findall(r"`(.*?)`", " ".join(first_cells))) - {"cause"}

    assert listed == set(Cause) - {Cause.NONE}


def test_the_cause_of_a_finding_is_plain_text() -> None:
    found = advice.WORKS.found(leader="ss-0")

    assert repr(found.cause) == "'none'"
    assert repr(found.with_cause(Cause.ELECTION).cause) == "'election'"


def test_the_cause_of_a_report_is_plain_text_and_survives_pickling() -> None:
    report = failure_report("host:1", None, "is silent", Cause.NO_ANSWER)

    copy = pickle.loads(pickle.dumps(report))

    assert (copy.error, repr(copy.cause)) == ("is silent", "'no-answer'")
