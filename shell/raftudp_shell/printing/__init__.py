"""Shows results as text, tables or JSON."""
