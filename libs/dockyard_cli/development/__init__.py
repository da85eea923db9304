"""The development loop of `dockyard dev`. See docs/how-to/develop-and-debug.md."""
