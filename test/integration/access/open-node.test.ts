/** Tests that a node without users serves only the clients that reach it directly. */
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { MqttClient } from "mqtt";
import { describe, expect, it, onTestFinished } from "vitest";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import { autoClose } from "../../support/cleanup.ts";
import type { TestNode } from "../../support/test-node.ts";
import { Admin } from "../clients/closed-node.ts";
import { asLocalAdministrator, edgeOf, type Settings, started } from "../edges/stage.ts";
import { root } from "../tls/certificates.ts";
import { placeOf, startTlsNode } from "../tls/support.ts";

const REBOUND = { host: "rebound.example:8080", origin: "http://rebound.example:8080" };
const FORWARDED = { "x-forwarded-for": "192.0.2.1" };
const PROXY_LINE = "PROXY TCP4 192.0.2.1 192.0.2.2 40000 80\r\n";
const WEB_SOCKET = {
  connection: "Upgrade",
  upgrade: "websocket",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
  "sec-websocket-version": "13",
  "sec-websocket-protocol": "mqtt",
};

/** Returns the settings that these flags lead to, including those that the flags imply. */
function settingsOf(...argv: string[]): Settings {
  const { dataDir: _default, ...settings } = loadConfig({
    argv: ["--mqtt-port=0", "--http-port=0", "--mqtts-port=0", "--https-port=0", ...argv],
    environment: {},
    readFile: () => "",
  }) as ServeConfig;
  return settings;
}

const IN_CONTAINER = ["--host=0.0.0.0", "--allow-anonymous"];

/** Sends a request such as `GET /topics`, with headers that `fetch` would not allow. */
function ask({ httpPort }: TestNode, line: string, headers: object, body?: object, agent?: Agent) {
  const [method, path] = line.split(" ");
  const all = { ...(body && { "content-type": "application/json" }), ...headers };
  return new Promise<{ status: number | undefined; body: string }>((resolve, reject) =>
    request({ host: "127.0.0.1", port: httpPort, method, path, headers: all, agent: agent ?? false })
      .on("error", reject)
      .on("response", async (it: IncomingMessage) => resolve({ status: it.statusCode, body: await text(it) }))
      .on("upgrade", ({ statusCode: status }, socket) => {
        socket.destroy();
        resolve({ status, body: "" });
      })
      .end(body && JSON.stringify(body)),
  );
}

const statusOf = async (...asked: Parameters<typeof ask>) => (await ask(...asked)).status;

/** Returns the statuses of a read, a stream, a WebSocket, a publish on the fast path, a backup and a new user. */
async function statusesOfEveryWay(node: TestNode, headers: object) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => agent.destroy());
  // Only a connection that has already had a response can take the fast path.
  expect(await statusOf(node, "POST /topics/a/messages", {}, {}, agent)).toBe(201);
  return [
    await statusOf(node, "POST /topics/a/messages", headers, {}, agent),
    await statusOf(node, "GET /topics/a/messages", headers),
    await statusOf(node, "HEAD /topics/a/stream", headers),
    await statusOf(node, "GET /mqtt", { ...headers, ...WEB_SOCKET }),
    await statusOf(node, "POST /backup", headers),
    await statusOf(node, "POST /access/users", headers, { name: "admin" }),
  ];
}

describe.each<[string, (settings: Settings) => Promise<TestNode>]>([
  ["a member", (settings) => started(settings)],
  ["an edge", async (settings) => edgeOf([await started()], settings)],
  ["a worker process", (settings) => started({ ...settings, workers: 1 })],
])("%s", (_kind, start) => {
  it("refuses a rebound name on a network address", async () => {
    const node = await start(settingsOf(...IN_CONTAINER));
    expect(await statusesOfEveryWay(node, REBOUND)).toEqual(Array(6).fill(421));
  });

  it("refuses forwarded requests", async () => {
    expect(await statusesOfEveryWay(await start({}), FORWARDED)).toEqual(Array(6).fill(403));
  });

  it("serves forwarded requests with --allow-anonymous", async () => {
    const node = await start({ allowAnonymous: true });
    expect(await statusOf(node, "POST /topics/a/messages", FORWARDED, {})).toBe(201);
    expect(await statusOf(node, "GET /access/users", FORWARDED)).toBe(200);
  });

  it("lets any site publish and subscribe with --cors-origins '*', but only a named one manage it", async () => {
    const node = await start(settingsOf("--cors-origins=*,null,https://own.example"));
    for (const origin of ["https://other.example", "null"]) {
      expect(await statusesOfEveryWay(node, { origin })).toEqual([201, 200, 200, 101, 403, 403]);
      for (const line of [
        "GET /access",
        "GET /consumers",
        "GET /overview",
        "GET /delayed",
        "DELETE /topics/a",
      ])
        expect(await ask(node, line, { origin }), line).toMatchObject({
          status: 403,
          body: expect.stringContaining("--cors-origins"),
        });
    }
    expect(await statusOf(node, "GET /access", { origin: "https://own.example" })).toBe(200);
    expect(await statusOf(node, "GET /access", { origin: `http://127.0.0.1:${node.httpPort}` })).toBe(200);
    expect(await statusOf(node, "GET /access", REBOUND)).toBe(421);
  });
});

