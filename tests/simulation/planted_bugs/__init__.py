"""Planted bugs. Each replaces a function of the product, and one of the checks must find it."""
