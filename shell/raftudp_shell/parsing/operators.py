"""Explains a line with `>`, `|` or `&&`, which only shells such as bash understand."""

import re

from raftudp_shell.parsing.arguments import Node, WrongUsage, locate, takes_value
from raftudp_shell.parsing.words import Word, split

_OPERATOR = re.compile(r"[12&]?>>?|<|\|\|?|&&|&$|;$")
_IN_A_WORD = re.compile(r">>?|\|\|?|&&|;")
"""Matches an operator inside a word, as in `ls|grep a` and `get a; get b`."""


def about_operator(root: Node, line: str, program: str) -> str | None:
    """Return the error message for an invalid line if an operator such as `>`, `|` or `&&` is the
    likely cause, or else None.
    """
    words, problem = split(line)
    operators = ((number, _operator_in(word)) for number, word in enumerate(words))
    number, operator = next((each for each in operators if each[1]), (0, None))
    if operator is None or problem is not None:
        return None

    before = line[: words[number].start + operator.start()]
    try:
        position = locate(root, [word.text for word in split(before).words])
    except WrongUsage:  # the fault is before the operator
        return None

    command = position.node.command
    # Inside a value, such as `a|b` or `<p>`, the operator is more likely a part of the value.
    is_inside = operator.start() and operator.end() < len(words[number].raw)
    if command is None or (takes_value(command) and is_inside):
        return None

    if operator[0] in ("&&", "||", "&", ";"):
        advice = "Type each command on a line of its own"
    elif command.words == ("export",) and ">" in operator[0]:
        advice = "To write a file, use: export [PREFIX] --file FILE"
    elif command.words == ("import",) and operator[0] == "<":
        advice = "To read a file, use: import FILE"
    elif takes_value(command):
        advice = "To read a value from a file, use --file FILE" if operator[0] == "<" else ""
    else:
        rest = re.sub(rf"^(?:\s*[^\s|>]+){{{len(command.words)}}}", "", line)
        typed = f"{' '.join(command.words)}{rest.rstrip()}"
        advice = f"It works in a terminal:\n{program} {typed}"

    quoting = "If it belongs to the value, put the value in quotes" if takes_value(command) else ""
    problem = f"'{operator[0]}' does not work here: this shell has no pipes or redirections"
    return ". ".join(filter(None, (problem, quoting, advice)))


def _operator_in(word: Word) -> re.Match[str] | None:
    is_quoted = word.raw != word.text
    return _OPERATOR.match(word.raw) or (None if is_quoted else _IN_A_WORD.search(word.raw))
