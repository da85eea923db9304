"""The shop's page in the web console, for placing orders, adding load and injecting faults."""
