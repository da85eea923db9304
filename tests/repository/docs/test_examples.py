"""Tests that run the short examples of the documents. test_code_blocks.py compares the pages with this file."""

from pathlib import Path

from dockyard_cli.remote_deployment import RemoteDeployment
from tests.repository.docs.file_copies import read_block


def test_the_example_of_a_target_file_loads(tmp_path: Path) -> None:
    (tmp_path / "target.json").write_text(read_block("docs/operate/deployment.md", "json"))
    deployment = RemoteDeployment.from_file(tmp_path / "target.json")
    assert deployment.urls == {
        "order": "http://shop.example:8101"
    } and deployment.admin_urls.keys() == {"order"}
