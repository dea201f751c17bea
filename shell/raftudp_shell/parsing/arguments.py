"""Parses a line, or words, into a command with its arguments and options. Words may be abbreviated.

Execution, `?` and completion use the same functions, so that they accept the same input.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from raftudp.common.sentences import listed
from raftudp_shell.parsing.other_tools import about_other_tool
from raftudp_shell.parsing.texts import bytes_of, text_of, unescaped
from raftudp_shell.parsing.words import Word, Words, quoted, split

YES: Final = "--yes"
HELP_WORD: Final = "help"
"""The name of the command that explains the others."""
LEADER: Final = "leader"
"""The word that the user can type in place of a server's name to mean the current leader."""
OPTIONS_END: Final = "--"
"""The word that ends the options. Later words are arguments, even if they look like options."""
_BANG_COMMAND: Final = "shell"
"""The command for which `cmd` takes a line that begins with `!`, if a subclass has it."""
_WRITE_OPTIONS_END: Final = f"write '{OPTIONS_END}' before it"


class WrongUsage(Exception):
    """The line is not a valid command (exit status 2). The text says how to correct it."""

    def __init__(
        self,
        message: str,
        words: tuple[str, ...] = (),
        values: tuple[str, ...] = (),
        *,
        as_json: bool = False,
        surplus: int = 0,
    ) -> None:
        """Create the error. `words` name the command, and `values` are its arguments, if known."""
        super().__init__(message)
        self.words = words
        self.values = values
        self.as_json = as_json
        """Whether the invalid line has `--json`, so that the error is also printed as JSON."""
        self.surplus = surplus
        """The number of excess arguments given to a command that takes a value, usually because a
        value with spaces was not quoted. It is 0 for other errors.
        """


class ArgumentKind(Enum):
    """The type of an argument or of an option's value, which determines its help and completion."""

    SERVER = "server"
    KEY = "key"
    VALUE = "value"
    PART = "part"
    """One condition or change of `submit transaction`, such as "write KEY VALUE"."""
    TOPIC = "topic"
    FILE = "file"
    LOCK = "lock"
    QUEUE = "queue"
    """A word after `queue`: the prefix, the action, or the ID of a job."""
    LEASE = "lease"
    NUMBER = "number"
    EXPORT_FORMAT = "export format"
    IMPORT_FORMAT = "import format"


class Argument(NamedTuple):
    """One argument of a command."""

    name: str
    """The argument's name in capital letters, as help shows it."""
    kind: ArgumentKind
    help: str
    optional: bool = False
    repeated: bool = False
    """Whether the argument takes all remaining words."""

    @property
    def usage(self) -> str:
        """The argument as a usage line shows it, such as `[NAME...]`."""
        shown = f"{self.name}..." if self.repeated else self.name
        return f"[{shown}]" if self.optional else shown


class CommandOption(NamedTuple):
    """An option of a command. It can be anywhere after the command's words."""

    name: str
    """The option's name with its hyphens, such as `--yes`."""
    help: str
    value: str | None = None
    """The placeholder for the option's value in help, such as `FILE`. None if it takes no value."""
    replaces: str | None = None
    """The name of the positional argument that is omitted if this option is given, as `VALUE` is
    with `--file`. None if there is no such argument.
    """
    is_in_usage: bool = True
    """Whether the command's usage line shows the option. Its detailed help lists all options."""
    is_repeated: bool = False
    """Whether the option can be given several times. The values are then joined by commas."""
    argument_name: str | None = None
    """The name of the command's only argument in error messages if this option is given, such as
    `PREFIX` for `del --prefix`. None keeps the usual name.
    """
    value_kind: ArgumentKind | None = None
    """The type of the option's value, for completion. None if the value is not completed."""
    prints_data: bool = False
    """Whether the command prints data for programs with this option, even without `--json`."""
    makes_endless: bool = False
    """Whether the command runs until it is interrupted with this option, as `status --live`."""
    sets_end: bool = False
    """Whether an endless command ends by itself with this option, as `watch --count`."""

    @property
    def keyword(self) -> str:
        """The option's keyword parameter in the function that runs the command."""
        return self.name.strip("-").replace("-", "_")

    @property
    def usage(self) -> str:
        """The option as a usage line shows it, such as `--file FILE`."""
        return self.name if self.value is None else f"{self.name} {self.value}"


