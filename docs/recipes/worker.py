"""A worker for the consumer `jobs`. It extends its lease, retries during an outage, and finishes its job on SIGTERM."""
import base64, http.client, json, signal, threading, time, traceback, urllib.error, urllib.request

URL = "http://127.0.0.1:8080/consumers/jobs/"
HEADERS = {"Content-Type": "application/json"}  # With users, add "Authorization".

def work(topic, payload, lost):
    """If this raises, the job comes again. Long work should end once lost.is_set()."""
    print(topic, payload.decode(), flush=True)

def post(path, body, timeout, until=None):
    """Repeats the request while the node is away. Returns None once the event `until` is set."""
    while not (until and until.is_set()):
        request = urllib.request.Request(URL + path, json.dumps(body).encode(), HEADERS)
        try:
            with urllib.request.urlopen(request, timeout=timeout) as answer:
                return json.load(answer)
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, urllib.error.HTTPError) and error.code < 500 and error.code not in (408, 429):
                raise SystemExit(f"{path}: {error.read().decode()}")
        time.sleep(0.25)

def extend(receipt, every, finished, lost):
    try:
        while not finished.wait(every):
            answer = post("ack", {"extend": [receipt]}, max(every, 1), finished)
            if answer and answer["stale"]:
                return
    finally:
        lost.set()

def run(job, lease):
    receipt, finished, lost = job["receipt"], threading.Event(), threading.Event()
    threading.Thread(target=extend, args=(receipt, lease / 3, finished, lost), daemon=True).start()
    try:
        payload = job["payload"].encode() if "payload" in job else base64.b64decode(job["payloadBase64"])
        work(job["topic"], payload, lost)
        outcome = {"done": [receipt]}
    except Exception as error:
        traceback.print_exc()
        outcome = {"retry": [{"receipt": receipt, "reason": repr(error)[:500]}]}
    post("ack", outcome, 10)
    finished.set()

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
while pulled := post("pull?wait=5", {}, 15, stopping):
    for job in pulled["messages"]:
        run(job, pulled["ackWaitSeconds"])
