"""What services count themselves, as Prometheus reads it: read before and after a load, the difference is its own."""

import asyncio
from collections.abc import Callable, Mapping

import httpx
from prometheus_client.parser import text_string_to_metric_families

from dockyard.client_tls import tls_verify
from libs.kernel.errors import UnavailableError

SCRAPE_TIMEOUT_SECONDS = 10.0


async def scrape_metrics(admin_urls: Mapping[str, str]) -> Mapping[str, str]:
    """The metrics of each of these services now. Raises Unavailable."""
    trusted = tls_verify(next(iter(admin_urls.values()), ""))
    async with httpx.AsyncClient(timeout=SCRAPE_TIMEOUT_SECONDS, trust_env=False, verify=trusted) as client:
        responses = await asyncio.gather(*(_scrape(client, name, url) for name, url in admin_urls.items()))
    return dict(zip(admin_urls, responses, strict=True))


async def _scrape(client: httpx.AsyncClient, name: str, url: str) -> str:
    try:
        return (await client.get(f"{url}/metrics")).raise_for_status().text
    except httpx.HTTPError as error:
        raise UnavailableError(f"the metrics of {name} cannot be read: {error!r}") from error


def sum_counter(
    metrics: str, counter: str, label_filter: Callable[[Mapping[str, str]], bool] = lambda _: True
) -> float:
    """A counter of a service: the sum over all labels that count."""
    return sum(
        sample.value
        for family in text_string_to_metric_families(metrics)
        for sample in family.samples
        if sample.name == f"{counter}_total" and label_filter(sample.labels)
    )
