"""The generator behind `dockyard new shop`, which copies the shop of this repository into a project."""
