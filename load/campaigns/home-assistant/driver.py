"""Runs the core of Home Assistant with its MQTT integration alone: `driver.py CONFIG_DIRECTORY BROKER_PORT`.

Home Assistant's own start also loads analytics and network discovery, so this script sets up the core by itself. It
reads requests from standard input, and writes answers and log records to standard output, one JSON object a line.
"""

import asyncio
import json
import logging
import os
import socket
import sys
import threading
import warnings
from pathlib import Path

# This library of Home Assistant's cloud service warns as it is imported, which has nothing to do with MQTT.
warnings.filterwarnings("ignore", module="acme")

DIRECTORY, BROKER = sys.argv[1], ("127.0.0.1", int(sys.argv[2]))
# The integrations that may run: the two that are driven, and the kinds of entity that the devices have.
ALLOWED = {"homeassistant", "mqtt", "sensor", "switch", "button"}
# MQTT depends on these for uploads of certificates. `http` would listen on every address, so both only count as loaded.
LEFT_OUT = {"http", "file_upload"}

output_lock = threading.Lock()


def say(**fields):
    with output_lock:
        print(json.dumps(fields), flush=True)


# The loopback ports that this process listens on. Paho makes a pair of sockets by connecting to such a port.
listeners = []


def is_own(address):
    return any(one.fileno() >= 0 and one.getsockname() == address for one in listeners)


def is_allowed(event, args):
    match event:
        case "socket.bind":
            if args[1] == (BROKER[0], 0):
                listeners.append(args[0])
                return True
            # Paho binds its connection to no address in particular, and urllib3 binds to see whether there is IPv6.
            return args[1] in (("", 0), ("::1", 0))
        case "socket.connect":
            return args[1] == BROKER or is_own(args[1])
        case "socket.sendto" | "socket.sendmsg":
            return args[1] is None
        case "socket.getaddrinfo" | "socket.gethostbyname" | "socket.gethostbyaddr":
            return args[0] == BROKER[0]
        case "socket.getnameinfo":
            return False
    return True


def guard(event, args):
    """Python calls this before each use of a socket. A refusal is also reported, as Home Assistant may swallow it."""
    if not is_allowed(event, args):
        what = f"{event} {[one for one in args if not isinstance(one, socket.socket)]}"
        say(problem=f"refused {what}")
        raise PermissionError(f"this campaign allows only {BROKER}, not {what}")


sys.addaudithook(guard)

# These come after the guard, since an import can open sockets too.
from homeassistant import bootstrap, config, config_entries, const, core, core_config, loader, setup
from homeassistant.components import mqtt
from homeassistant.data_entry_flow import FlowResultType
from homeassistant.helpers import device_registry, issue_registry


class Reporter(logging.Handler):
    def emit(self, record):
        say(log=self.format(record))


def field_keys():
    """For each label of the form, the section and the key of its field."""
    texts = json.loads((Path(mqtt.__file__).parent / "translations" / "en.json").read_text(encoding="utf-8"))
    form = texts["config"]["step"]["broker"]
    other = {label: ("other_settings", key) for key, label in form["sections"]["other_settings"]["data"].items()}
    return other | {label: (None, key) for key, label in form["data"].items()}


class Driver:
    """Each public method is a request."""

    def __init__(self, hass):
        self.hass = hass
        self.counts = {}

    async def connect(self, fields):
        """Fills in the integration's form, as a user does. Returns the form's errors."""
        form = {"other_settings": {"set_client_cert": False, "set_ca_cert": "off"}}
        keys = field_keys()
        for label, value in fields.items():
            section, key = keys[label]
            (form[section] if section else form)[key] = value
        flows = self.hass.config_entries.flow
        flow = await flows.async_init("mqtt", context={"source": config_entries.SOURCE_USER})
        await flows.async_configure(flow["flow_id"], {"next_step_id": "broker"})
        result = await flows.async_configure(flow["flow_id"], form)
        if result["type"] is FlowResultType.CREATE_ENTRY:
            return []
        flows.async_abort(flow["flow_id"])
        return list(result["errors"].values())

    async def can_dial(self, port):
        try:
            socket.create_connection((BROKER[0], port)).close()
        except PermissionError:
            return False
        return True

    async def states(self):
        return {state.entity_id: state.state for state in self.hass.states.async_all()}

    async def call(self, action, entities):
        await self.hass.services.async_call(*action.split("."), {"entity_id": entities}, blocking=True)

    async def listen(self, topics):
        """Counts the live messages of each filter, as the trigger of an automation would get them."""
        for topic in topics:
            self.counts[topic] = 0

            @core.callback
            def count(message):
                self.counts[message.subscribed_topic] += not message.retain

            subscribed = asyncio.Event()
            await mqtt.async_subscribe(self.hass, topic, count)
            forget = mqtt.async_on_subscribe_done(self.hass, topic, 0, subscribed.set)
            await subscribed.wait()
            forget()

    async def facts(self):
        entries = self.hass.config_entries.async_entries("mqtt")
        registry = device_registry.async_get(self.hass)
        devices = [device_registry.async_entries_for_config_entry(registry, one.entry_id) for one in entries]
        return {
            "integrations": sorted(loaded(self.hass)),
            "devices": sum(map(len, devices)),
            "repairs": sorted(name for domain, name in issue_registry.async_get(self.hass).issues if domain == "mqtt"),
            "counts": self.counts,
        }


def loaded(hass):
    return {name for name in hass.config.components if "." not in name} - LEFT_OUT


async def start():
    hass = core.HomeAssistant(DIRECTORY)
    hass.config.skip_pip = True
    loader.async_setup(hass)

    @core.callback
    def check_loaded(_event):
        if unwanted := loaded(hass) - ALLOWED:
            say(problem=f"loaded {sorted(unwanted)}, which must not run")
            os._exit(1)

    hass.bus.async_listen(const.EVENT_COMPONENT_LOADED, check_loaded)
    settings = await config.async_hass_config_yaml(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, settings)
    await loader.async_get_custom_components(hass)
    if not await bootstrap.async_load_base_functionality(hass):
        raise RuntimeError("the registries did not load")
    for name in LEFT_OUT:
        hass.config.components.add(name)
    if not await setup.async_setup_component(hass, "homeassistant", settings):
        raise RuntimeError("the integration homeassistant did not start")
    await core_config.async_process_ha_core_config(hass, {})
    # As in a normal start. Without an entry, the form sets up the integration.
    if hass.config_entries.async_entries("mqtt") and not await setup.async_setup_component(hass, "mqtt", settings):
        raise RuntimeError("the integration mqtt did not start")
    await hass.async_start()
    return hass


async def main():
    logging.basicConfig(level=logging.WARNING, handlers=[Reporter()], format="%(asctime)s %(levelname)s %(message)s")
    hass = await start()
    driver = Driver(hass)
    say(started=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request = json.loads(line)
        if request["name"] == "stop":
            break
        try:
            say(id=request["id"], answer=await getattr(driver, request["name"])(**request["args"]))
        except Exception as error:
            say(id=request["id"], error=repr(error))
    await hass.async_stop()


asyncio.run(main())
