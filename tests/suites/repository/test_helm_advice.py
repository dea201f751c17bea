"""Each printed upgrade keeps the release's other values, which Helm drops after one `--set`."""

import re

from tests.suites.integration.replicas import ROOT

KEEP = "--reset-then-reuse-values"


def test_the_commands_of_the_manual() -> None:
    pages = [*ROOT.glob("raftudp/docs/**/*.md"), *ROOT.glob("deploy/**/*.md"), ROOT / "README.md"]
    text = "".join(page.read_text() for page in pages).replace("\\\n", "")
    commands = re.findall(r"helm upgrade [^`\n]*--set.*", text)

    assert commands
    assert [one for one in commands if KEEP not in one] == []


def test_the_advice_of_the_chart() -> None:
    """The template `raftudp.fail` adds the option."""
    text = "".join(file.read_text() for file in ROOT.glob("deploy/chart/templates/*"))
    lines = re.sub(r"(?s)/\*.*?\*/", "", text).splitlines()
    advice = [line for line in lines if "--set" in line]

    assert advice
    assert [one for one in advice if KEEP not in one and '"raftudp.fail"' not in one] == []
