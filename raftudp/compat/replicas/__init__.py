"""A client of this version at replicas of earlier releases."""
