"""Image build step that puts /srv on the import path and registers Dockyard's package name and version."""

import site
import tomllib
from pathlib import Path

project = tomllib.loads(Path(__file__).with_name("pyproject.toml").read_text())["project"]
packages = Path(site.getsitepackages()[0])
(packages / "dockyard.pth").write_text("/srv\n")
dist_info = packages / f"dockyard-{project['version']}.dist-info"
dist_info.mkdir()
(dist_info / "METADATA").write_text(f"Metadata-Version: 2.4\nName: dockyard\nVersion: {project['version']}\n")