NO_OPTIONS: Final[Mapping[str, str]] = MappingProxyType({})
HELP: Final = CommandOption("--help", "explain the command")
JSON: Final = CommandOption("--json", "print the result as JSON")
ESCAPES: Final = CommandOption("--escapes", r"read \n, \t and \x00 in keys and values")
COMMON_OPTIONS: Final = (HELP, JSON, ESCAPES)
"""The options that every command accepts. They can't be abbreviated, so that adding one does not
change the meaning of an existing abbreviation.
"""


class ShellCommand(NamedTuple):
    """The grammar of one command. The `do_*` method of its first word runs it."""

    words: tuple[str, ...]
    arguments: tuple[Argument, ...]
    help: str
    options: tuple[CommandOption, ...] = ()
    changes_state: bool = False
    """Whether the command changes something, so that its outcome is unknown if it is interrupted.
    """
    starts_or_stops: bool = False
    """Whether the command starts or stops servers. Servers are then expected not to answer, so the
    command's progress message does not explain why it is waiting.
    """
    is_endless: bool = False
    """Whether the command runs until it is interrupted, so that Ctrl-C is not a failure. This does
    not apply with an option that `sets_end`.
    """
    needs_cluster: bool = True
    """Whether the command fails if the shell has no client, or its `raftudp up` has ended."""
    reports_epoch: bool = False
    """Whether the command's result names the new recovery epoch, so that no note must tell it."""
    ends_shell: bool = False
    has_low_priority: bool = False
    """Whether other commands take precedence over this one if an abbreviation is ambiguous. For
    example, `sta` means `status`, because `start` has low priority.
    """
    is_in_overview: bool = True
    """Whether `help` without arguments describes the command in a line of its own."""
    alias_of: tuple[str, ...] = ()
    """The words of the command for which this one is an alias, such as `("submit", "read")` for
    `get`. Empty if it is not an alias.
    """
    other_names: tuple[str, ...] = ()
    """The command's other names, which help shows: `get` for `submit read`, and `submit read` for
    `get`.
    """
    is_added: bool = False
    """Whether a subclass of `Shell` added the command as a `do_*` method. Such a command has no
    grammar: the method parses the rest of the line itself.
    """
    example: str | None = None
    """The example line that `help` shows for this subcommand. If None, `help` shows the example in
    the docstring of the `do_*` method.
    """
    other_form: tuple[Argument, ...] = ()
    """Other arguments, of which the first is a fixed word that selects them, as in `store dump`."""

    @property
    def description(self) -> str:
        """The command's line of help, with its other names."""
        if not self.other_names:
            return self.help
        return f"{self.help}; also: {', '.join(self.other_names)}"

    @property
    def is_help(self) -> bool:
        """Whether this is the command `help`."""
        return self.words == (HELP_WORD,)

    @property
    def full_words(self) -> tuple[str, ...]:
        """The command's words with any alias resolved, as JSON output names the command."""
        return self.alias_of or self.words

    @property
    def usage(self) -> str:
        """The complete usage, for example `submit read KEY [--raw]`."""
        replacing = {option.replaces: option for option in self.options if option.replaces}
        shown = list(self.words)
        for argument in self.arguments:
            other = replacing.get(argument.name)
            if other:
                shown.append(f"{argument.usage}|{other.usage}")
            else:
                shown.append(argument.usage)

        shown += [
            f"[{option.usage}]"
            for option in self.options
            if option.is_in_usage and not option.replaces
        ]
        return " ".join(shown)


