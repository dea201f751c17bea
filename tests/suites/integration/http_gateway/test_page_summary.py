"""The summary of the live page, run by Node.js with stubs for the page's elements."""

import json
import shutil
import subprocess
from importlib.resources import files

import pytest

STUBS = """
const elements = {}, document = {};
const classList = { contains: () => true, toggle() {} };
const $ = (id) => (elements[id] ??= { addEventListener() {}, classList });
const setText = (element, text) => { element.text = text; };
"""


@pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")
@pytest.mark.parametrize(("step", "shown"), [("", "Nothing."), ("Check ss-1.", "Check ss-1.")])
def test_a_working_cluster_shows_its_note(step: str, shown: str) -> None:
    source = (files("raftudp.gateways.http.dashboard") / "web" / "summary.js").read_text("utf-8")
    view = json.dumps({"leader": {"name": "ss-0"}, "severity": "good", "why": {"step": step}})
    program = f"{STUBS}{source}new Summary({{}}).update({view}); console.log($('step').text);"
    assert subprocess.check_output(["node", "--eval", program], text=True).strip() == shown
