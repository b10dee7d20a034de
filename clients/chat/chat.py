#!/usr/bin/env python3
"""The chat from Python: python3 chat.py ROOM NAME [HOST:PORT ...]   (pip install paho-mqtt)
Logs in as JANGADA_USER, or else NAME, with JANGADA_PASSWORD or JANGADA_TOKEN."""
import contextlib, json, os, sys, uuid
import paho.mqtt.client as mqtt
room, name = sys.argv[1:3] if len(sys.argv) > 2 else sys.exit(__doc__)
nodes = [node.split(":") for node in sys.argv[3:] or ["127.0.0.1:1883"]]
said, here = f"chat/{room}/said", f"chat/{room}/here/{name}"

def refused(why):
    print(why, file=sys.stderr, flush=True)
    os._exit(1)  # Exit the whole process, because the main thread is blocked on stdin.

def subscribed(client, _, mid, reasons, properties):
    if reasons[0].is_failure:
        refused(f"the node refuses {said}: ask for read and write on chat/{room}/#")

def connected(client, _, flags, reason, properties):
    if reason.value in (0x86, 0x87):  # The CONNACK codes "Bad User Name or Password" and "Not authorized".
        refused(f"{reason}: set JANGADA_PASSWORD or JANGADA_TOKEN of a user who may write chat/{room}/#")
    client.subscribe(said, qos=1)
    client.publish(here, "here", qos=1, retain=True)

def heard(client, _, message):
    with contextlib.suppress(Exception):  # Ignore payloads that are not chat messages.
        line = "{from}: {text}".format_map(json.loads(message.payload))
        print("".join(c if c.isprintable() else " " for c in line), flush=True)

def lost(client, *_):
    nodes.append(nodes.pop(0))  # Rotate the list, so that the client reconnects to the next node.
    client.connect_async(nodes[0][0], int(nodes[0][1]))

client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, f"chat-py-{name}", clean_session=False)
client.on_connect, client.on_message, client.on_disconnect = connected, heard, lost
client.on_subscribe = subscribed
if secret := os.environ.get("JANGADA_PASSWORD") or os.environ.get("JANGADA_TOKEN", "").strip():
    client.username_pw_set(os.environ.get("JANGADA_USER") or name, secret)
client.will_set(here, "", qos=1, retain=True)
client.connect(nodes[0][0], int(nodes[0][1]))
client.loop_start()
with contextlib.suppress(KeyboardInterrupt):
    for line in sys.stdin:
        client.publish(said, json.dumps({"id": uuid.uuid4().hex, "from": name, "text": line.strip()}), qos=1)
client.publish(here, "", qos=1, retain=True).wait_for_publish(5)