class Node:
    """A node in the tree of command words."""

    def __init__(
        self,
        path: tuple[str, ...] = (),
        *,
        unlisted: Iterable[ShellCommand] = (),
        elsewhere: Mapping[str, str] | None = None,
    ) -> None:
        """Create a node without a command or children. `path` has the words that lead to it."""
        self.path: Final = path
        self.command: ShellCommand | None = None
        self.docstring: str | None = None
        """The docstring of the `do_*` method, after `attach_docstrings`."""
        self.children: Final[dict[str, Node]] = {}
        self.synonyms: Final[dict[str, str]] = {}
        """Maps each alternative word to the name of the child that it means, such as `read` to
        `get`. These words can't be abbreviated.
        """
        self.elsewhere: Final[Mapping[str, str]] = elsewhere or {}
        """Commands that are not available in this shell. Maps each name to the end of the error
        message, which says where to run the command.
        """
        self.unlisted: Final[dict[str, Node]] = {}
        """The child nodes, by word, of commands that can be run and have help, but are not listed,
        completed or abbreviated.
        """
        for command in unlisted:
            node = Node(command.words)
            node.add(command)
            self.unlisted[command.words[-1]] = node

    def add(self, command: ShellCommand) -> None:
        """Put a command at or below this node, and create the nodes for its further words."""
        node = self
        for word in command.words[len(self.path) :]:
            if word not in node.children:
                node.children[word] = Node((*node.path, word))
            node = node.children[word]

        assert node.command is None, f"two commands are called {command.words}"
        node.command = command

    def add_synonyms(self, synonyms: Mapping[str, str]) -> None:
        """Accept further words for children. `synonyms` maps each word to the child's name."""
        self.synonyms.update(synonyms)

    def attach_docstrings(self, docstring_of: Callable[[str], str | None]) -> None:
        """Give each command below this root the docstring of its first word. A subcommand with an
        alias gets that of the alias, as `submit read` gets that of `get`.
        """
        for name, first in (self.unlisted | self.children).items():
            first.docstring = docstring_of(name)
            for subcommand in first.children.values():
                if subcommand.command and subcommand.command.other_names:
                    subcommand.docstring = docstring_of(subcommand.command.other_names[0])
                else:
                    subcommand.docstring = first.docstring

    @property
    def is_added(self) -> bool:
        return self.command is not None and self.command.is_added

    def commands(self) -> list[ShellCommand]:
        """Return the commands at and below this node, in the order of the command table."""
        here = [self.command] if self.command is not None else []
        return here + [command for child in self.children.values() for command in child.commands()]


class LinePosition(NamedTuple):
    """The parser's state after some words of a line: the node reached in the command tree, and the
    arguments and options so far.
    """

    node: Node
    values: tuple[str, ...]
    """The positional arguments that the line has so far."""
    options: Mapping[str, str] = NO_OPTIONS
    """The values of the options in the line so far, by `CommandOption.keyword`. A flag has its own
    name as its value, as in `{"yes": "--yes"}`.
    """
    pending: CommandOption | None = None
    """The option that is the last word of the line and still needs its value, or None."""

    @property
    def argument(self) -> Argument | None:
        """The positional argument that the next word would fill, or None if none is expected."""
        arguments = self.taken_arguments if self.pending is None else ()
        if len(self.values) < len(arguments):
            return arguments[len(self.values)]
        return arguments[-1] if arguments and arguments[-1].repeated else None

    @property
    def taken_arguments(self) -> tuple[Argument, ...]:
        """The command's arguments, without those that a given option replaces."""
        command = self.node.command
        if command is None:
            return ()
        if command.other_form and self.values[:1] == (command.other_form[0].name,):
            return command.other_form

        replaced = {one.replaces for one in command.options if one.keyword in self.options}
        return tuple(one for one in command.arguments if one.name not in replaced)

    @property
    def further_options(self) -> list[CommandOption]:
        """The options that can still be given."""
        if self.node.command is None or self.pending is not None:
            return []
        options = self.node.command.options
        return [one for one in options if one.is_repeated or one.keyword not in self.options]


class CommandCall(NamedTuple):
    """A command, ready to run."""

    command: ShellCommand
    values: tuple[str, ...]
    options: Mapping[str, str] = NO_OPTIONS
    as_json: bool = False

    @property
    def given_options(self) -> list[CommandOption]:
        """The command's options that the line has."""
        return [option for option in self.command.options if option.keyword in self.options]

    @property
    def keywords(self) -> dict[str, Any]:
        """The given options as keyword arguments of the command's function. A flag is True."""
        flags = {option.keyword for option in self.command.options if option.value is None}
        return {name: True if name in flags else value for name, value in self.options.items()}


