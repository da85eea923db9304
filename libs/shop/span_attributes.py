"""The names of the span attributes that describe an order."""

ORDER_ID = "dockyard.order.id"
ORDER_STATUS = "dockyard.order.status"
COORDINATION = "dockyard.coordination"
# The framework's spans have this attribute too.
TRANSACTION_ID = "dockyard.transaction.id"
