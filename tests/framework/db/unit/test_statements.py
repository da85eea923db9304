"""Tests of which statements let the invocations of a group go on sharing their session."""

import pytest

from dockyard.db.statements import only_uses_rows


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO lines (sku) SELECT p0 FROM (VALUES ($1, 0), ($2, 1)) AS imp_sen(p0, sen_counter)",
        "UPDATE lines SET price=$1::NUMERIC(10, 2) WHERE lines.id = $2::INTEGER",
    ],
)
def test_an_alias_or_a_type_is_no_function(sql):
    assert only_uses_rows(sql)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT set_config('app.tenant', $1::VARCHAR(20), false) AS tenant",
        "SELECT p0 FROM (VALUES (choose_tenant($1))) AS imp_sen(p0)",
        'SELECT $1::NUMERIC(10, 2) AS price, "Choose"()',
        "SET app.tenant = 'acme'",
    ],
)
def test_a_function_or_another_command_may_change_a_setting(sql):
    assert not only_uses_rows(sql)
