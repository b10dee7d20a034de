import { createServer } from "node:net";
import { afterEach, describe, expect, it } from "vitest";
import { expectProblem, jsonOf } from "../../support/answers.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { publishOf } from "../../unit/commands/arbitrary-command.ts";

const hosts: HttpHost[] = [];
async function host(...args: Parameters<typeof startHttpHost>): Promise<HttpHost> {
  const started = await startHttpHost(...args);
  hosts.push(started);
  return started;
}
afterEach(async () => {
  for (const one of hosts.splice(0)) await one.close();
});

describe("health and readiness", () => {
  it("a running node is healthy and ready", async () => {
    const { url } = await host();
    expect(await (await fetch(`${url}/healthz`)).json()).toEqual({ status: "ok" });
    expect(await (await fetch(`${url}/readyz`)).json()).toEqual({ status: "ready" });
  });

  it("a stopping node is healthy but not ready, gives the reason, and rejects new streams", async () => {
    const { url, broker } = await host();
    broker.ready = { ready: false, reason: "the node is stopping", canRead: false };
    expect((await fetch(`${url}/healthz`)).status).toBe(200);
    const response = await fetch(`${url}/readyz`);
    expect(response.headers.get("retry-after")).toBe("1");
    const problem = await jsonOf(response);
    expect([response.status, problem.code, problem.detail]).toEqual([
      503,
      "not_ready",
      "the node is stopping",
    ]);
    await expectProblem(await fetch(`${url}/topics/a/stream`), 503, "not_ready");
  });

  it("a node without a leader still accepts streams, because a rejected EventSource never retries", async () => {
    const { url, broker } = await host();
    broker.ready = { ready: false, reason: "the cluster has no leader", canRead: true };
    expect((await fetch(`${url}/readyz`)).status).toBe(503);
    const leaving = new AbortController();
    const stream = await fetch(`${url}/stream?topic=%23`, { signal: leaving.signal });
    expect(stream.status).toBe(200);
    leaving.abort();
  });
});

it("metrics are Prometheus text", async () => {
  const { url } = await host();
  const response = await fetch(`${url}/metrics`);
  expect(response.headers.get("content-type")).toMatch(/^text\/plain; version=0\.0\.4/);
  expect(await response.text()).toContain("# TYPE jangada_messages_received_total counter");
});

describe("clients", () => {
  it("are listed with their subscriptions and lag", async () => {
    const { url } = await host();
    const stream = await StreamClient.open(`${url}/stream?topic=a&topic=b%2F%23`);
    expect(await (await fetch(`${url}/clients`)).json()).toEqual({
      clients: [
        {
          user: "",
          id: expect.stringMatching(/^sse-\d+$/),
          edge: "sse",
          protocol: "HTTP/1.1",
          address: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
          connectedAt: expect.any(Number),
          subscriptions: ["a", "b/#"],
          lag: 0,
          lagExact: true,
          lagTrend: 0,
          rates: { messagesIn: 0, bytesIn: 0, messagesOut: 0, bytesOut: 0 },
          behind: false,
        },
      ],
      next: null,
    });
    stream.close();
    await expect.poll(async () => (await jsonOf(await fetch(`${url}/clients`))).clients).toEqual([]);
  });

  it("can be disconnected, and an unknown id gets a 404", async () => {
    const { url } = await host();
    const stream = await StreamClient.open(`${url}/topics/a/stream`);
    const [client] = (await jsonOf(await fetch(`${url}/clients`))).clients;
    const remove = (id: string) => fetch(`${url}/clients/${encodeURIComponent(id)}`, { method: "DELETE" });
    expect((await remove(client?.id ?? "")).status).toBe(204);
    await stream.ended();
    await expectProblem(await remove(client?.id ?? ""), 404, "not_found");
    await expectProblem(await remove("a/b c"), 404, "not_found");
    await expectProblem(await fetch(`${url}/clients/%zz`, { method: "DELETE" }), 400, "invalid_request");
  });

  it("of protocols other than HTTP can be disconnected too", async () => {
    const kicked: string[] = [];
    const { url } = await host({ clients: () => [], kick: (id) => kicked.push(id) > 0 });
    expect((await fetch(`${url}/clients/sensor%2F1%23`, { method: "DELETE" })).status).toBe(204);
    expect(kicked).toEqual(["sensor/1#"]);
  });
});

