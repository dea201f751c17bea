"""Searches the history while the user types.

Each match becomes the edited line at once, so Enter always runs what is shown. The search mode of
prompt_toolkit shows only a preview, and an empty search takes the match of the previous one.
"""

from prompt_toolkit.buffer import Buffer
from prompt_toolkit.key_binding import KeyPress, KeyPressEvent
from prompt_toolkit.keys import Keys
from prompt_toolkit.search import SearchDirection, SearchState

from raftudp_shell.parsing.texts import visible


class HistorySearch:
    """The search of the history with Ctrl-R and Ctrl-S, and with vi's `/`, `?`, `n` and `N`."""

    def __init__(self, buffer: Buffer) -> None:
        self.is_active = False
        self._buffer = buffer
        self._state = SearchState()
        self._previous_text = ""
        self._origin = 0, 0
        """The index of the history entry and the cursor position at which the search began."""
        self._enter_runs = True

    @property
    def prompt(self) -> str:
        """The prompt during a search."""
        failed = "" if self._is_at_match() else "failed "
        reverse = "reverse-" if self._state.direction is SearchDirection.BACKWARD else ""
        return f"({failed}{reverse}i-search)`{visible(self._state.text)}': "

    def begin(self, event: KeyPressEvent) -> None:
        """Start a search. While it is active, the caller must pass each keystroke to `press`."""
        key = event.key_sequence[0].key
        self.is_active = True
        self._enter_runs = key not in ("/", "?")
        self._previous_text = self._state.text or self._previous_text
        self._state = SearchState("", _direction(key))
        self._origin = self._buffer.working_index, self._buffer.cursor_position

    def end(self) -> None:
        """End the search. Its match stays the edited line, and `repeat` can find the next one."""
        self.is_active = False

    def repeat(self, event: KeyPressEvent) -> None:
        """Go to the next match of the last search for `n`, and to the previous one for `N`."""
        state = self._state if event.data == "n" else ~self._state
        self._find_next(state)

    def press(self, key: KeyPress) -> bool:
        """Handle a keystroke during a search. Returns False if the key ended the search and the
        editor must still process it.
        """
        state = self._state
        if key.key in (Keys.ControlR, Keys.ControlS):
            state.direction = _direction(key.key)
            state.text = state.text or self._previous_text
            self._find_next(state)
        elif key.key == Keys.Backspace:
            state.text = state.text[:-1]
            self._go_to_origin()
            self._find_next(state)
        elif key.key == Keys.BracketedPaste or not isinstance(key.key, Keys):
            state.text += key.data
            self._extend_match()
        elif key.key == Keys.ControlG:
            self._go_to_origin()
            self.end()
        else:
            self.end()
            return key.key == Keys.Enter and not self._enter_runs
        return True

    def _is_at_match(self) -> bool:
        return self._buffer.text.startswith(self._state.text, self._buffer.cursor_position)

    def _extend_match(self) -> None:
        """Find a match after the user has added a character to the search text.

        The current line is checked first, because prompt_toolkit would miss a match that includes
        the cursor.
        """
        buffer = self._buffer
        text = self._state.text
        position = buffer.text.rfind(text, 0, buffer.cursor_position + len(text))
        if position >= 0:
            buffer.cursor_position = position
        else:
            self._find_next(self._state)

    def _find_next(self, state: SearchState) -> None:
        if state.text:
            self._buffer.apply_search(state, include_current_position=False)

    def _go_to_origin(self) -> None:
        self._buffer.working_index, self._buffer.cursor_position = self._origin


def _direction(key: str) -> SearchDirection:
    return SearchDirection.BACKWARD if key in (Keys.ControlR, "/") else SearchDirection.FORWARD
