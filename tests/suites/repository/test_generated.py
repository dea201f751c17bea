"""The generated parts of the manual agree with the code."""

import pytest

from tests.suites.repository import generated


@pytest.mark.parametrize("name", generated.names())
def test_the_page_is_current(name: str) -> None:
    page, text = generated.render(name)
    assert page.read_text("utf-8") == text, f"run: python -m {generated.__name__} {name}"
