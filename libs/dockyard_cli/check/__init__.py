"""The checks of `dockyard check`: a system's contracts against their accepted snapshot, and its migrations."""
