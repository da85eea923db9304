"""A shopping cart as an observed-remove CRDT, whose edits are ordered by version vectors. See docs/shop/carts.md.

An edit replaces the edits of the same product that its device had seen, and no others. The version vector records which
edits are gone, so they need no tombstones (Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012).
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from dockyard import ConflictError

MAX_DEVICES = 16
MAX_ITEMS = 50
MAX_EDITS = 150
MAX_QUANTITY = 10_000
MAX_EARLIER_CONFIRMATIONS = 7
# The entry of the version vector that an expiry increments.
EXPIRY_DEVICE = "expiry"
# The entry under which the service makes the edits of clients that keep no version vector.
SERVICE_DEVICE = "cart-service"

VersionVector = Mapping[str, int]
"""The number of edits of each device. A device without edits is left out."""
Dot = tuple[str, int]
"""The id of an edit: its device, and its position among that device's edits, starting at 1."""


class Edit(Struct, frozen=True):
    """One device's change of one product's quantity. The quantity 0 removes the product.

    `seen` is the version vector that the device last saw, including its own earlier edits.
    """

    device: str
    seen: VersionVector
    sku: str
    quantity: int

    @property
    def dot(self) -> Dot:
        return self.device, self.seen.get(self.device, 0) + 1

    def is_in(self, version: VersionVector) -> bool:
        device, counter = self.dot
        return counter <= version.get(device, 0)


class Confirmation(Struct, frozen=True, order=True):
    """A version of a cart that the customer has asked to order, and its items. A later version compares greater."""

    edit_count: int = 0
    version: tuple[Dot, ...] = ()
    items: tuple[tuple[str, int], ...] = ()


