"""Creates classes of the four kinds that a view can store."""

import dataclasses
from typing import Any, Final

import attrs
import msgspec
import pydantic

KINDS: Final = ("dataclass", "attrs", "struct", "model")


def record_class(
    kind: str, fields: dict[str, Any], *, frozen: bool = False, **defaults: Any
) -> Any:
    """A class with these annotations. Fields with defaults must come last."""
    if kind == "model":
        described = {name: (hint, defaults.get(name, ...)) for name, hint in fields.items()}
        return pydantic.create_model("Record", __config__={"frozen": frozen}, **described)
    body = {"__annotations__": fields, "__module__": __name__, **defaults}
    if kind == "struct":
        return type(msgspec.Struct)("Record", (msgspec.Struct,), body, frozen=frozen)
    decorate = attrs.define if kind == "attrs" else dataclasses.dataclass
    return decorate(frozen=frozen)(type("Record", (), body))


def unchecked(cls: Any, **values: object) -> Any:
    """An instance whose fields are not validated, as after an assignment."""
    return getattr(cls, "model_construct", cls)(**values)