class HelpWanted(NamedTuple):
    """A request for help by `?`: its position in the command, and the text typed directly before
    it, if any.
    """

    position: LinePosition
    typed: str
    as_json: bool = False


def tree_of(
    commands: Iterable[ShellCommand],
    *,
    unlisted: Iterable[ShellCommand] = (),
    elsewhere: Mapping[str, str] | None = None,
) -> Node:
    """Build the tree of command words for `commands`, and return its root. `Node` describes
    `unlisted` and `elsewhere`.
    """
    root = Node(unlisted=unlisted, elsewhere=elsewhere)
    for command in commands:
        root.add(command)
    return root


def candidates(names: Iterable[str], typed: str) -> list[str]:
    """Return the names that `typed` may mean: an exact match, or else all names that begin with
    `typed`.
    """
    names = list(names)
    return [typed] if typed in names else [name for name in names if name.startswith(typed)]


def locate(root: Node, texts: Sequence[str], *, has_more_words: bool = False) -> LinePosition:
    """Follow the words `texts` through the command tree, and return the position reached. Raises
    `WrongUsage` at an unknown word.

    `has_more_words` says that the line continues after `texts`, which can resolve an ambiguous
    abbreviation.
    """
    node = root
    _, texts = _without_common_options(texts)
    for number, text in enumerate(texts):
        if not node.children:
            return _split_options(node, texts[number:])
        node = _child(root, node, text, has_more_words=has_more_words or number + 1 < len(texts))
    return LinePosition(node, ())


def _split_options(node: Node, texts: Sequence[str]) -> LinePosition:
    """Separate a command's arguments from its options."""
    command = node.command
    assert command is not None, "a node without children is a command"
    values: list[str] = []
    options: dict[str, str] = {}
    pending: CommandOption | None = None

    def give(option: CommandOption, value: str) -> None:
        before = options.get(option.keyword) if option.is_repeated else None
        options[option.keyword] = value if before is None else f"{before},{value}"

    for number, text in enumerate(texts):
        if pending is not None:
            give(pending, text)
            pending = None
            continue
        if text == OPTIONS_END:
            values += texts[number + 1 :]
            break

        name, equals, value = text.partition("=")
        found = _option(command, name)
        if found is None:
            _refuse_unknown_option(command, text, values)
            values.append(text)
        elif found.value is not None and not equals:
            pending = found
        elif found.value is None and equals:
            message = f"{found.name} has no value: write it without '='"
            raise WrongUsage(message, command.full_words, tuple(values))
        elif equals:
            give(found, value)
        else:
            give(found, found.name)
    return LinePosition(node, tuple(values), options, pending)


def _refuse_unknown_option(command: ShellCommand, text: str, values: Sequence[str]) -> None:
    """Raise `WrongUsage` for an unknown option if the word `text` begins with `--`. `values` are
    the positional arguments before it.

    The word is accepted where a value or a part of a transaction is expected, and in a command that
    a subclass of `Shell` added.
    """
    arguments = command.arguments[len(values) :]
    argument = arguments[0] if arguments else None
    kind = None if argument is None else argument.kind
    if kind in (ArgumentKind.VALUE, ArgumentKind.PART) or command.is_added or text[:2] != "--":
        return

    names = ", ".join(option.name for option in (*command.options, *COMMON_OPTIONS))
    message = f"'{text}' is not an option of '{' '.join(command.words)}', which has {names}"
    if argument is not None and kind is ArgumentKind.KEY:
        message += f". If it is the {argument.name}, {_WRITE_OPTIONS_END}"
    raise WrongUsage(message, command.full_words, tuple(values))


def _option(command: ShellCommand, text: str) -> CommandOption | None:
    """Return the command's option that `text` names or abbreviates, or None. If several match, the
    first is chosen, so that a new option changes no abbreviation.
    """
    if len(text) < len("--x") or not text.startswith("--"):
        return None
    found = [option for option in command.options if option.name.startswith(text)]
    return found[0] if found else None


