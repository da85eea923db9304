"""The servers, clients and waits that several suites share."""
