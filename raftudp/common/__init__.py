"""Small helpers that several folders use, and the formats of old data (`old_data`)."""
