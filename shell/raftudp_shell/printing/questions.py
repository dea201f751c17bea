"""The questions by which a user confirms a risky change.

A question is asked once, and anything but a confirmation declines it. Lines that wait in the
terminal were written for a command that succeeds, so they are dropped if the user declines.
"""

from typing import Final, Self

LINES_DROPPED: Final = "The lines that were waiting were not run."


class Question(str):
    """The text of a question, together with the answers that let its command go on."""

    _accepted: tuple[str, ...]

    def __new__(cls, text: str, *accepted: str) -> Self:
        question = super().__new__(cls, text)
        question._accepted = accepted
        return question

    def accepts(self, answer: str) -> bool:
        """Whether the command goes on after `answer`. Case and outer spaces are ignored."""
        return answer.strip().lower() in self._accepted


def cluster_id_question(cluster_id: bytes) -> Question:
    """The question that only the ID of the cluster confirms."""
    return Question("type the cluster ID to continue: ", cluster_id.hex())
