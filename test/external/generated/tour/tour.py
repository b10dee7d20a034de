"""Uses a client from openapi-python-client. Takes a node's address, a user and a password."""

import json
import sys
from base64 import b64decode
from io import BytesIO

from jangada import Client, models
from jangada.api.consumers import ack, change_consumer, pull, put_consumer, show_consumer
from jangada.api.messages import history, publish, request, retained, retained_payload, series, transact
from jangada.api.operations import overview
from jangada.types import File

url, user, password = sys.argv[1:]
client = Client(url, httpx_args={"auth": (user, password)}, raise_on_unexpected_status=True)


def typed(kind, answer):
    assert isinstance(answer, kind), answer
    return answer


def reading(celsius):
    return models.JsonPayload.from_dict({"celsius": celsius})


# Publishing and reading.
first = typed(models.Published, publish.sync("hall/a", client=client, body=reading(20), jangada_user_property="a=b"))
publish.sync("hall/a", client=client, body=File(BytesIO("héllo".encode())))
publish.sync("hall/a", client=client, body=File(BytesIO(b"\x00\xff")), retained=True)
text = models.TransactionMessage(topic="hall/a", payload="hi", content_type="text/plain")
typed(models.Committed, transact.sync(client=client, body=models.Transaction(publish=[text])))
as_json, as_text, as_bytes, with_type = history.sync("hall/a", client=client).messages
assert (as_json.id, as_json.content_type, json.loads(as_json.payload)) == (first.id, "application/json", {"celsius": 20})
assert as_json.user_properties == [["a", "b"]]
assert as_text.payload == "héllo"
assert b64decode(as_bytes.payload_base_64) == b"\x00\xff"
assert (with_type.payload, with_type.content_type) == ("hi", "text/plain")
assert retained_payload.sync("hall/a", client=client).payload.read() == b"\x00\xff"
typed(models.Delayed, publish.sync("hall/a", client=client, body=reading(1), delay="1h"))

# A conditional write.
version = typed(models.Envelope, retained.sync("hall/a", client=client)).id
won = typed(models.Published, publish.sync("hall/a", client=client, body=reading(21), retain=True, if_match=version))
lost = typed(models.Problem, publish.sync("hall/a", client=client, body=reading(22), retain=True, if_match=version))
assert (lost.status, lost.code, lost.version) == (412, models.ProblemCode.PRECONDITION_FAILED, won.id)

# A request to a device, and its reply.
reply = typed(File, request.sync("devices/7/echo", client=client, body=reading(5), timeout=90))
assert json.load(reply.payload) == {"got": {"celsius": 5}}

# Jobs. Updating one consumer setting must leave the others unchanged.
put_consumer.sync("work", client=client, body=models.ConsumerSettings(filters=["jobs/#"], max_attempts=9))
assert change_consumer.sync("work", client=client, body=models.ConsumerChange(paused=False)).max_attempts == 9
for celsius in (1, 16777217.5):
    publish.sync("jobs/a", client=client, body=reading(celsius))
good, bad = typed(models.Pulled, pull.sync("work", client=client, max_=2, wait=30)).messages
failure = models.JobFailure(receipt=bad.receipt, reason="too hot", after_seconds=3600)
assert ack.sync("work", client=client, body=models.Acknowledgement(done=[good.receipt], retry=[failure])).stale == []
consumer = show_consumer.sync("work", client=client)
assert (consumer.done, consumer.last_error.message) == (1, "too hot")

# A time series. Its two readings may fall into different buckets.
points = typed(models.Series, series.sync("jobs/a", client=client, field="celsius", step="1h")).points
assert (sum(point.count for point in points), points[-1].last) == (2, 16777217.5)

typed(models.Overview, overview.sync(client=client))