def _child(root: Node, node: Node, typed: str, *, has_more_words: bool) -> Node:
    """Return the child of `node` that `typed` names or abbreviates. Raises `WrongUsage` if the word
    is unknown or ambiguous.
    """
    if typed in node.children:
        return node.children[typed]

    lowered = typed.lower()
    found = candidates(node.children, node.synonyms.get(lowered, lowered))
    if lowered in node.unlisted and lowered not in found:
        return node.unlisted[lowered]

    children = [node.children[word] for word in found]
    # An added command takes no abbreviation away from the others.
    children = [child for child in children if not child.is_added] or children
    preferred = [
        child for child in children if child.command is None or not child.command.has_low_priority
    ]
    if not preferred:  # `d` is `del`
        preferred = [child for child in children if child.command and child.command.alias_of]
    chosen = preferred if len(preferred) == 1 else _fitting(children, has_more_words=has_more_words)

    if len(chosen) != 1:
        raise WrongUsage(_no_such_word(root, node, typed, found), node.path)
    return chosen[0]


def _fitting(children: list[Node], *, has_more_words: bool) -> list[Node]:
    """Choose between commands such as `member` and `members`, by whether more words follow."""
    words = sorted(child.path[-1] for child in children)
    if len(words) < 2 or not all(word.startswith(words[0]) for word in words):
        return children
    return [child for child in children if bool(child.children) is has_more_words]


def first_word(root: Node, line: str) -> tuple[str | None, str]:
    """Return the unabbreviated first word of a line's command (None if it is unknown), and the text
    of its arguments.

    A line that asks for help, such as `stop ?`, is for the command `help`.
    """
    line = line.lstrip()
    if line.startswith("!") and _BANG_COMMAND in root.children:
        return _BANG_COMMAND, line[1:].strip()
    if line.startswith("?"):
        return HELP_WORD, line[1:].strip()

    words = split(line).words
    _, texts = _without_common_options([word.text for word in words])
    try:
        node = locate(root, texts[:1], has_more_words=len(texts) > 1).node
    except WrongUsage:
        node = root

    arguments = "" if node is root else _arguments_around(texts[0], line, words)

    is_for_help = arguments in ("?", HELP.name) if node.is_added else _asks_for_help(root, words)
    if is_for_help:
        return HELP_WORD, " ".join(node.path)

    name = node.path[0] if node.path else None
    return name, arguments


def _arguments_around(typed_name: str, line: str, words: Sequence[Word]) -> str:
    """Return the text of `line`, which has these `words`, without the command's name."""
    at = [word.text for word in words].index(typed_name)
    before = [word.raw for word in words[:at]]  # an option such as --json may stand there
    after = words[at + 1 :]

    rest = ""
    if after:
        first = after[0]
        last = after[-1]
        rest = line[first.start : last.start] + last.raw
    return " ".join(filter(None, [*before, rest]))


def _asks_for_help(root: Node, words: tuple[Word, ...]) -> bool:
    if not any(word.raw.endswith("?") or word.text == HELP.name for word in words):
        return False
    try:
        parsed = parse(root, Words(words, None))
    except WrongUsage:
        return False
    return not isinstance(parsed, CommandCall) or parsed.command.is_help


def parse(root: Node, line: str | Words) -> CommandCall | HelpWanted | None:
    """Parse a line, or its words. Returns None for an empty one. Raises `WrongUsage`."""
    words = split(line) if isinstance(line, str) else line
    common, texts = _without_common_options([word.text for word in words.words])
    as_json = JSON.name in common

    try:
        parsed = _parsed(root, words, common, texts)
    except WrongUsage as error:
        other = None if words.problem else about_other_tool(texts, root.children)
        if other is not None:
            raise WrongUsage(other, error.words, error.values, as_json=as_json) from None
        raise WrongUsage(
            str(error), error.words, error.values, as_json=as_json, surplus=error.surplus
        ) from None

    if parsed is None:
        return None
    return parsed._replace(as_json=as_json)