it("accepts IP addresses and the names that public DNS cannot serve", async () => {
  const node = await started(settingsOf(...IN_CONTAINER));
  const ours = ["192.0.2.7:80", "[2001:db8::1]", "node1:8080", "Pi.local", "host.docker.internal"];
  for (const host of [...ours, "pi.home.arpa.", "jangada.default.svc", "jangada.default.svc.cluster.local"])
    expect(await statusOf(node, "GET /topics", { host }), host).toBe(200);
  for (const host of ["local.example", "a.svc.example", "notlocal.arpa", "a.xinternal", "127.0.0.1.example"])
    expect(await statusOf(node, "GET /topics", { host }), host).toBe(421);
});

it.each(["rebound.example", "*"])("accepts another name with --http-hosts %s", async (names) => {
  const node = await started(settingsOf(...IN_CONTAINER, `--http-hosts=${names}`));
  expect(await statusOf(node, "GET /topics", REBOUND)).toBe(200);
});

it("names the remedy, whichever header the proxy has added", async () => {
  const node = await started();
  for (const name of ["forwarded", "via", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"]) {
    const { status, body } = await ask(node, "GET /topics", { [name]: "x" });
    expect([status, body]).toEqual([403, expect.stringMatching(/jangada user add.*--allow-anonymous/)]);
  }
});

it("accepts any name, proxy and site once it has a user", async () => {
  const node = await started(settingsOf("--host=0.0.0.0", "--cors-origins=*", "--allow-anonymous"));
  const behindProxy = await started();
  for (const { httpPort } of [node, behindProxy]) await Admin.close(`http://127.0.0.1:${httpPort}`);
  const foreign = { ...REBOUND, origin: "https://other.example", ...asLocalAdministrator(node) };
  expect(await statusOf(node, "GET /access", foreign)).toBe(200);
  const forwarded = { ...FORWARDED, ...asLocalAdministrator(behindProxy) };
  expect(await statusOf(behindProxy, "GET /access", forwarded)).toBe(200);
});

function throughProxy(port: number): Socket {
  const socket = connect(port, "127.0.0.1");
  socket.write(PROXY_LINE);
  onTestFinished(() => void socket.destroy());
  return socket;
}

it.each([
  [false, 403, /Not authorized/],
  [true, 200, /accepted/],
])("the PROXY protocol counts as forwarding (--allow-anonymous %s)", async (allowAnonymous, status, mqtt) => {
  const node = await started({ proxyProtocolFrom: ["127.0.0.1"], allowAnonymous });
  const asked = request({ path: "/topics", createConnection: () => throughProxy(node.httpPort) }).end();
  const [response] = await once(asked, "response");
  expect(response.resume().statusCode).toBe(status);
  const client = new MqttClient(() => throughProxy(node.mqttPort), {
    protocolVersion: 5,
    reconnectPeriod: 0,
  });
  const outcome = await new Promise((resolve) =>
    client.on("connect", () => resolve("accepted")).on("error", ({ message }) => resolve(message)),
  );
  await client.endAsync(true);
  expect(outcome).toMatch(mqtt);
  expect(await statusOf(node, "GET /topics", {})).toBe(200);
});

describe("over HTTP/2", () => {
  async function statusOverHttp2(socket: Socket, headers: object): Promise<number> {
    const secured = () => connectTls({ socket, ca: root.cert, host: "127.0.0.1", ALPNProtocols: ["h2"] });
    const session = connectHttp2("https://localhost", { createConnection: secured });
    const [response] = await once(session.request({ ":path": "/topics", ...headers }), "response");
    session.destroy();
    return response[":status"];
  }

  it("a rebound name is refused on a network address", async () => {
    const { host, httpHosts, allowAnonymous } = settingsOf(...IN_CONTAINER) as ServeConfig;
    const { https } = await autoClose(startTlsNode({ host, httpHosts, allowAnonymous }));
    expect(await statusOverHttp2(connect(placeOf(https)), {})).toBe(200);
    expect(await statusOverHttp2(connect(placeOf(https)), { ":authority": REBOUND.host })).toBe(421);
  });

  it("forwarded requests are refused", async () => {
    const { https } = await autoClose(startTlsNode({ proxyProtocolFrom: ["127.0.0.1"] }));
    expect(await statusOverHttp2(connect(placeOf(https)), FORWARDED)).toBe(403);
    const proxied = connect(placeOf(https));
    await new Promise((written) => proxied.write(PROXY_LINE, written));
    expect(await statusOverHttp2(proxied, {})).toBe(403);
  });
});
