"""The parts of the manual that are generated from the code.

`python -m tests.suites.repository.generated [NAME...]` rewrites them. Each module here has `PAGE`,
the path of its page, and one of two functions:

- `page()` returns the whole text.
- `parts()` returns texts by name. Each replaces what the page has between the lines
  `<!-- generated: NAME -->` and `<!-- end generated -->`.
"""

import importlib
import pkgutil
from collections.abc import Iterable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
END = "<!-- end generated -->"


def names() -> list[str]:
    """The modules that generate a page, or parts of one."""
    return [module.name for module in pkgutil.iter_modules(__path__) if module.name != "__main__"]


def render(name: str) -> tuple[Path, str]:
    """The page of a module, and the text that it should have."""
    module = importlib.import_module(f"{__name__}.{name}")
    if hasattr(module, "page"):
        return module.PAGE, module.page()
    text = module.PAGE.read_text("utf-8")
    for part, content in module.parts().items():
        before, start, rest = text.partition(f"<!-- generated: {part} -->")
        _, end, after = rest.partition(END)
        assert end, f"{module.PAGE} needs the lines <!-- generated: {part} --> and {END}"
        text = f"{before}{start}\n\n{content.strip()}\n\n{end}{after}"
    return module.PAGE, text


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A Markdown table. Cells may contain line breaks and `|`."""
    return "\n".join(
        "| " + " | ".join(" ".join(cell.split()).replace("|", r"\|") for cell in row) + " |"
        for row in (header, ["---"] * len(header), *rows)
    )
