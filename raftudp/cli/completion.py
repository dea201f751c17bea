"""`raftudp completion`: tab completion of `raftudp` and `raftudp-shell` in the user's shell.

The completion scripts pass the command line up to the cursor, and get one candidate per line.
Click's own scripts are not used, because they would insert keys without quotes, and split them at
colons and commas.

Users save the scripts, so the hidden options that they call must keep working in later releases.
"""

import os
import re
import shlex
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Final

import click

from raftudp.cli.completion_candidates import candidates_of
from raftudp.common.program import examples


class _Shell(StrEnum):
    """A shell for which there is a completion script."""

    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


_SHELL_PROGRAM: Final = "raftudp-shell"
PROGRAMS: Final = ("raftudp", _SHELL_PROGRAM)
SHELLS: Final = tuple(shell.value for shell in _Shell)
_SCRIPTS: Final = {
    _Shell.BASH: r"""
_raftudp_completion() {
    local word line=${COMP_LINE:0:COMP_POINT} redirection=$'[^\\][<>] *["\']?$'
    COMPREPLY=()
    if [[ ${line%"$2"} =~ $redirection ]]; then
        compopt -o default 2>/dev/null
        return 0
    fi
    while IFS= read -r word; do
        COMPREPLY+=("$word")
    done < <(raftudp completion bash --line="$line" --word="$2" 2>/dev/null)
    [[ ${COMPREPLY[0]-} != */ ]] || compopt -o nospace 2>/dev/null
    return 0
}
complete -F _raftudp_completion raftudp raftudp-shell
""",
    _Shell.ZSH: r"""
(( $+functions[compdef] )) || { autoload -Uz compinit && compinit; }
_raftudp_completion() {
    local line="${words[1,CURRENT-1]} $QIPREFIX$PREFIX"
    local -a found=(${(f)"$(raftudp completion zsh --line="$line" 2>/dev/null)"})
    if [[ $line == *' ~'[^\ ]# ]]; then
        _files
    else
        compadd -S '' -- ${(M)found:#*/}
        compadd -- ${found:#*/}
    fi
    (( compstate[nmatches] ))
}
compdef _raftudp_completion raftudp raftudp-shell
""",
    _Shell.FISH: r"""
function __raftudp_completion
    command -q raftudp; or return
    raftudp completion fish --line=(commandline -cp | string collect) 2>/dev/null
end
complete --command raftudp --command raftudp-shell --no-files --arguments '(__raftudp_completion)'
""",
}
_CURSOR: Final = "\0"


@click.command(
    "completion",
    epilog=f"""{examples("raftudp completion bash")}

\b
To use it in each new shell, save it once:
  bash  raftudp completion bash >> ~/.bashrc
  zsh   raftudp completion zsh >> ~/.zshrc
  fish  raftudp completion fish >> ~/.config/fish/config.fish""",
)
@click.argument("shell", required=False, type=click.Choice(SHELLS))
@click.option("--line", hidden=True, help="Complete this line.")
@click.option("--word", hidden=True, default="", help="The end of the line that bash replaces.")
def completion(*, shell: str | None, line: str | None, word: str) -> None:
    """Print a script that makes the Tab key complete commands, options, keys and servers for
    raftudp and raftudp-shell.

    Without an argument, the script is for your login shell.
    """
    name = shell or Path(os.environ.get("SHELL", "")).name
    if name not in SHELLS:
        raise click.UsageError(f"your shell is not known; name one of {', '.join(SHELLS)}")
    chosen = _Shell(name)

    if line is None:
        # The script may be appended to a file whose last line has no newline.
        click.echo("\n# Tab completion for raftudp and raftudp-shell")
        click.echo(_SCRIPTS[chosen].strip())
        return

    (*words, typed), quote = _split(line)
    start = next((at for at, text in enumerate(words) if Path(text).name in PROGRAMS), 0)
    is_shell = bool(words) and Path(words[start]).name == _SHELL_PROGRAM
    main = click.get_current_context().find_root().command

    # Bash replaces only what follows the last colon, equals sign or open quote.
    before_word, _ = _split(line.removesuffix(word))
    kept = len(before_word[-1])

    candidates = candidates_of(main, words[start + 1 :], typed, is_shell=is_shell)
    for text in filter(str.isprintable, candidates):
        if chosen is _Shell.BASH:
            click.echo(_for_bash(text[kept:], quote, word))
        else:
            click.echo(text)


def _split(line: str) -> tuple[list[str], str | None]:
    """Split an unfinished command line. Returns its words, of which the last may be empty, and the
    quote character that is still open, or None.
    """
    joined = line.replace("\\\n", "")
    for quote in (None, "'", '"'):
        with suppress(ValueError):
            *words, last = shlex.split(joined + _CURSOR + (quote or ""))
            return [*words, last.removesuffix(_CURSOR)], quote
    raise AssertionError("one of the quotes closes every line")


def _for_bash(text: str, quote: str | None, typed: str) -> str:
    """Escape a completion candidate so that bash expands nothing in it, except a leading `~` that
    the user typed. Other shells escape candidates themselves.
    """
    if quote == "'":
        return text.replace("'", r"'\''")
    if quote == '"':
        return re.sub(r'["\\$`]', r"\\\g<0>", text).replace("!", r'"\!"')
    escaped = re.sub(r"[^\w./:=,+%…-]", r"\\\g<0>", text)
    return escaped.removeprefix("\\") if typed.startswith("~") else escaped
