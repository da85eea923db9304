"""The whole contract suite with a new participant. The stage `participant` runs it."""

from pathlib import Path

from tests.new_participant.shop_copy import EDIT, GENERATE, TEST, ShopCopy


def test_the_whole_contract_suite_passes_with_a_new_participant(tmp_path: Path) -> None:
    print(ShopCopy(tmp_path).run(GENERATE + EDIT + TEST))
