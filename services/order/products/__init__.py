"""The local copies of inventory's products and stock."""
