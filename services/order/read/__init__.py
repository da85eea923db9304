"""The read side of CQRS: a projection fills the read model, and queries read it."""
