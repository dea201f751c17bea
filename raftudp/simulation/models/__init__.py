"""A second, independent implementation of the store, and the checks that compare each answer to a
client with it.
"""
