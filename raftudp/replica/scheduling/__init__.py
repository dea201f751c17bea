"""When a part works, and how much work it may do in one iteration."""
