"""The generator of new projects and services. The files that it writes are in the directory `templates`."""
