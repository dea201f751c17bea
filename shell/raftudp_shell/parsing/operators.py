"""Explains a line with `>`, `|` or `&&`, which only shells such as bash understand."""

import re

from raftudp_shell.parsing.arguments import Node, ShellCommand, WrongUsage, locate, takes_value
from raftudp_shell.parsing.command_table import EXPORT, IMPORT
from raftudp_shell.parsing.words import Word, split

_OPERATOR = re.compile(r"[12&]?>>?|<|\|\|?|&&|&$|;$")
_IN_A_WORD = re.compile(r">>?|\|\|?|&&|;")
"""Matches an operator inside a word, as in `ls|grep a` and `get a; get b`."""
_COMMAND_WORD = r"\s*[^\s|>]+"
"""Matches a word of a command's name, which ends at a space or, as in `ls|grep a`, an operator."""


def about_operator(root: Node, line: str, program: str) -> str | None:
    """Return the error message for an invalid line if an operator such as `>`, `|` or `&&` is the
    likely cause, or else None.
    """
    words, quoting_error = split(line)
    if quoting_error is not None:
        return None
    for word in words:
        if operator := _operator_in(word):
            break
    else:
        return None

    before = split(line[: word.start + operator.start()]).words
    try:
        command = locate(root, [each.text for each in before]).node.command
    except WrongUsage:  # the fault is before the operator
        return None

    # Inside a value, such as `a|b` or `<p>`, the operator is more likely a part of the value.
    is_inside = operator.start() > 0 and operator.end() < len(word.raw)
    if command is None or (takes_value(command) and is_inside):
        return None

    sentences = [f"'{operator[0]}' does not work here: this shell has no pipes or redirections"]
    if takes_value(command):
        sentences.append("If it belongs to the value, put the value in quotes")
    if advice := _advice(command, operator[0], line, program):
        sentences.append(advice)
    return ". ".join(sentences)


def _advice(command: ShellCommand, operator: str, line: str, program: str) -> str | None:
    """Say how to get the effect of the operator. Returns None if there is no such advice."""
    if operator in ("&&", "||", "&", ";"):
        return "Type each command on a line of its own"
    if command.words == EXPORT.words and ">" in operator:
        return "To write a file, use: export [PREFIX] --file FILE"
    if command.words == IMPORT.words and operator == "<":
        return "To read a file, use: import FILE"
    if takes_value(command):
        return "To read a value from a file, use --file FILE" if operator == "<" else None

    # Replace the name as it was typed, which may be an alias, by the command's own name.
    typed_name = "^" + _COMMAND_WORD * len(command.words)
    arguments = re.sub(typed_name, "", line).rstrip()
    return f"It works in a terminal:\n{program} {' '.join(command.words)}{arguments}"


def _operator_in(word: Word) -> re.Match[str] | None:
    if at_start := _OPERATOR.match(word.raw):
        return at_start

    is_quoted = word.raw != word.text
    return None if is_quoted else _IN_A_WORD.search(word.raw)
