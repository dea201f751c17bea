"""`import` of a file in UTF-32, which is read only if the user names that encoding."""

from pathlib import Path

import pytest

from tests.shell.clusters import values_of, with_keys
from tests.shell.running import Captured, run


@pytest.mark.parametrize(
    ("mark", "encoding"), [("\ufeff", "utf-32-le"), ("\ufeff", "utf-32-be"), ("", "utf-32-le")]
)
def test_the_refusal_names_an_option_that_reads_the_file(
    capsys: Captured, tmp_path: Path, mark: str, encoding: str
) -> None:
    file = tmp_path / "shop.env"
    file.write_bytes(f"{mark}CITY=München\n".encode(encoding))
    cluster = with_keys({})
    option = "--encoding utf-32-le"

    assert run(cluster, f"import '{file}' --yes") == 1
    assert option in capsys.readouterr().err

    assert run(cluster, f"import '{file}' --yes {option}") == 0
    assert values_of(cluster) == {b"CITY": "München".encode()}
