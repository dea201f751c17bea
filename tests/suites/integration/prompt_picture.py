"""Makes the manual's picture of the prompt: `python -m tests.suites.integration.prompt_picture`."""

from contextlib import closing
from html import escape
from itertools import groupby
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.suites.integration.emulator import Emulator
from tests.suites.integration.up_process import command, environment

PICTURE = Path(__file__).parents[3] / "raftudp" / "docs" / "images" / "prompt.svg"
COLUMNS = 88
CELL_WIDTH = 9
CELL_HEIGHT = 21
MARGIN = 18
COLOURS = {"default": "#e6edf3", "cyan": "#56d4dd", "brightblack": "#929ca7"}


def picture(directory: Path) -> str:
    """Type a session in `raftudp up`, and return its screen as SVG."""
    settings = {**environment(directory), "NO_COLOR": "", "INPUTRC": str(directory)}
    with closing(Emulator(command(), settings, (30, COLUMNS))) as window:
        window.run("")
        for line in ("clear", 'put app/greeting "hello world"', "put app/colour red", "ls app/"):
            window.run(f"{line}\r")
        cursor = window.screen.cursor
        window.type_until(
            "lease \t", lambda: "leases" in window.rows[-1] and cursor.x == len("raftudp> lease ")
        )
        text = _svg(window)
        window.end("\x15exit\r")
    return text


def _svg(window: Emulator) -> str:
    rows = window.rows
    cursor = window.screen.cursor
    width = COLUMNS * CELL_WIDTH + 2 * MARGIN
    height = len(rows) * CELL_HEIGHT + 2 * MARGIN
    parts = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"'
            f' viewBox="0 0 {width} {height}" font-size="15"'
            ' font-family="Menlo, Consolas, DejaVu Sans Mono, monospace">'
        ),
        '<rect width="100%" height="100%" rx="8" fill="#161b22"/>',
        (
            f'<rect x="{MARGIN + cursor.x * CELL_WIDTH}" y="{MARGIN + cursor.y * CELL_HEIGHT}"'
            f' width="2" height="{CELL_HEIGHT}" fill="{COLOURS["default"]}"/>'
        ),
    ]
    for number, row in enumerate(rows):
        cells = [window.screen.buffer[number][column] for column in range(len(row))]
        x = MARGIN
        for (colour, is_bold), run in groupby(cells, lambda cell: (cell.fg, cell.bold)):
            text = "".join(cell.data for cell in run)
            parts.append(
                f'<text x="{x}" y="{MARGIN + number * CELL_HEIGHT + 15}" xml:space="preserve"'
                f' textLength="{len(text) * CELL_WIDTH}" fill="{COLOURS[colour]}"'
                f' font-weight="{700 if is_bold else 400}">{escape(text)}</text>'
            )
            x += len(text) * CELL_WIDTH
    return "\n".join([*parts, "</svg>\n"])


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        PICTURE.write_text(picture(Path(temporary)))
