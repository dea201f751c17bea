"""A second implementation of the store, and the witness that compares each answer with it."""