def _parsed(
    root: Node, line: Words, common: Collection[str], texts: Sequence[str]
) -> CommandCall | HelpWanted | None:
    """Parse a line that is already split. `common` has the names of its `COMMON_OPTIONS`, and
    `texts` has its other words.
    """
    words, problem = line
    wanted = _help_wanted(root, words)
    if wanted is not None:
        return wanted

    if problem is not None:
        raise WrongUsage(problem, *_understood(root, texts))

    if HELP.name in common:
        all_texts = [word.text for word in words]
        before_help = all_texts[: all_texts.index(HELP.name)]
        topic = locate(root, before_help).node.path
        return _call(root, [HELP_WORD, *topic])

    if not texts:
        if common:
            raise WrongUsage("the command is missing; 'help' lists the commands")
        return None

    call = _call(root, texts, has_options=bool(common))
    return _with_escapes_read(call) if ESCAPES.name in common else call


def _without_common_options(texts: Sequence[str]) -> tuple[set[str], list[str]]:
    """Split `texts` into the names of the `COMMON_OPTIONS` among them, and the other words."""
    end = texts.index(OPTIONS_END) if OPTIONS_END in texts else len(texts)
    names = {option.name for option in COMMON_OPTIONS}
    before_end = texts[:end]
    from_end = texts[end:]

    given = names.intersection(before_end)
    others = [text for text in before_end if text not in names]
    return given, [*others, *from_end]


def _call(root: Node, texts: Sequence[str], *, has_options: bool = False) -> CommandCall:
    """Build the command call from the words `texts`, and check its arguments. `has_options` says
    that the line also had some of the `COMMON_OPTIONS`.
    """
    position = locate(root, texts)
    command = position.node.command
    if command is None:
        path = position.node.path
        following = listed(position.node.children, "or")
        raise WrongUsage(f"'{' '.join(path)}' is incomplete. Next word: {following}", path)

    wrong = _wrong_arguments(command, position, has_options=has_options or bool(position.options))
    if wrong is not None:
        surplus = _surplus(command, position)
        raise WrongUsage(wrong, command.full_words, position.values, surplus=surplus)

    values = position.values
    if values and command.arguments[0].kind in (ArgumentKind.KEY, ArgumentKind.LOCK):
        values = (text_of(bytes_of(values[0])), *values[1:])  # keys are UTF-8 in every locale
    return CommandCall(command, values, position.options)


def _surplus(command: ShellCommand, position: LinePosition) -> int:
    """Count the excess arguments that may be further words of a typed value."""
    is_from_file = any(one.replaces and one.keyword in position.options for one in command.options)
    if not takes_value(command) or position.pending is not None or is_from_file:
        return 0
    return max(0, len(position.values) - len(command.arguments))


def _with_escapes_read(call: CommandCall) -> CommandCall:
    """The call with the escape sequences in its keys and values replaced (`--escapes`)."""

    def replaced(text: str, kind: ArgumentKind) -> str:
        if kind is ArgumentKind.PART:
            part_texts = [unescaped(word.text) for word in split(text).words]
            return " ".join(map(quoted, part_texts))
        data = (ArgumentKind.KEY, ArgumentKind.VALUE, ArgumentKind.LOCK, ArgumentKind.QUEUE)
        return unescaped(text) if kind in data else text

    kinds = [argument.kind for argument in call.command.arguments]
    kinds += kinds[-1:] * (len(call.values) - len(kinds))
    try:
        values = tuple(map(replaced, call.values, kinds, strict=False))
    except ValueError as error:
        raise WrongUsage(str(error), call.command.full_words, call.values) from None
    return call._replace(values=values)


