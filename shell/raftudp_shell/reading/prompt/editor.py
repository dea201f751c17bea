"""The line editor, which reads one command or one answer to a question. It uses prompt_toolkit to
edit the line and search the history.

Keystrokes are passed to prompt_toolkit one at a time, so that completion and history behave the
same for input that was typed ahead as for input that is typed slowly.
"""

import asyncio
import os
import re
import signal
import threading
from collections.abc import Callable
from typing import Final

from prompt_toolkit.application import Application
from prompt_toolkit.application.current import set_app
from prompt_toolkit.buffer import Buffer, CompletionState
from prompt_toolkit.completion import Completion
from prompt_toolkit.filters import (
    Condition,
    emacs_mode,
    has_completions,
    shift_selection_mode,
    vi_mode,
    vi_navigation_mode,
)
from prompt_toolkit.history import DummyHistory, History
from prompt_toolkit.input import DummyInput
from prompt_toolkit.key_binding import KeyBindings, KeyPress, KeyPressEvent
from prompt_toolkit.key_binding.bindings.named_commands import get_by_name
from prompt_toolkit.key_binding.vi_state import InputMode
from prompt_toolkit.keys import Keys
from prompt_toolkit.layout import BufferControl, Layout, Window
from prompt_toolkit.output import DummyOutput

from raftudp_shell.parsing.command_lines import CommandLines
from raftudp_shell.reading.prompt.display import PromptDisplay, PromptView
from raftudp_shell.reading.prompt.editing_mode import editing_mode
from raftudp_shell.reading.prompt.history_search import HistorySearch
from raftudp_shell.reading.prompt.keyboard import Keyboard
from raftudp_shell.reading.prompt.suggestions import Suggestions
from raftudp_shell.reading.prompt.terminal import PromptTerminal
from raftudp_shell.running.signals import postponed

HINT_DELAY_S: Final = 0.25
"""How long typing must pause before the remaining arguments of a command are first shown as a hint.
A script that sends one keystroke at a time therefore gets no hint.
"""
_LOOKUP_DELAY_S: Final = 0.15
"""How long the editor waits for completions after Tab before it looks at further input. After that,
typed text cancels the lookup, unless it includes Enter.
"""
_LOOKUP_POLL_S: Final = 0.01


class LineCancelled(KeyboardInterrupt):
    """Raised when the user presses Ctrl-C at the prompt."""

    def __init__(self, *, was_empty: bool) -> None:
        self.was_empty = was_empty


