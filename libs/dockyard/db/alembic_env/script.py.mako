"""${message.replace("\\", "\\\\").replace('"', '\\"')}"""

import sqlalchemy as sa
from alembic import op
${imports or ""}

revision = "${up_revision}"
down_revision = ${f'"{down_revision}"' if down_revision else None}
# If this migration removes something that earlier code needs, name the oldest revision whose code still works:
# oldest_code = "${up_revision}"


def upgrade() -> None:
    ${upgrades or "pass"}
