"""The words with which an order's timeline describes the shipping service's step."""

from dockyard import ActionLabels

LABELS = ActionLabels(
    done="shipment booked",
    compensated="booking cancelled",
    held="shipping slot held",
    prepared="shipment prepared",
    confirmed="booking confirmed",
    cancelled="shipping slot hold cancelled",
    while_held="capacity held",
)