def _understood(root: Node, texts: Sequence[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the command words and arguments that can be recognised in an invalid line."""
    try:
        position = locate(root, texts)
    except WrongUsage as error:
        return error.words, error.values
    node = position.node
    words = node.path if node.command is None else node.command.full_words
    return words, position.values


def _wrong_arguments(
    command: ShellCommand, position: LinePosition, *, has_options: bool
) -> str | None:
    """Return the error message for a missing or unexpected argument, or None if there is none."""
    if position.pending is not None:
        return f"{position.pending.value} is missing. Usage: {command.usage}"

    missing = position.argument
    taken = len(position.taken_arguments)
    if missing is not None and not missing.optional and len(position.values) < taken:
        for option in command.options:
            name = option.argument_name
            if name and option.keyword in position.options:
                return f"{name} is missing. Usage: {' '.join(command.words)} {option.name} {name}"

        message = f"{missing.name} is missing. Usage: {command.usage}"
        if has_options and missing.kind in (ArgumentKind.KEY, ArgumentKind.VALUE):
            message += f". If its text looks like an option, {_WRITE_OPTIONS_END}"
        return message

    if len(position.values) <= taken or (command.arguments and command.arguments[-1].repeated):
        return None

    unexpected = f"unexpected argument '{position.values[taken]}'. Usage: {command.usage}"
    if takes_value(command):
        return f"{unexpected}. Put a value with spaces in quotes"
    for value in position.values:
        if _is_short_option(value):
            return f"'{value}' is not an option here. Usage: {command.usage}"
    return unexpected


def _is_short_option(text: str) -> bool:
    """Whether a word looks like a short option, such as `-r` in `del -r app/`.

    No command has short options, so the parser takes such a word for the key.
    """
    return text.startswith("-") and text[1:].isalpha()


def _help_wanted(root: Node, words: Sequence[Word]) -> HelpWanted | None:
    """Find the first `?` that asks for help.

    As a separate word it asks for help anywhere. At the end of a word it does so only where a
    command or server is expected, because keys and values may end with a question mark. In quotes
    it never does.
    """
    for number, word in enumerate(words):
        if not word.raw.endswith("?"):
            continue

        before = [earlier.text for earlier in words[:number]]
        position = locate(root, before, has_more_words=True)
        if word.raw == "?":
            return HelpWanted(position, "")

        argument = position.argument
        expects_server = argument is not None and argument.kind is ArgumentKind.SERVER
        if position.node.children or expects_server:
            return HelpWanted(position, word.text.removesuffix("?"))
    return None


def typed_revision(text: str | None) -> int | None:
    """Parse the value of `--revision`. Returns None if the option was not given. Raises
    `WrongUsage` unless the value is a positive integer.
    """
    return typed_number("--revision", text)


def typed_number(option: str, text: str | None) -> int | None:
    """Parse `text`, the value of `option`. Returns None if the option was not given. Raises
    `WrongUsage` unless the value is a positive integer.
    """
    if text is None:
        return None

    is_number = text.isascii() and text.isdecimal()
    if is_number and len(text) < 19 and int(text):
        return int(text)
    raise WrongUsage(f"{option} needs an integer of at least 1, not '{text}'")


def takes_value(command: ShellCommand) -> bool:
    """Whether the command has an argument of the kind `VALUE`, whose text may look like an
    option.
    """
    return any(argument.kind is ArgumentKind.VALUE for argument in command.arguments)


def _no_such_word(root: Node, node: Node, text: str, found: Sequence[str]) -> str:
    after = f" after '{' '.join(node.path)}'" if node.path else ""
    if found:
        return f"'{text}'{after} is ambiguous: {listed(found, 'or')}"
    if text.lower() in node.elsewhere:
        return f"'{text}' {node.elsewhere[text.lower()]}"
    if other := about_other_tool([*node.path, text], root.children):
        return other

    meant = _meant(root, node, text.lower())
    if meant:
        return f"'{text}' is unknown{after}. Did you mean {listed(meant, 'or')}?"
    if not node.path:
        return f"'{text}' is unknown; 'help' lists the commands"
    return f"'{text}' is unknown{after}: try {listed(node.children, 'or')}"


def _meant(root: Node, node: Node, text: str) -> list[str]:
    """Return the commands to suggest for the unknown word `text` after `node`, each in quotes."""
    if not node.path:
        meant = [command.words for command in root.commands() if command.words[-1] == text]
        if meant:
            return [f"'{' '.join(words)}'" for words in meant]
    from difflib import get_close_matches

    near = get_close_matches(text, node.children, n=2)
    return [f"'{' '.join((*node.path, word))}'" for word in near]
