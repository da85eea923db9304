"""The stored steps of each saga version, which decide whether a replica may start and which sagas it may run.

Each saga's row has the hash of the steps that it started with, and the table `saga_versions` has the steps for each
hash. The rows of `saga_versions` never change, so a replica reads them only at startup. See ADR 16.
"""

import hashlib
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from sqlalchemy import text

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Connection
from dockyard.errors import StartupError
from dockyard.participant.external.resolution import REMOVED_STEP_ATTRIBUTE
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import EXTERNAL, Decision
from dockyard.saga.declaration.description import StepDescription, describe_steps, find_differences
from dockyard.saga.log import decisions
from dockyard.saga.log.entries import AnyLogEntry, ForceClosed, Parked
from dockyard.saga.log.interface import PARKED, LogAppendRequest, LogRecord
from dockyard.saga.log.postgres import append_records
from dockyard.telemetry.logs import get_logger

ABANDONED = "its steps are no longer declared"

INSERT_VERSION = text(
    """
    INSERT INTO dockyard.saga_versions (saga, version, steps_hash, steps)
    VALUES (:saga, :version, :steps_hash, CAST(:steps AS text)::jsonb) ON CONFLICT DO NOTHING
    """
)
INSERT_RELEASE = text(
    "INSERT INTO dockyard.saga_releases (versions_hash) VALUES (:versions_hash) ON CONFLICT DO NOTHING"
)
# The conditions on `status` in these queries are those of the partial indexes.
SELECT_UNFINISHED = text(
    """
    SELECT saga, version, steps_hash, steps::text, total, parked, waiting, oldest_started_at
      FROM (SELECT saga, version, steps_hash, count(*) AS total, count(*) FILTER (WHERE status = 'parked') AS parked,
                   count(*) FILTER (WHERE status = 'waiting') AS waiting, min(started_at) AS oldest_started_at
              FROM dockyard.sagas WHERE status IN ('running', 'compensating') OR status = 'parked' OR status = 'waiting'
             GROUP BY saga, version, steps_hash) AS unfinished
      JOIN dockyard.saga_versions USING (saga, version, steps_hash)
     ORDER BY saga, version, oldest_started_at
    """
)
SELECT_LOG_ENDS = text(
    """
    SELECT saga_id, status, (SELECT coalesce(max(seq), 0) FROM dockyard.saga_log WHERE saga_id = sagas.saga_id)
      FROM dockyard.sagas
     WHERE (status IN ('running', 'compensating') OR status = 'parked' OR status = 'waiting')
       AND saga = :saga AND version = :version AND steps_hash = :steps_hash
    """
)
# No replica would finish these calls, and a call is not repeated after its saga's end. If a step's action certainly had
# no effect, its calls are dropped. The others become dead letters, which `CallResolver` recognises by their attribute.
PARK_CALLS_OF_REMOVED_STEPS = text(
    f"""
    WITH removed AS (
        SELECT job_id, bool_or(operation = 'do' AND attempts_in_doubt = 0 AND pending_until IS NULL)
                           OVER (PARTITION BY transaction_id, step) AS had_no_effect
          FROM dockyard.external_calls
         WHERE action <> ALL(:declared) AND action IN (
               SELECT declared_step->>'action' FROM dockyard.saga_versions, jsonb_array_elements(steps) AS declared_step
                WHERE declared_step->>'participant' = '{EXTERNAL}')
           AND NOT EXISTS (
               SELECT FROM dockyard.sagas WHERE status <> 'ended' AND (saga_id = transaction_id
                   OR saga_id > transaction_id || '/' AND saga_id < transaction_id || '0'))
    ), dropped AS (
        DELETE FROM dockyard.external_calls AS calls USING removed
         WHERE calls.job_id = removed.job_id AND had_no_effect RETURNING calls.job_id
    ), dropped_jobs AS (
        DELETE FROM dockyard.jobs USING dropped WHERE id = job_id
    )
    UPDATE dockyard.jobs
       SET parked = true, error = :error, scheduled_at = least(scheduled_at, now()),
           attributes = attributes || jsonb_build_object('{REMOVED_STEP_ATTRIBUTE}', true)
      FROM removed WHERE id = job_id AND NOT had_no_effect AND NOT (parked AND error = :error)
    RETURNING key
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*text_arrays("declared"))
REMOVED_STEP_ERROR = (
    "a release has removed this step, whose call may have taken effect: look it up in the outside system,"
    " undo it there if necessary, and use `dockyard dead-letters resolve`"
)

SagaVersion = tuple[str, int]

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class UnfinishedSagas:
    """The unfinished sagas that started with the same steps."""

    saga: str
    version: int
    steps_hash: str
    steps: Sequence[StepDescription]
    total: int
    parked: int
    waiting: int
    oldest_started_at: datetime


class DeclaredSagas:
    """A replica's saga definitions, by the steps that they can run.

    Args:
        sagas: The definitions by name and version.

    Attributes:
        sagas: The definitions by name and version. For a stored saga, use `find`.
        steps: The steps of each definition.
        hashes: The hash of those steps, which a new saga is stored with.
    """

    def __init__(self, sagas: Mapping[SagaVersion, CompiledSaga]) -> None:
        self.sagas = sagas
        self.steps = {key: describe_steps(saga.plan) for key, saga in sagas.items()}
        self.hashes = {key: _hash(steps) for key, steps in self.steps.items()}
        self._runnable = {(*key, steps_hash): sagas[key] for key, steps_hash in self.hashes.items()}

    def find(self, saga: str, version: int, steps_hash: str) -> CompiledSaga | None:
        """Return the definition with which a stored saga started, or None if this replica lacks it."""
        return self._runnable.get((saga, version, steps_hash))

    @property
    def runnable_keys(self) -> list[str]:
        """The values of `concat_ws(' ', saga, version, steps_hash)` for the sagas that this replica can run."""
        return [f"{saga} {version} {steps_hash}" for saga, version, steps_hash in self._runnable]

    def find_differences(self, unfinished: UnfinishedSagas) -> list[str]:
        """Return the reasons why this replica cannot run these sagas. There are none if it can."""
        key = unfinished.saga, unfinished.version
        if self.find(*key, unfinished.steps_hash):
            return []
        if key not in self.sagas:
            return ["the version is not declared"]
        return find_differences(unfinished.steps, self.steps[key]) or ["the steps have changed"]


async def register_sagas(
    context: FrameworkContext, sagas: Mapping[SagaVersion, CompiledSaga]
) -> DeclaredSagas:
    """Store the steps of a replica's sagas at startup, and check them against the unfinished sagas.

    Raises:
        StartupError: If the replica redefines or drops a version that has unfinished sagas. Nothing is stored then.
    """
    declared = DeclaredSagas(sagas)
    async with context.database.transaction() as connection:
        await _insert_versions(connection, declared)
        versions_hash = _hash(sorted(declared.hashes.items()))
        inserted_count = await connection.count(INSERT_RELEASE, {"versions_hash": versions_hash})
        is_new_release = inserted_count == 1

        all_unfinished = await list_unfinished(connection)
        problems = []
        for unfinished in all_unfinished:
            problem = _find_problem(
                declared, unfinished, all_unfinished, is_new_release=is_new_release
            )
            if problem and context.settings.abandon_changed_sagas:
                await _abandon(connection, unfinished, context.clock.now())
            elif problem:
                problems.append(problem)

        if problems:
            raise StartupError(
                f"{' '.join(problems)} Parked sagas count as unfinished: see `dockyard tx versions`."
                " To give up the sagas in local data instead, run `dockyard dev --abandon-sagas`"
            )

        await _park_calls_of_removed_steps(connection, declared)
    return declared


async def check_without_coordinator(context: FrameworkContext) -> None:
    """Check at startup that a service without a coordinator strands no saga.

    Raises:
        StartupError: If the release has removed the coordinator of unfinished sagas. A rollback only logs an error.
    """
    await register_sagas(context, {})

    async with context.database.read() as connection:
        for unfinished in await list_unfinished(connection):
            message = (
                "unfinished sagas need a coordinator, which this release lacks; declare it again"
            )
            log.error(message, extra={"saga": unfinished.saga, "count": unfinished.total})


async def list_unfinished(connection: Connection) -> list[UnfinishedSagas]:
    """Count the sagas that have not ended, by name, version and steps."""
    rows = await connection.execute(SELECT_UNFINISHED)
    return [
        UnfinishedSagas(saga, version, steps_hash, json.loads(steps), *numbers)
        for saga, version, steps_hash, steps, *numbers in rows
    ]


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


async def _insert_versions(connection: Connection, declared: DeclaredSagas) -> None:
    # Sorted, so that replicas that start together lock the rows in the same order.
    for (name, version), steps_hash in sorted(declared.hashes.items()):
        steps = json.dumps(declared.steps[name, version])
        await connection.execute(
            INSERT_VERSION,
            {"saga": name, "version": version, "steps_hash": steps_hash, "steps": steps},
        )


async def _park_calls_of_removed_steps(connection: Connection, declared: DeclaredSagas) -> None:
    actions = [step["action"] for steps in declared.steps.values() for step in steps]
    values = {"declared": actions, "error": REMOVED_STEP_ERROR}
    parked = await connection.execute(PARK_CALLS_OF_REMOVED_STEPS, values)

    for key in parked.column():
        log.error("job became a dead letter", extra={"key": key, "error": REMOVED_STEP_ERROR})


def _find_problem(
    declared: DeclaredSagas,
    unfinished: UnfinishedSagas,
    all_unfinished: Collection[UnfinishedSagas],
    *,
    is_new_release: bool,
) -> str:
    """Return the reason why these sagas prevent the replica's start, with the remedy, or an empty string."""
    name = unfinished.saga
    version = unfinished.version
    declared_versions = [number for saga, number in declared.sagas if saga == name]

    if (name, version) not in declared.sagas:
        # A missing name has no version to compare with. If this release has run before, a later one added the name.
        is_older = version < max(declared_versions) if declared_versions else is_new_release
        remedy = (
            "Keep it until they have ended:"
            " give the changed steps `since` or `until`, or pass its declaration too."
        )
        return f"{_describe(unfinished)}, but is no longer declared. {remedy}" if is_older else ""

    same_name = [other for other in all_unfinished if other.saga == name]
    # If sagas of two declarations of one version are unfinished, both must be able to start, or neither could.
    same_version = (other for other in same_name if other.version == version)
    if any(declared.find(name, version, other.steps_hash) for other in same_version):
        return ""

    next_version = max(*declared_versions, *(other.version for other in same_name)) + 1
    differences = "; ".join(declared.find_differences(unfinished))
    return (
        f"{_describe(unfinished)}, but is declared with other steps: {differences}."
        f" Declare the saga with `version={next_version}`, and give the changed steps `since` or `until`,"
        " or pass the old declaration to `service.coordinator` too."
    )


def _describe(unfinished: UnfinishedSagas) -> str:
    count = "1 unfinished saga" if unfinished.total == 1 else f"{unfinished.total} unfinished sagas"
    return f"Version {unfinished.version} of saga {unfinished.saga} has {count}"


async def _abandon(connection: Connection, unfinished: UnfinishedSagas, now: datetime) -> None:
    """Close sagas without running or compensating a step. An undecided saga is aborted, which releases its holds."""
    params = {
        "saga": unfinished.saga,
        "version": unfinished.version,
        "steps_hash": unfinished.steps_hash,
    }

    for saga_id, status, last_seq in await connection.execute(SELECT_LOG_ENDS, params):
        entries: list[AnyLogEntry] = [] if status == PARKED else [Parked(ABANDONED)]
        entries.append(ForceClosed("dockyard dev", ABANDONED))
        records = [LogRecord(seq, now, entry) for seq, entry in enumerate(entries, last_seq + 1)]

        await decisions.record(connection, {saga_id: Decision.ABORT})
        await append_records(connection, [LogAppendRequest(saga_id, records)])
        log.warning(
            "saga abandoned without compensation",
            extra={"saga_id": saga_id, "saga": unfinished.saga},
        )
