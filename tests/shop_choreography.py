"""The combined rules of the shop's choreographed checkout, which no single service sees."""

from importlib import import_module

from dockyard.choreography import Rule
from shop.checkout_steps import PARTICIPANTS

RULES: list[Rule] = [rule for name in PARTICIPANTS for rule in import_module(f"{name}.main").service.choreography_rules]
