"""Tests of the code in the guide "Use a service in another language"."""
