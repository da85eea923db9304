"""Generated stubs of the framework's protobuf contracts."""
