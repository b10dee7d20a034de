"""An ordinary MQTT 5 responder with a kept session. It prints each command with the time at which it came."""
import sys
import time

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

host, port, topic = sys.argv[1:]


def answer(client, _userdata, request):
    print("got", request.payload.decode(), round(time.time() * 1000), flush=True)
    properties = Properties(PacketTypes.PUBLISH)
    properties.CorrelationData = request.properties.CorrelationData
    client.publish(request.properties.ResponseTopic, b"done " + request.payload, qos=1, properties=properties)


device = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id="device", protocol=mqtt.MQTTv5)
device.on_connect = lambda client, *_: client.subscribe(topic, qos=1)
device.on_subscribe = lambda *_: print("subscribed", flush=True)
device.on_message = answer
device.reconnect_delay_set(1, 1)
session = Properties(PacketTypes.CONNECT)
session.SessionExpiryInterval = 3600
device.connect(host, int(port), clean_start=False, properties=session)
device.loop_forever()
