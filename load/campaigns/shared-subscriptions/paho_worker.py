"""A worker of a shared subscription that uses Paho, and moves to the next node when it loses its connection.

Its only argument is a `WorkerPlan` of workers.ts, as JSON. All workers append to one file, which therefore has the
messages in their order of arrival. Paho acknowledges a message only after it has been written there.
"""
import itertools
import json
import os
import sys
import time

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

plan = json.loads(sys.argv[1])
arrivals = os.open(plan["file"], os.O_WRONLY | os.O_APPEND)

if plan["level"] == 5:
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, plan["name"], protocol=mqtt.MQTTv5)
    properties = Properties(PacketTypes.CONNECT)
    properties.SessionExpiryInterval = 3600
    if "receiveMaximum" in plan:
        properties.ReceiveMaximum = plan["receiveMaximum"]
    options = {"clean_start": False, "properties": properties}
else:
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, plan["name"], clean_session=False)
    options = {}


def on_message(_client, _data, message):
    payload = message.payload.decode()
    if payload == plan.get("crashesOn"):
        os._exit(1)
    os.write(arrivals, f"{plan['name']} {message.topic} {payload}\n".encode())


client.on_connect = lambda *_: client.subscribe(plan["filter"], 1)
client.on_subscribe = lambda *_: print("subscribed", flush=True)
client.on_message = on_message

for node in itertools.cycle(plan["nodes"]):
    if "accountFile" in plan:
        with open(plan["accountFile"], encoding="utf-8") as file:
            account = json.load(file)
        client.username_pw_set(account["name"], account["password"])
    try:
        client.connect(node["host"], node["port"], **options)
        while client.loop() == mqtt.MQTT_ERR_SUCCESS:
            pass
    except OSError:
        pass
    time.sleep(0.1)
