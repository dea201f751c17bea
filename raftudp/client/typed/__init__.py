"""Views of a prefix whose values have a type, with their watches and mirrors."""
