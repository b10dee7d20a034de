/**
 * The steps that the k6 scenarios share. Their variables are in docs/operations/measuring.md. Stock k6 returns a response only
 * once it has ended, so a run deletes its topic to end the streams, and checks each stream afterwards.
 */
import { check, fail, sleep } from "k6";
import encoding from "k6/encoding";
import http from "k6/http";
import { Counter } from "k6/metrics";

export function setting(name, fallback) {
  const value = Number(__ENV[name] || fallback);
  if (!Number.isInteger(value) || value < 1)
    fail(`${name} must be a whole number from 1, not "${__ENV[name]}"`);
  return value;
}

function login({ JANGADA_TOKEN: token, JANGADA_USER: user, JANGADA_PASSWORD: password = "" }) {
  if (token) return { Authorization: `Bearer ${token}` };
  return user ? { Authorization: `Basic ${encoding.b64encode(`${user}:${password}`)}` } : {};
}

const BASE = (__ENV.JANGADA_URL || fail("set JANGADA_URL to the node's HTTP address")).replace(/\/+$/, "");
const LOGIN = login(__ENV);
const PAYLOAD = "x".repeat(setting("BYTES", 100));
export const DURATION = setting("DURATION", 30);
/** Seconds for the streams to connect before the load, and to catch up after it. */
const GRACE = setting("GRACE", 3);
const publishes = new Counter("publishes");
const deliveries = new Counter("deliveries");
const wholeStreams = new Counter("whole_streams");

export const common = {
  summaryTrendStats: ["p(50)", "p(99)", "max"],
  thresholds: {
    checks: ["rate==1"],
    publishes: ["count>0"],
    "http_req_duration{name:publish}": [`p(99)<${setting("P99_MS", 250)}`],
  },
};

/** The options of a run with open streams and a fixed rate of publishes. */
export function withStreams(streams, rate, publishers) {
  const once = { executor: "per-vu-iterations", maxDuration: `${DURATION + 3 * GRACE + 30}s` };
  return {
    ...common,
    thresholds: {
      ...common.thresholds,
      publishes: [`count>=${Math.ceil(0.95 * rate * DURATION)}`],
      whole_streams: [`count==${streams}`],
    },
    scenarios: {
      listen: { ...once, exec: "listen", vus: streams },
      publish: {
        executor: "constant-arrival-rate",
        exec: "publish",
        rate,
        preAllocatedVUs: publishers,
        startTime: `${GRACE}s`,
        duration: `${DURATION}s`,
        gracefulStop: `${GRACE}s`,
      },
      finish: { ...once, exec: "finish", startTime: `${DURATION + 2 * GRACE}s` },
    },
  };
}

function post(topic, body, name) {
  return http.post(`${topic}/messages`, body, {
    headers: { ...LOGIN, "Content-Type": "text/plain" },
    tags: { name },
  });
}

function demand(answer, step) {
  if (answer.status >= 200 && answer.status < 300) return answer;
  return fail(`${step}: ${answer.body || answer.error}`);
}

/** Creates a new topic and returns its URL. A wrong address or wrong credentials abort the run here. */
export function setup() {
  const topic = `${BASE}/topics/${encodeURIComponent(`bench/k6-${Math.random().toString(36).slice(2)}`)}`;
  demand(post(topic, "first", "setup"), "the first publish failed");
  return topic;
}

/** Also checks the permission to delete topics, without which the streams would never end. */
export function setupStreams() {
  demand(http.del(setup(), null, { headers: LOGIN }), "this scenario needs a login in @admins");
  return setup();
}

export function publish(topic) {
  const isAnswered = check(post(topic, PAYLOAD, "publish"), {
    "publish is acknowledged": ({ status }) => status === 201,
  });
  publishes.add(isAnswered ? 1 : 0);
}

export function listen(topic) {
  const params = { headers: LOGIN, tags: { name: "stream" }, timeout: `${DURATION + 3 * GRACE + 20}s` };
  const body = http.get(`${topic}/stream?from=earliest&format=json`, params).body || "";
  const offsets = body
    .split('"offset":')
    .slice(1)
    .map((rest) => Number.parseInt(rest, 10));
  const isWhole = check(offsets, {
    "stream has each message once and in order": (all) => all.every((offset, at) => offset === at),
    "stream reaches the last message": () => body.includes('"payload":"last"'),
  });
  deliveries.add(offsets.length);
  wholeStreams.add(isWhole ? 1 : 0);
}

export function finish(topic) {
  post(topic, "last", "finish");
  sleep(GRACE);
  teardown(topic);
}

export function teardown(topic) {
  const responseCallback = http.expectedStatuses({ min: 200, max: 299 }, 404);
  const answer = http.del(topic, null, { headers: LOGIN, responseCallback });
  if (answer.error_code !== 0 && answer.status !== 404)
    console.warn(`${topic} stays: ${answer.body || answer.error}`);
}