class Cart(Struct, frozen=True):
    """The state of a cart, which depends only on the set of edits that it has received.

    Attributes:
        version: The edits that have arrived together with all edits that their devices had seen.
        edits: The edits that still matter: those that set a current quantity, and those that are not in `version` yet.
        order_id: The order that was placed from the cart, or an empty string.
        confirmation: What the latest checkout ordered or tried to order.
        earlier_confirmations: The same for the checkouts before it, oldest first. Any of them may have been ordered.
        card_digest: Identifies the card of the order. Empty if it is not known.
        refused_card_digest: Identifies a card that the order is known not to have, or is empty.
    """

    version: VersionVector = {}
    edits: tuple[Edit, ...] = ()
    order_id: str = ""
    confirmation: Confirmation = Confirmation()
    earlier_confirmations: tuple[Confirmation, ...] = ()
    card_digest: str = ""
    refused_card_digest: str = ""

    @property
    def items(self) -> dict[str, int]:
        """The quantity of each product. Of concurrent edits, the one with the highest quantity wins."""
        current = [edit for edit in self.edits if _is_current(edit, self.edits)]
        return dict(sorted((edit.sku, edit.quantity) for edit in current))

    @property
    def pending(self) -> list[Edit]:
        """The edits that have arrived before an edit that their device had seen."""
        return [edit for edit in self.edits if not edit.is_in(self.version)]

    def merge(self, other: Cart) -> Cart:
        """Return the cart that has received the edits of both. This is commutative, associative and idempotent."""
        kept = sorted([*self._not_dropped_by(other), *other._not_dropped_by(self)], key=_sort_key)
        edits_by_dot = {edit.dot: edit for edit in kept}
        edits = list(edits_by_dot.values())

        combined_version = _maximum([*self.version.items(), *other.version.items()])
        version = _advance(combined_version, edits)
        needed = [edit for edit in edits if not edit.is_in(version) or _is_current(edit, edits)]

        cart = Cart(
            version,
            tuple(needed),
            max(self.order_id, other.order_id),
            card_digest=max(self.card_digest, other.card_digest),
            refused_card_digest=max(self.refused_card_digest, other.refused_card_digest),
        )
        return cart._with_confirmations([*self._confirmations(), *other._confirmations()])

    def apply(self, edits: Sequence[Edit]) -> Cart:
        """Return the cart with a client's edits, which may be duplicates or arrive in any order.

        Raises:
            ConflictError: If a device reuses a counter, the cart has been ordered, or it would grow past a limit.
        """
        known = {edit.dot: edit for edit in self.edits}
        for edit in edits:
            if known.setdefault(edit.dot, edit) != edit:
                message = f"{edit.device} has sent a different edit number {edit.dot[1]}; count its own edits in `seen`"
                raise ConflictError(message, code="edit-conflict")

        cart = self.merge(Cart(edits=tuple(edits)))
        if self.order_id and cart != self:
            message = f"the cart has been ordered as {self.order_id}; use a new cart"
            raise ConflictError(message, code="cart-ordered", details={"order_id": self.order_id})

        sizes = zip(cart._sizes(), self._sizes(), strict=True)
        for (name, limit, size), (_, _, size_before) in sizes:
            # The merge of two replicas can exceed a limit. The customer must still be able to remove items then.
            if size > max(limit, size_before):
                raise ConflictError(
                    f"a cart can have at most {limit} {name}", code="cart-too-large"
                )
        return cart

    def overwrite(self, edits: Sequence[Edit]) -> Cart:
        """Apply edits with last write wins, for comparison: the last one discards all that its device has not seen."""
        cart = self.apply(edits)
        last = edits[-1]
        kept = tuple(edit for edit in cart.edits if edit == last or edit.is_in(last.seen))
        return replace(cart, edits=kept)

    def edits_to_set(self, sku: str, quantity: int) -> list[Edit]:
        """Return the service's edit that sets a quantity. A repeat needs none, so an open checkout stays valid.

        Raises:
            ConflictError: If the cart would grow past a limit.
        """
        if self.items.get(sku, 0) == quantity:
            return []

        edits = [Edit(SERVICE_DEVICE, self.version, sku, quantity)]
        self.apply(edits)
        return edits

    def edits_to_add(self, items: Mapping[str, int]) -> list[Edit]:
        """Return the service's edits that add the products which the cart lacks. They may exceed its limits."""
        edits = []
        seen = self.version
        for sku in sorted(items.keys() - self.items.keys()):
            edit = Edit(SERVICE_DEVICE, seen, sku, items[sku])
            edits.append(edit)
            seen = _maximum([*seen.items(), edit.dot])
        return edits

    def summarise(self) -> Cart:
        """Return the fields that an expired cart keeps. With the version, its devices can continue to edit."""
        return Cart(self.version, order_id=self.order_id)

    def expire(self) -> Cart:
        """Return the cart without its items. Its version changes, so a device must read it before a checkout."""
        counter = self.version.get(EXPIRY_DEVICE, 0) + 1
        version = _maximum([*self.version.items(), (EXPIRY_DEVICE, counter)])
        return replace(self.summarise(), version=version)

    def confirm(self, seen: VersionVector) -> Cart:
        """Return the cart with `confirmed_items` for the version `seen`. A retry keeps them, whatever was edited since.

        Raises:
            ConflictError: If the cart is not exactly what the customer saw, has no or too many products, or has been
                ordered at another version.
        """
        if self.confirmed_items(seen):
            return self
        if self.order_id:
            raise already_ordered_error(self.order_id)

        self._check_orderable(seen)
        confirmation = Confirmation(
            edit_count=sum(seen.values()),
            version=tuple(sorted(seen.items())),
            items=tuple(self.items.items()),
        )
        return self._with_confirmations([*self._confirmations(), confirmation])

    def confirmed_items(self, seen: VersionVector) -> dict[str, int]:
        """Return the items that a checkout of the version `seen` asked to order. They are empty if there was none."""
        version = tuple(sorted(seen.items()))
        for confirmation in self._confirmations():
            if confirmation.version == version:
                return dict(confirmation.items)
        return {}

    def _confirmations(self) -> tuple[Confirmation, ...]:
        return *self.earlier_confirmations, self.confirmation

    def _with_confirmations(self, confirmations: Iterable[Confirmation]) -> Cart:
        earlier = sorted(set(confirmations) - {Confirmation()})
        latest = earlier.pop() if earlier else Confirmation()
        return replace(
            self,
            confirmation=latest,
            earlier_confirmations=tuple(earlier[-MAX_EARLIER_CONFIRMATIONS:]),
        )

    def _check_orderable(self, seen: VersionVector) -> None:
        if self.pending:
            awaited = _maximum(dot for edit in self.pending for dot in edit.seen.items())
            devices = ", ".join(
                name for name, counter in awaited.items() if counter > self.version.get(name, 0)
            )
            raise ConflictError(
                f"the cart lacks edits of {devices}; send them, or copy the items to a new cart",
                code="cart-incomplete",
            )

        if self.version != seen:
            raise ConflictError(
                "the cart has changed; read it, and confirm its new version", code="cart-changed"
            )

        if not self.items:
            raise ConflictError("the cart is empty; add a product first", code="cart-empty")
        if len(self.items) > MAX_ITEMS:
            raise ConflictError(
                f"the cart has more than {MAX_ITEMS} products; remove some", code="cart-too-large"
            )

    def _not_dropped_by(self, other: Cart) -> list[Edit]:
        """Return this cart's edits, except those that the other cart has received and no longer needs."""
        kept_by_other = {edit.dot for edit in other.edits}
        return [
            edit
            for edit in self.edits
            if edit.dot in kept_by_other or not edit.is_in(other.version)
        ]

    def _sizes(self) -> list[tuple[str, int, int]]:
        devices = set(self.version)
        for edit in self.edits:
            devices.add(edit.device)
            devices.update(edit.seen)

        return [
            ("products", MAX_ITEMS, len(self.items)),
            ("devices", MAX_DEVICES, len(devices)),
            ("concurrent or pending edits", MAX_EDITS, len(self.edits)),
        ]


def already_ordered_error(order_id: str) -> ConflictError:
    """Return the error for a checkout that differs from the one with which the cart was ordered."""
    message = f"another checkout has ordered this cart as {order_id}; read that order, and use a new cart for the rest"
    return ConflictError(message, code="cart-ordered", details={"order_id": order_id})


def _is_current(edit: Edit, edits: Iterable[Edit]) -> bool:
    if edit.quantity <= 0:
        return False

    is_replaced = any(later.sku == edit.sku and edit.is_in(later.seen) for later in edits)
    return not is_replaced


def _advance(version: VersionVector, edits: Sequence[Edit]) -> VersionVector:
    """Add each edit to the version once all edits that its device had seen are in it (causal delivery)."""
    while True:
        pending = [edit for edit in edits if not edit.is_in(version)]
        ready = [edit.dot for edit in pending if _includes(version, edit.seen)]
        if not ready:
            return version

        version = _maximum([*version.items(), *ready])


def _includes(version: VersionVector, other: VersionVector) -> bool:
    return all(counter <= version.get(device, 0) for device, counter in other.items())


def _maximum(dots: Iterable[Dot]) -> VersionVector:
    return dict(sorted(dots))  # Each device's highest counter comes last, and replaces the others.


def _sort_key(edit: Edit) -> tuple[Dot, str, int]:
    return edit.dot, edit.sku, edit.quantity
