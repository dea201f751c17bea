"""A sliding window over a text, so that a large file need not be in memory as a whole."""

from collections.abc import Iterable

from raftudp.limits import IMPORT_ENTRY_CHARACTERS_MAXIMUM


class TextWindow:
    """The part of a long text that is being read. Readers match in `text` at `position`, and
    call a method to move past what they have read. Lines end with LF.
    """

    def __init__(self, pieces: Iterable[str]) -> None:
        self._pieces = iter(pieces)
        self.text = ""
        self.position = 0
        """The index of the next character of `text` to read."""
        self.has_end = False
        """Whether `text` reaches to the end of the file."""
        self._line = 1
        """The file's line number at the index `_counted` of `text`."""
        self._counted = 0
        """The index of `text` up to which line ends have been counted."""
        self._dropped_columns = 0
        """The number of characters that precede `text` in its first line, and are no longer in
        memory. They count for the column in error messages.
        """
        self._filled_until = 0
        """The `position` at which `fill` must read more, because the rest of `text` may be too
        short for an entry of the maximum length. Once the whole file is read, it lies beyond the
        end of `text`.
        """

        self.fill()

    @classmethod
    def of_whole(cls, text: str) -> TextWindow:
        """A window that never moves, because it has all of this text."""
        window = cls(())
        window.text = text
        window._filled_until = len(text) + 1
        return window

    @property
    def is_filled(self) -> bool:
        """Whether `text` holds enough for an entry of the maximum length at `position`, or reaches
        the end of the file.
        """
        return self.position < self._filled_until

    def skip_to(self, index: int) -> None:
        """Move past the text before `index`. Nothing is read, so indexes of `text` stay valid."""
        self.position = index

    def skip_and_fill(self, index: int) -> None:
        """Move past the text before `index`, and `fill` the window for the entry that follows."""
        self.position = index
        if index >= self._filled_until:
            self.fill()

    def end_entry(self, end: int) -> None:
        """Move past an entry that ends at the index `end`. Raises ValueError if the entry reaches
        the end of the window, so that its rest may be missing.
        """
        if end == len(self.text) and not self.has_end:
            raise self.too_long()
        self.position = end

    def fill(self) -> None:
        """Read more text unless `is_filled` is true. Reading drops the text before `position`, and
        resets `position` to 0.
        """
        if self.position < self._filled_until:
            return

        self._line = self.line()
        self._dropped_columns = self.column() - 1
        pieces = [self.text[self.position :]]
        characters = len(pieces[0])
        self.text = ""
        self.position = 0
        self._counted = 0

        # Read more than needed, so that the text is not copied again for the next entry.
        while characters <= IMPORT_ENTRY_CHARACTERS_MAXIMUM * 5 // 4:
            if (piece := next(self._pieces, None)) is None:
                self.has_end = True
                break
            pieces.append(piece)
            characters += len(piece)

        self.text = "".join(pieces)
        if self.has_end:
            self._filled_until = characters + 1
        else:
            self._filled_until = characters - IMPORT_ENTRY_CHARACTERS_MAXIMUM

    @staticmethod
    def is_too_long(characters: int) -> bool:
        """Whether this number of characters exceeds the limit for one entry."""
        return characters > IMPORT_ENTRY_CHARACTERS_MAXIMUM

    def line(self) -> int:
        """The number of the line at `position`."""
        self._line += self.text.count("\n", self._counted, self.position)
        self._counted = self.position
        return self._line

    def column(self) -> int:
        """The number of the character at `position` in its line."""
        line_end = self.text.rfind("\n", 0, self.position)
        column = self.position - line_end
        if line_end < 0:
            column += self._dropped_columns
        return column

    def too_long(self) -> ValueError:
        """Return the error for an entry that starts at `position` and is too long to fit into the
        window.
        """
        return ValueError(
            f"line {self.line()}: this entry has more than {IMPORT_ENTRY_CHARACTERS_MAXIMUM:,}"
            " characters, which is too much for one key. Remove it, or add its missing end"
        )
