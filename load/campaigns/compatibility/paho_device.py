"""A device that publishes with Paho, and disconnects once every publish has completed.

Its only argument is an `Upload` of uploaders.ts, as JSON.
"""
import json
import sys
import threading

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

upload = json.loads(sys.argv[1])
connected = threading.Event()
completed = threading.Semaphore(0)

client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, upload["clientId"], protocol=mqtt.MQTTv5)
client.username_pw_set(upload["account"]["name"], upload["account"]["password"])
client.on_connect = lambda *_: connected.set()
client.on_publish = lambda *_: completed.release()
if "inFlightMax" in upload:
    client.max_inflight_messages_set(upload["inFlightMax"])
properties = Properties(PacketTypes.CONNECT)
properties.SessionExpiryInterval = 3600
client.connect(upload["address"]["host"], upload["address"]["port"], clean_start=False, properties=properties)
client.loop_start()
connected.wait()

publishes = [(payload, batch["qos"]) for batch in upload["batches"] for payload in batch["payloads"]]
for payload, qos in publishes:
    client.publish(upload["topic"], payload, qos)
for _ in publishes:
    completed.acquire()
client.disconnect()
client.loop_stop()
