"""Valid inputs, with which fuzzing starts."""

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

SEEDS = 300
INPUT_BYTES_MAXIMUM = 2_048


def examples(valid: st.SearchStrategy[bytes]) -> list[bytes]:
    """Valid inputs, always the same ones."""
    found: list[bytes] = []

    @settings(
        max_examples=SEEDS,
        derandomize=True,
        database=None,
        suppress_health_check=list(HealthCheck),
        deadline=None,
    )
    @given(valid)
    def keep(data: bytes) -> None:
        found.append(data)

    keep()
    return [data for data in found if len(data) <= INPUT_BYTES_MAXIMUM]
