from dockyard.telemetry import metrics, names


def _name_constants() -> dict[str, str]:
    return {name: value for name, value in vars(names).items() if name.isupper()}


def test_registered_metrics_match_the_name_constants() -> None:
    registered = {
        family.name for family in metrics.REGISTRY.collect() if family.name.startswith("dockyard")
    }
    assert registered >= {
        value for name, value in _name_constants().items() if name.startswith("METRIC_")
    }


def test_names_are_unique() -> None:
    values = list(_name_constants().values())
    assert sorted(values) == sorted(set(values))


def test_metrics_render_in_prometheus_text_format() -> None:
    metrics.BATCH_SIZE.labels("test batch").observe(3)
    rendered = metrics.render().decode()
    assert 'dockyard_batch_size_bucket{batch="test batch",le="1.0"} 0.0' in rendered
    assert 'dockyard_batch_size_bucket{batch="test batch",le="4.0"} 1.0' in rendered
    assert "process_resident_memory_bytes" in rendered