class LineEditor:
    """The line editor for commands. Without `history` and `suggestions`, it reads one-line answers
    to questions.
    """

    def __init__(
        self,
        terminal: PromptTerminal,
        keyboard: Keyboard,
        history: History | None = None,
        suggestions: Suggestions | None = None,
    ) -> None:
        self._terminal = terminal
        self._keyboard = keyboard
        self._suggestions = suggestions

        self._display = PromptDisplay(terminal)
        self._buffer = Buffer(
            history=history or DummyHistory(), multiline=False, accept_handler=self._accept
        )
        self._search = HistorySearch(self._buffer)
        window = Window(BufferControl(self._buffer))
        self._application: Application[None] = Application(
            Layout(window),
            key_bindings=self._bindings(),
            editing_mode=editing_mode(),
            input=DummyInput(),
            output=DummyOutput(),
        )
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)

        self._prompt = ""
        self._page = 0
        self._shows_hints = False
        self._is_accepted = False

    def close(self) -> None:
        """Close the event loop in which prompt_toolkit runs."""
        self._runner.close()

    def read(self, prompt: str) -> str:
        """Show `prompt`, and read a command. Raises `LineCancelled` for Ctrl-C, `EOFError` for
        Ctrl-D, and `Ended` if the terminal is closed or a signal ends the shell.
        """
        self._prompt = prompt
        self._is_accepted = False
        self._shows_hints = False

        try:
            self._in_application(self._reset)
            self._keyboard.begin_command()
            while not self._is_accepted:
                if self._keyboard.is_idle:
                    # The next paste may contain control characters. But while input waits, Ctrl-C
                    # must be a signal, or it would wait too.
                    self._terminal.set_mode(has_signals=False)
                    self._draw()

                if (key := self._keyboard.next_key()) is not None:
                    if key.key == Keys.ControlC and not self._application.quoted_insert:
                        break
                    self._press(key)
        except KeyboardInterrupt:
            self._is_accepted = False
            self._keyboard.discard()
        finally:
            self._terminal.set_mode(has_signals=True)
            self._display.finish(prompt, self._buffer.text, is_entered=self._is_accepted)

        if not self._is_accepted or self._keyboard.take_ctrl_c():
            was_used = self._buffer.text or self._search.is_active
            raise LineCancelled(was_empty=not was_used)
        return self._buffer.text

    def _draw(self) -> None:
        view = self._view()
        if view.hint and not self._shows_hints and not view.menu:
            self._display.draw(view._replace(hint=None))
            if self._keyboard.is_readable(HINT_DELAY_S):
                return
            self._shows_hints = True
        self._display.draw(view)

    def _press(self, key: KeyPress) -> None:
        try:
            self._in_application(lambda: self._handle(key))
        except EOFError:
            raise
        except Exception as error:  # the end of the shell would end the cluster of `raftudp up`
            self._display.finish(self._prompt, self._buffer.text)
            self._terminal.write(f"the key was ignored because of a bug ({error!r})\n")

    def _handle(self, key: KeyPress) -> None:
        # With the keys of Emacs, Escape would otherwise turn the next key into Alt and that key.
        is_escape = key.key == Keys.Escape and self._keyboard.is_idle and emacs_mode()
        if self._search.is_active and (self._search.press(key) or is_escape):
            return
        if is_escape and self._buffer.complete_state:
            self._buffer.cancel_completion()
            return

        if not isinstance(key.key, Keys) and not self._application.key_processor.key_buffer:
            self._drop_mark()
        self._application.key_processor.feed(key)
        self._application.key_processor.process_keys()

    def _drop_mark(self) -> None:
        """Cancel a text selection that was started with Ctrl-Space in Emacs mode."""
        # After Ctrl-Space, the library would ignore all typed text.
        if emacs_mode() and not shift_selection_mode():
            self._buffer.exit_selection()

    def _in_application(self, function: Callable[[], None]) -> None:
        """Run `function` inside the prompt_toolkit application, and give the tasks that it starts
        one iteration of the event loop.
        """

        async def run() -> None:
            with set_app(self._application):
                function()
                await asyncio.sleep(0)

        with postponed():  # asyncio would swallow the exception of a signal handler
            self._runner.run(run())

    def _reset(self) -> None:
        self._search.end()
        self._application.reset()
        self._buffer.reset()
        self._buffer.load_history_if_not_yet_loaded()

    def _view(self) -> PromptView:
        document = self._buffer.document
        if self._search.is_active:
            return PromptView(self._search.prompt, document)
        hint = None
        if self._suggestions and document.is_cursor_at_the_end:
            hint = self._suggestions.hint(document.text)
        return PromptView(self._prompt, document, hint, self._buffer.complete_state, self._page)

    def _bindings(self) -> KeyBindings:
        """Return the key bindings that override prompt_toolkit's. Most imitate readline."""
        keys = KeyBindings()
        buffer = self._buffer
        is_line_empty = Condition(lambda: buffer.text[-1:] in ("", "\n"))
        is_at_end = Condition(lambda: buffer.document.is_cursor_at_the_end)
        is_recalled = Condition(lambda: buffer.text in buffer.history.get_strings())

        keys.add("enter")(self._enter)
        keys.add("tab")(self._tab)
        keys.add(Keys.BracketedPaste)(self._paste)
        keys.add("c-d", filter=is_line_empty & is_at_end)(self._end_input)
        keys.add("c-l")(lambda _: self._display.clear())
        keys.add("c-v", filter=emacs_mode)(get_by_name("quoted-insert"))
        keys.add("c-y", filter=vi_mode)(get_by_name("yank"))
        keys.add("c-z")(lambda _: self._send(signal.SIGTSTP))
        keys.add("c-\\")(lambda _: self._send(signal.SIGQUIT))

        for key in "wW":
            keys.add("c", key, filter=vi_navigation_mode)(self._change_word)
        for key in ("up", "down"):
            keys.add(key, filter=is_at_end & is_recalled & ~has_completions)(self._recall)
        for key in ("c-r", "c-s"):
            keys.add(key)(self._search.begin)
        for key in "/?":
            keys.add(key, filter=vi_navigation_mode)(self._search.begin)
        for key in "nN":
            keys.add(key, filter=vi_navigation_mode)(self._search.repeat)
        return keys

    def _accept(self, _buffer: Buffer) -> bool:
        self._is_accepted = True
        return True

    def _is_quote_open(self, text: str) -> bool:
        return self._suggestions is not None and not CommandLines(text).are_complete

    def _enter(self, _event: KeyPressEvent) -> None:
        buffer = self._buffer
        if buffer.complete_state and buffer.complete_state.current_completion:
            buffer.complete_state = None
        elif self._is_quote_open(buffer.text):
            buffer.cursor_position = len(buffer.text)
            buffer.insert_text("\n")
        else:
            self._is_accepted = True

    def _end_input(self, _event: KeyPressEvent) -> None:
        """Handle Ctrl-D: raise EOFError on an empty line. In an open quote, end only the
        command.
        """
        if not self._buffer.text:
            raise EOFError
        self._is_accepted = True

    def _paste(self, event: KeyPressEvent) -> None:
        """Insert pasted text up to the first line break outside quotes, which acts as Enter. The
        rest is kept for the next prompt.
        """
        first, *others = event.data.split("\n")
        command = CommandLines(self._buffer.document.text_before_cursor + first)
        count = 0
        while self._suggestions and count < len(others) and not command.are_complete:
            command.add(others[count])
            count += 1

        self._buffer.insert_text("\n".join([first, *others[:count]]))
        if count < len(others):
            self._keyboard.put_back("\n".join(others[count:]))
            self._enter(event)

    def _recall(self, event: KeyPressEvent) -> None:
        """Handle Up and Down: move by a whole history entry, even if an entry has several lines."""
        if event.key_sequence[0].key == Keys.Up:
            self._buffer.history_backward()
        else:
            self._buffer.history_forward()
        self._buffer.cursor_position = len(self._buffer.text)

    def _change_word(self, event: KeyPressEvent) -> None:
        """Handle vi's `cw` (change word). prompt_toolkit's own binding would also delete the space
        after the word.
        """
        word = r"\w+|[^\w\s]+" if event.data == "w" else r"\S+"
        pattern = rf"\s+|(?:\s*(?:{word})){{1,{max(1, event.arg)}}}"
        if match := re.match(pattern, self._buffer.document.text_after_cursor):
            event.app.clipboard.set_text(self._buffer.delete(match.end()))
        event.app.vi_state.input_mode = InputMode.INSERT

    def _send(self, number: signal.Signals) -> None:
        """Send signal `number` to the process group, as a terminal does for keys such as Ctrl-Z."""
        self._display.finish(self._prompt, self._buffer.text)
        with self._terminal.released():
            handler = signal.signal(number, signal.SIG_DFL)
            os.killpg(os.getpgrp(), number)
            signal.signal(number, handler)

    def _tab(self, _event: KeyPressEvent) -> None:
        """Handle Tab by completing a word. Inside a quoted value, insert a tab character instead:
        it may be part of pasted text, which some terminals don't distinguish from typing.
        """
        buffer = self._buffer
        suggestions = self._suggestions
        if suggestions is None:
            return

        if buffer.complete_state:
            self._page += 1
            if buffer.complete_state.current_completion:
                buffer.complete_next()
            return

        line = buffer.document.text_before_cursor
        rest = self._keyboard.rest_of_line()
        is_in_quoted_value = self._is_quote_open(line) and (
            suggestions.is_in_value(line) or not self._is_quote_open(f"{line}\t{rest}")
        )
        if is_in_quoted_value:
            buffer.insert_text("\t")
        elif choices := self._look_up(suggestions, line):
            self._offer(choices, line)
        elif rest.strip() and rest.lstrip()[0].isprintable():
            buffer.insert_text("\t")

    def _look_up(self, suggestions: Suggestions, line: str) -> list[Completion]:
        """Fetch the completions in a thread. Returns an empty list if the user keeps typing.

        If the typed keys include Enter, wait for the result, so that no command runs with a
        half-completed key.
        """
        found: list[Completion] = []

        def look_up() -> None:
            found.extend(suggestions.completions(line))

        thread = threading.Thread(target=look_up, daemon=True)
        thread.start()
        thread.join(_LOOKUP_DELAY_S)

        if thread.is_alive():
            self._display.draw(PromptView(self._prompt, self._buffer.document))

        while thread.is_alive():
            rest = self._keyboard.rest_of_line()
            if rest.strip("\t") and "\n" not in rest:
                return []
            thread.join(_LOOKUP_POLL_S)
        return found

    def _offer(self, choices: list[Completion], line: str) -> None:
        """Insert the common prefix of the completions. If that adds nothing, show them in a
        menu.
        """
        typed = line[len(line) + choices[0].start_position :]
        texts = [choice.text for choice in choices]
        common = texts[0]
        while not all(text.startswith(common) for text in texts):
            common = common[:-1]

        if len(choices) == 1 or len(common) > len(typed):
            self._buffer.delete_before_cursor(len(typed))
            self._buffer.insert_text(common)
        else:
            self._buffer.complete_state = CompletionState(self._buffer.document, choices)
            self._page = 0
            self._display.draw(self._view())
