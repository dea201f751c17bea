"""The names of the file formats of `export` and `import`."""

from enum import StrEnum


class FileFormat(StrEnum):
    """A format of a file with keys. Its value is the word after `--format`."""

    JSON_LINES = "jsonl"
    JSON = "json"
    ENV = "env"
    CONSUL = "consul"
    ETCD = "etcd"
    PROPERTIES = "properties"
    """The format of `java.util.Properties`, which `export` does not write."""
