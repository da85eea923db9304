"""The combined rules of the shop's choreographed checkout, which no single service sees."""

from inventory.choreography import RULES as INVENTORY_RULES
from payment.choreography import RULES as PAYMENT_RULES
from shipping.choreography import RULES as SHIPPING_RULES

RULES = [*INVENTORY_RULES, *PAYMENT_RULES, *SHIPPING_RULES]
