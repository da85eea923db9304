"""Coordination of a service's replicas with leases, fencing tokens and consistent hashing.

`Service.coordinator` uses it to divide sagas among replicas, and needs no code for that. A background task can use
`service.context.membership` to avoid doing the same work on every replica:

```python
if service.context.membership.is_leader("reminders"):
    await send_reminders()
```

Leadership is a hint: two replicas can briefly both have it, and every replica has it in a service without a
coordinator. The work must therefore be idempotent. The setting `lease_seconds` configures leases.
"""
