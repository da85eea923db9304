"""The limits of the shop's REST APIs. They are stricter than the defaults, because its requests are small."""

from dockyard.http import JsonLimits

APP_OPTIONS = {"max_body_size": 64 * 1024, "redirect_slashes": False}
# No request has 32 fields in an object. One with 1,000 items that each contain an object has 2,001 objects.
JSON_LIMITS = JsonLimits(max_keys=32, max_objects=2_500)
