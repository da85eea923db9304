"""The words with which an order's timeline describes the inventory service's step."""

from dockyard import ActionLabels

LABELS = ActionLabels(
    done="stock deducted",
    compensated="stock returned",
    held="stock held",
    prepared="deduction prepared",
    confirmed="deduction confirmed",
    cancelled="stock hold cancelled",
)
