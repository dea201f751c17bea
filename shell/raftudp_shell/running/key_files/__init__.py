"""The files of `export` and `import`: text in, keys and warnings out, and the other way round."""
