"""The shop's commands and its audit. No service imports them."""
