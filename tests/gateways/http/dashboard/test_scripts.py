"""The scripts of the live page, run by Node.js with stubs for the page's elements."""

import json
import shutil
import subprocess
from importlib.resources import files

import pytest

pytestmark = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")

STUBS = """
class Element {
  children = [];
  classList = { contains: () => true, toggle() {} };
  constructor(name) { this.name = name; }
  addEventListener() {}
  setAttribute() {}
  matches() {}
  append(...children) { this.children.push(...children); }
  replaceChildren(...children) { this.children = children; }
  toString() {
    const text = this.children.join("");
    return this.name === "code" ? `<code>${text}</code>` : text;
  }
}
const elements = {}, window = new Element(), setInterval = () => {};
const document = Object.assign(new Element(), {
  createElement: (name) => new Element(name),
  getElementById: (id) => (elements[id] ??= new Element()),
});
"""


def shown(statement: str, *places: str) -> list[str]:
    """Run a statement, and return the content of the elements with the IDs `places`."""
    web = files("raftudp.gateways.http.dashboard") / "web"
    scripts = [files("raftudp.timeline") / "web" / "elements.js", web / "dialogs.js"]
    scripts.append(web / "summary.js")
    source = "".join(script.read_text("utf-8") for script in scripts)

    printing = f"for (const id of {json.dumps(places)}) console.log(String($(id)));"
    program = f"{STUBS}{source}{statement};{printing}"
    return subprocess.check_output(["node"], input=program, encoding="utf-8").splitlines()


def summary(problem: str = "", **advice: str) -> str:
    """The statement that shows a working cluster with this advice."""
    view = {"leader": {"name": "ss-0"}, "severity": "good", "why": {"problem": problem, **advice}}
    return f"new Summary({{}}).update({json.dumps(view)})"


@pytest.mark.parametrize(("step", "text"), [("", "Nothing."), ("Check ss-1.", "Check ss-1.")])
def test_a_working_cluster_shows_its_note(step: str, text: str) -> None:
    assert shown(summary(step=step), "step") == [text]


def test_commands_in_advice_are_code() -> None:
    advice = "`raftudp status ss-0` shows more (`why` too)."

    found = shown(summary(advice, step=advice, note=advice), "problem", "step", "note")

    assert found == ["<code>raftudp status ss-0</code> shows more (<code>why</code> too)."] * 3


@pytest.mark.parametrize(
    ("statement", "text"),
    [
        ("notify('The key `a` is saved.')", "The key `a` is saved."),
        ("notifyError({ message: 'Run `why`.' }, '`a`: ')", "`a`: Run <code>why</code>."),
        ("""notifyError({ message: "No right for '`a`'." })""", "No right for '`a`'."),
    ],
)
def test_a_key_keeps_its_backticks(statement: str, text: str) -> None:
    assert shown(statement, "notice-text") == [text]
