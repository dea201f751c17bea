"""The commands of the shell, each with its text and its JSON. `command_table` lists them."""
