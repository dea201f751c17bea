"""Checks requests against availability, access rights, the data limit and a pending restore, and
reports token changes to the audit log.
"""