describe("cross-origin requests", () => {
  const from = (origin: string) => ({ headers: { origin } });

  it("from an allowed origin get CORS headers on successes, errors and streams", async () => {
    const { url } = await host({ corsOrigins: ["https://a.example"] });
    const publish = { method: "POST", body: "x" };
    const paths: [string, RequestInit][] = [
      ["/topics", {}],
      ["/topics/a/messages", publish],
      ["/topics/%23/messages", publish],
      ["/topics/a/stream", {}],
      ["/topics/%23%23/stream", {}],
      ["/nope", {}],
      ["/topics/%zz", {}],
    ];
    for (const [path, init] of paths) {
      const response = await fetch(`${url}${path}`, { ...init, ...from("https://a.example") });
      expect([path, response.headers.get("access-control-allow-origin")]).toEqual([
        path,
        "https://a.example",
      ]);
      expect(response.headers.get("vary")).toBe("Origin");
      await response.body?.cancel();
      const other = await fetch(`${url}${path}`, { ...init, ...from("https://b.example") });
      expect(other.headers.get("access-control-allow-origin")).toBeNull();
      await other.body?.cancel();
    }
  });

  it("from other origins cannot publish, even without a preflight", async () => {
    const { url, broker } = await host({ corsOrigins: ["https://a.example"] });
    const post = (origin: string): Promise<Response> =>
      fetch(`${url}/topics/csrf/messages`, { method: "POST", body: "x", ...from(origin) });
    for (const origin of ["https://b.example", "null", "http://127.0.0.1:1"]) {
      await expectProblem(await post(origin), 403, "forbidden");
    }
    expect(broker.topics.get("csrf")).toBeUndefined();
    expect((await post("https://a.example")).status).toBe(201);
    expect((await post(url)).status).toBe(201);
    expect(broker.topics.get("csrf")?.nextOffset).toBe(2);
  });

  it.each([
    ["is still being sent", [], Buffer.alloc(5_000_000)],
    ["is never completed", [], Buffer.alloc(100)],
    ["is sent without waiting for 100 Continue", ["Expect: 100-continue"], Buffer.alloc(5_000_000)],
  ])(
    "from other origins get a 403 and a closed connection while the body %s",
    async (_what, expects, body) => {
      const { port } = await host();
      const raw = await RawConnection.open(port);
      const errors: Error[] = [];
      raw.socket.on("error", (error) => errors.push(error));
      const length = `Content-Length: ${body.length === 100 ? 1e12 : body.length}`;
      raw.sendHead("POST /topics/a/messages HTTP/1.1", "Host: 127.0.0.1", "Origin: null", length, ...expects);
      const { status, headers } = parsedResponse(await raw.send(body).closed());
      expect([status, headers["connection"], errors]).toEqual([403, "close", []]);
    },
  );

  it("get a preflight response that allows only the listed origins", async () => {
    const { url } = await host({ corsOrigins: ["https://a.example"] });
    const ask = (origin: string) =>
      fetch(`${url}/topics/a/messages`, {
        method: "OPTIONS",
        headers: { origin, "access-control-request-method": "POST", "access-control-request-headers": "x" },
      });
    const yes = await ask("https://a.example");
    expect([yes.status, yes.headers.get("access-control-allow-methods")]).toEqual([
      204,
      "GET, HEAD, OPTIONS, POST",
    ]);
    expect((await ask("https://b.example")).headers.get("access-control-allow-origin")).toBeNull();
  });

  it("get no CORS headers by default", async () => {
    const { url } = await host();
    const response = await fetch(`${url}/topics`, from("https://a.example"));
    expect(response.headers.get("access-control-allow-origin")).toBeNull();
    expect(response.headers.get("x-content-type-options")).toBe("nosniff");
  });
});

it("an internal error gets a 500 without details, and is logged", async () => {
  const broken = new HttpTestBroker();
  broken.submit = broken.topics.page = () => {
    throw new Error("/etc/secret");
  };
  const { url, errors } = await host({}, broken);
  const answers = [await fetch(`${url}/topics`), await postMessage(url, "a", "x")];
  for (const response of answers) {
    expect(response.status).toBe(500);
    expect(await response.text()).not.toContain("secret");
  }
  expect(errors).toHaveLength(2);
});

describe("starting and stopping", () => {
  it("a port in use fails with port_taken, and a non-local address with listen_failed", async () => {
    const taken = createServer();
    await new Promise<void>((resolve) => taken.listen(0, "127.0.0.1", resolve));
    const address = taken.address();
    const port = typeof address === "object" ? (address?.port ?? 0) : 0;
    await expect(startHttpHost({ port })).rejects.toMatchObject({ code: "port_taken" });
    await expect(startHttpHost({ host: "192.0.2.1" })).rejects.toMatchObject({ code: "listen_failed" });
    taken.close();
  });

  it("a server that stops accepting connections still completes pending requests", async () => {
    const { port, httpServer, broker } = await host();
    const raw = await RawConnection.open(port);
    const commit = broker.holdCommits();
    raw.sendHead("POST /topics/a/messages HTTP/1.1", "Host: x", "Content-Length: 1").send("x");
    await expect.poll(() => broker.commands.length).toBe(1);
    httpServer.stopAccepting();
    await expect(RawConnection.open(port)).rejects.toMatchObject({ code: "ECONNREFUSED" });
    commit();
    expect(await raw.closed()).toMatch(/^HTTP\/1\.1 201[\s\S]*Connection: close/);
  });

  it("stop() ends streams cleanly and closes idle connections", async () => {
    const { url, port, httpServer } = await host();
    const stream = await RawConnection.open(port);
    await stream
      .sendHead("GET /topics/a/stream HTTP/1.1", "Host: x")
      .until((text) => text.includes("retry:"));
    const idle = await RawConnection.open(port);
    await idle.sendHead("GET /healthz HTTP/1.1", "Host: x").until((text) => text.includes("ok"));
    const silent = await RawConnection.open(port);
    await expect.poll(() => httpServer.connectionsOpen).toBe(3);
    await httpServer.stop();
    expect(await silent.closed()).toBe("");
    expect(await stream.closed()).toMatch(/\r\n0\r\n\r\n$/);
    await idle.closed();
    await expect.poll(() => httpServer.connectionsOpen).toBe(0);
    await expect(fetch(url)).rejects.toThrow();
  });

  it("stop() completes even if a subscriber does not read", async () => {
    const { port, httpServer, broker } = await host();
    const raw = await RawConnection.open(port);
    await raw.sendHead("GET /topics/a/stream HTTP/1.1", "Host: x").until((text) => text.includes("retry:"));
    raw.socket.pause();
    for (let i = 0; i < 12; i += 1) await broker.perform(publishOf("a", "\0".repeat(900_000)));
    await httpServer.stop();
    await expect.poll(() => httpServer.connectionsOpen).toBe(0);
    raw.close();
  });

  it("stop() can be called twice", async () => {
    const { httpServer } = await host();
    await httpServer.stop();
    await httpServer.stop();
  });
});
