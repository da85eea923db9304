"""The checks and the execution of an application's handlers: each in a transaction, with a timeout.

* `executor`: claims an invocation's key, runs it, stores its result, and repeats it after a conflict. Start here.
* `connection_limits`: decides which invocation gets a database connection.
* `ticket`: how long an invocation may wait.
* `keyed_locks`: the queues of invocations that need the same key or row.
* `setbacks`: the locks that help an invocation which keeps losing conflicts.
* `invocations`: calls the handlers of one transaction, and discards the writes of those that refuse.
* `watchdog`: calls one function, with its timeout.
* `handler_timer`: that timeout, which leaves out the waits for locks.
* `group_commit`: several invocations in one transaction, for a handler that asks for it.
* `signatures`: checks a function where it is declared.
"""
