-- One row for each step of a distributed transaction. All requests of a step have the same key.
CREATE TABLE barrier (
    key        text PRIMARY KEY,
    state      text NOT NULL DEFAULT 'new',
    updated_at timestamptz NOT NULL DEFAULT now()
);

-- What an operation does in each state. A request that has no row here is refused.
CREATE TABLE barrier_rule (
    operation  text,
    old_state  text,
    new_state  text NOT NULL,
    has_effect boolean NOT NULL,
    PRIMARY KEY (operation, old_state)
);

INSERT INTO barrier_rule VALUES
    -- The first request of each operation has the effect.
    ('execute',    'new',       'done',      true),
    ('compensate', 'done',      'cancelled', true),
    ('try',        'new',       'held',      true),
    ('confirm',    'held',      'done',      true),
    ('cancel',     'held',      'cancelled', true),

    -- A duplicate succeeds, and changes nothing.
    ('execute',    'done',      'done',      false),
    ('compensate', 'cancelled', 'cancelled', false),
    ('try',        'held',      'held',      false),
    ('try',        'done',      'done',      false),
    ('confirm',    'done',      'done',      false),
    ('cancel',     'cancelled', 'cancelled', false),

    -- The action has not arrived. Without the new state, it would take effect when it does.
    ('compensate', 'new',       'cancelled', false),
    ('cancel',     'new',       'cancelled', false),

    -- The action was rejected, so there is nothing to reverse.
    ('compensate', 'rejected',  'rejected',  false),
    ('cancel',     'rejected',  'rejected',  false);
