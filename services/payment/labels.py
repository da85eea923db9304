"""The words with which an order's timeline describes the payment service's step."""

from dockyard import ActionLabels

LABELS = ActionLabels(
    done="card charged",
    compensated="charge refunded",
    held="card authorised",
    prepared="card authorised",
    confirmed="charge captured",
    cancelled="authorisation voided",
    while_held="funds held on the card",
    while_prepared="funds held on the card",
)
