"""When a component works, and how much work it may do in one iteration."""
