/** Tests both spellings of "retain", and unknown query parameters. */
import { once } from "node:events";
import { describe, expect, it, onTestFinished } from "vitest";
import { WebSocket } from "ws";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { postMessage } from "../../support/http-calls.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { StreamClient } from "../../support/stream-client.ts";

const HEADER = "jangada-unknown-parameters";

async function begin() {
  const lines: Record<string, unknown>[] = [];
  const clock = new ManualClock();
  const logger = { ...silentLogger, warn: (facts: object) => void lines.push({ ...facts }) };
  const host = await startHttpHost({ logger, clock, corsOrigins: ["https://app.example"] });
  onTestFinished(async () => {
    const closed = host.close();
    clock.advance(2_000);
    await closed;
  });
  const ask = async (line: string, headers: Record<string, string> = {}): Promise<Response> => {
    const [method = "", path] = line.split(" ");
    const body = method === "POST" ? '{"payload":"x"}' : null;
    const response = await fetch(`${host.url}${path}`, { method, headers, body });
    await response.body?.cancel();
    return response;
  };
  return { host, clock, lines, ask };
}

describe.each(["retain", "retained"])("?%s=true", (name) => {
  it.each(["messages", "records"])("retains a publish to /%s", async (part) => {
    const { host, ask, lines } = await begin();
    await ask(`POST /topics/a/${part}?${name}=true`);
    expect([host.broker.publishes[0]?.messages[0]?.retain, lines]).toEqual([true, []]);
  });

  it.each(["/topics/a/stream?", "/stream?topic=a&"])(
    "makes %s start with the retained message",
    async (path) => {
      const { host, ask, lines } = await begin();
      await postMessage(host.url, "a", "kept", "?retain=true");
      const stream = await StreamClient.open(`${host.url}${path}${name}=true`);
      await ask("POST /topics/a/messages");
      expect([(await stream.count(1)).data[0], lines]).toEqual([expect.stringContaining("kept"), []]);
      stream.close();
    },
  );
});

it("on a publish, ?retain wins over its alias ?retained, and an invalid ?retained is only reported in a header", async () => {
  const { host, ask } = await begin();
  await ask("POST /topics/a/messages?retain=false&retained=true");
  const { status, headers } = await ask("POST /topics/a/messages?retained=2");
  expect([status, headers.get(HEADER)]).toEqual([201, "retained; nearest=retain"]);
  expect(host.broker.publishes.map(({ messages }) => messages[0]?.retain)).toEqual([false, false]);
});

it.each([
  ["POST /topics/a/messages?ttl=5", 201, "ttl; nearest=expires"],
  [
    "POST /topic/messages?topic=a&expire=5&QoS=2&colour",
    201,
    "expire; nearest=expires, QoS; nearest=qos, colour",
  ],
  ["POST /topics/a/records?ttl=5&ttl=6", 201, "ttl; nearest=expires"],
  ["POST /topics/a/messages?qos=9&ttl=5", 400, "ttl; nearest=expires"],
  ["GET /topics/a/stream?start=earliest", 200, "start; nearest=from"],
  ["HEAD /stream?topic=a&fromat=json", 200, "fromat; nearest=format"],
  ["GET /topics?limt=1", 200, "limt; nearest=limit"],
  ["GET /healthz?%zz=%zz", 200, "%25zz"],
  ["GET /healthz?a%0D%0ASet-Cookie:+%C2%9B,;=1", 200, "a%0D%0ASet-Cookie%3A%20%C2%9B%2C%3B"],
  ["GET /healthz?constructor=1", 200, "constructor"],
  ["POST /topic/messages?topic=a?b&%71os=2&retained=%74rue&&", 201, null],
  ["GET /stream?topic=a&lastEventId=&last_event_id=&evs_preamble=true", 200, null],
  ["GET /topics?_=1&t=2&cb=3&nocache=4&cacheBuster=5&_dc=6&1700000000&0.25", 200, null],
  ["GET /session?id=a&consistency=local", 404, null],
  ["GET /?utm_source=mail", 200, null],
])("%s returns %i and reports the unknown parameters %j", async (line, status, named) => {
  const { ask, lines } = await begin();
  const response = await ask(line);
  expect([response.status, response.headers.get(HEADER)]).toEqual([status, named]);
  expect(lines).toHaveLength(named?.split(", ").length ?? 0);
});

it("every route reports an unknown query parameter, and never reports a documented one", async () => {
  const { host, ask } = await begin();
  type Paths = Record<string, Record<string, { parameters?: { name: string; in: string }[] }>>;
  const { paths } = (await (await fetch(`${host.url}/openapi.json`)).json()) as { paths: Paths };
  for (const [path, operations] of Object.entries(paths)) {
    for (const [method, { parameters = [] }] of Object.entries(operations)) {
      const known = parameters.filter((one) => one.in === "query").map(({ name }) => `${name}=true&`);
      const line = `${method.toUpperCase()} ${path.replace(/\{\w+\}/, "9")}?${known.join("")}xyzzy=1`;
      expect((await ask(line)).headers.get(HEADER), line).toBe("xyzzy");
    }
  }
});

it("a WebSocket handshake reports an unknown parameter", async () => {
  const { host } = await begin();
  const socket = new WebSocket(`ws://127.0.0.1:${host.port}/mqtt?token=x`, "mqtt").on(
    "error",
    () => undefined,
  );
  expect((await once(socket, "upgrade"))[0].headers[HEADER]).toBe("token");
  socket.terminate();
});

it("the unknown-parameters header is exposed to allowed origins", async () => {
  const { ask } = await begin();
  const { headers } = await ask("POST /topics/a/messages?ttl=5", { origin: "https://app.example" });
  expect(headers.get("access-control-expose-headers")?.toLowerCase().split(", ")).toContain(HEADER);
});

it("an unknown parameter is logged once a minute, without its value", async () => {
  const { ask, clock, lines } = await begin();
  for (const topic of "abc") await ask(`POST /topics/${topic}/messages?ttl=5`);
  const line = { route: "publish", parameter: "ttl", nearest: "expires", from: "127.0.0.1" };
  expect(lines).toEqual([line]);
  clock.advance(60_000);
  expect(lines).toEqual([line, { ...line, more: 2 }]);
});

it("when requests have very many unknown parameters, only a limited number appear in the header and the log", async () => {
  const { ask, lines } = await begin();
  for (let round = 0; round < 20; round += 1) {
    const names = Array.from({ length: 20 }, (_, nth) => `n${round}-${nth}${"x".repeat(100)}`);
    const { headers } = await ask(`GET /healthz?${names.join("&")}`);
    expect(headers.get(HEADER)).toBe(
      names
        .slice(0, 8)
        .map((name) => name.slice(0, 40))
        .join(", "),
    );
  }
  expect(lines).toHaveLength(101);
});
