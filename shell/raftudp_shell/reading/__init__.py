"""Gets lines from the prompt, a pipe or the options, and completes them."""
