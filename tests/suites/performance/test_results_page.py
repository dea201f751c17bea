"""The page with the results of the comparisons."""

from __future__ import annotations

from pathlib import Path

from tests.suites.performance.figures import update_results

PAGE = "# Results\n\nOne run.\n\n## A\n\nold a\n\n### Detail\n\nmore\n\n## C\n\nold c\n"


def test_an_update_keeps_the_other_sections(tmp_path: Path) -> None:
    """A new section is put into its place and names its own run. The next update replaces it."""
    page = tmp_path / "page"
    page.write_text(PAGE)
    for text in ("first b", "second b"):
        update_results(page, {"B": text}, ["A", "B", "C", "D"], 0.0, "Rounds: 1.")
    before, _, rest = page.read_text().partition("## B\n\nFrom a separate run of ")
    run, _, after = rest.partition("\n\nsecond b\n\n")
    assert before + after == PAGE
    assert "\n" not in run
