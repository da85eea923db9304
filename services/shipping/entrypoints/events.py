"""Mapping from checkout events to shipping commands in the choreographed checkout."""

from dockyard.choreography.event_handler import CommandBuilders
from dockyard.choreography.event_mapping import RuleMatch
from dockyard.choreography.rules import ChoreographyRule, ServiceRules
from dockyard.participant.barrier import Operation
from dockyard.participant.commands import ParticipantCommand
from dockyard.runtime.clock import Clock
from shipping.domain import Address
from shipping.handlers import BookShipment, ShippingAction, build_booking_command, build_completion_command

RULES = ServiceRules(
    "shipping",
    (
        ChoreographyRule(
            on="PaymentCharged", effect="book-shipment", then="ShipmentBooked", on_rejection="ShipmentRejected"
        ),
        ChoreographyRule(on="CheckoutAborted", effect="cancel-booking", then="ShipmentCancelled"),
    ),
)


def create_command_builders(clock: Clock) -> CommandBuilders[ParticipantCommand[ShippingAction]]:
    """Return the functions that turn a checkout event into a command to book or cancel a shipment, by name."""

    def book_shipment(rule_match: RuleMatch) -> ParticipantCommand[ShippingAction]:
        ship_to = rule_match.event.checkout.ship_to
        address = Address(ship_to.name, ship_to.street, ship_to.city, ship_to.postcode, ship_to.zone)
        return build_booking_command(rule_match.order_id, BookShipment(address, 1, clock.now()))

    def cancel_booking(rule_match: RuleMatch) -> ParticipantCommand[ShippingAction]:
        return build_completion_command(rule_match.order_id, Operation.UNDO)

    return {"book-shipment": book_shipment, "cancel-booking": cancel_booking}
