<%
    summary = " ".join(message.replace("\\", "/").replace('"', "'").split()).rstrip(".")
%>\
"""${summary[:1].upper()}${summary[1:]}."""

import sqlalchemy as sa
from alembic import op
${imports or ""}

revision = "${up_revision}"
down_revision = ${repr(down_revision).replace("'", '"')}
# If this migration removes something that earlier code needs, name the oldest revision whose code still works:
# oldest_code = "${up_revision}"


def upgrade() -> None:
    ${upgrades or "pass"}
