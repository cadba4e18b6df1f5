"""One run of Home Assistant's core with only the recorder. The argument counts the earlier runs."""

import asyncio
import logging
import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

from homeassistant import bootstrap, config_entries, core, loader, setup
from homeassistant.components.recorder import get_instance, history, statistics, system_health
from homeassistant.helpers.recorder import async_initialize_recorder

SENSOR, METER = "sensor.cellar", "meter:gas"
START = datetime(2024, 3, 1, tzinfo=UTC)


async def start():
    hass = core.HomeAssistant(str(Path.cwd()))
    hass.config.skip_pip = True
    loader.async_setup(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, {})
    await bootstrap.async_load_base_functionality(hass)
    async_initialize_recorder(hass)
    assert await setup.async_setup_component(hass, "recorder", {"recorder": {"db_url": os.environ["SQLALCHEMY_URL"]}})
    await hass.async_start()
    await get_instance(hass).async_recorder_ready.wait()
    return hass


async def read(hass, function, *arguments):
    await hass.async_block_till_done()
    await hass.async_add_executor_job(get_instance(hass).block_till_done)
    await get_instance(hass).async_block_till_done()
    return await get_instance(hass).async_add_executor_job(function, hass, *arguments)


async def states_since(hass, time):
    found = await read(hass, history.get_significant_states, time, None, [SENSOR])
    return [int(state.state) for state in found.get(SENSOR, ())]


async def use(hass, run):
    hours = range(24 * run, 24 * run + 24)
    for hour in hours:
        hass.states.async_set(SENSOR, str(hour), {"unit_of_measurement": "°C", "friendly_name": "Cellar 🍷"})
        hass.bus.async_fire("door_opened", {"hour": hour})
    assert await states_since(hass, START) == list(range(hours.stop))
    assert await states_since(hass, datetime.now(UTC)) == [hours[-1]]

    meter = {"source": "meter", "statistic_id": METER, "name": "Gas", "has_sum": True, "mean_type": 1}
    rows = [{"start": START + timedelta(hours=hour), "sum": hour + 1, "mean": 0.5} for hour in hours]
    statistics.async_add_external_statistics(hass, meter | {"unit_of_measurement": "m³", "unit_class": "volume"}, rows)
    days = await read(hass, statistics.statistics_during_period, START, None, {METER}, "day", None, {"change"})
    assert [day["change"] for day in days[METER]] == [24] * (run + 1)
    total = await read(hass, statistics.statistic_during_period, None, None, METER, {"mean", "change"}, None)
    assert total == {"mean": 0.5, "change": hours.stop}
    assert "estimated_db_size" in await system_health.system_health_info(hass)

    if run == 2:
        await hass.services.async_call("recorder", "purge", {"keep_days": 0, "repack": True}, blocking=True)
        await states_since(hass, START)  # The purge queues its second step behind this read.
        assert await states_since(hass, START) == []


async def main():
    hass = await start()
    try:
        await use(hass, int(sys.argv[1]))
    finally:
        await hass.async_stop()


logging.basicConfig()
asyncio.run(main())
