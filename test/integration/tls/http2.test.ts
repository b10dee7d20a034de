/** Tests HTTP/2 on a real node: protocol negotiation, and that its responses match those of HTTP/1.1. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { renameSync, writeFileSync } from "node:fs";
import { constants } from "node:http2";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { Agent, fetch } from "undici";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { findProgram } from "../../../load/lib/paths.ts";
import { offeredProtocols } from "../../../src/protocols/listen/client-hello.ts";
import { eventually } from "../../support/eventually.ts";
import { until } from "../../support/until.ts";
import { certify, root } from "./certificates.ts";
import { ask2, Exchange, follow2, pinged, sessionAt } from "./http2-client.ts";
import { ask, askJson, mqttAt, placeOf, startTlsNode } from "./support.ts";

const { https, mqtts, folder, lines, close } = await startTlsNode({ corsOrigins: ["https://app.test"] });
afterAll(close);
const JSON_TYPE = { "content-type": "application/json" };

test.each([
  [["http/1.1", "h2"], "h2"],
  [["http/1.1"], "http/1.1"],
  [["mqtt", "h2c"], false],
  [[], false],
])(
  "a client that offers %j by ALPN gets %s on the HTTPS port, and no protocol on the MQTT port",
  async (ALPNProtocols, chosen) => {
    for (const address of [https, mqtts]) {
      const socket = connectTls({ ...placeOf(address), ca: root.cert, ALPNProtocols });
      await once(socket, "secureConnect");
      expect(socket.alpnProtocol).toBe(address === https && chosen);
      socket.destroy();
    }
  },
);

test("the ALPN parser does not throw on arbitrary bytes", async () => {
  const fewValues = fc.uint8Array({ max: 16, minLength: 40, maxLength: 200 });
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array(), fewValues), (bytes) =>
      Array.isArray(offeredProtocols(Buffer.from(bytes))),
    ),
  );
});

test.each<[string, Record<string, string>?, string?]>([
  ["GET /healthz?unknown=1"],
  ["HEAD /healthz"],
  ["GET /openapi.json"],
  ["GET /"],
  ["GET /docs"],
  ["GET /chat"],
  ["HEAD /topics/a/stream"],
  ["HEAD /topics/a/b/stream"],
  ["GET /topics/a/b/retained"],
  ["GET /nothing"],
  ["HEAD /nothing"],
  ["GET /topics/%zz"],
  ["GET /mqtt"],
  ["PUT /healthz"],
  ["GET /stream?topic=a", { accept: "text/html" }],
  ["OPTIONS /topics/a/messages", { origin: "https://app.test", "access-control-request-method": "POST" }],
  ["POST /topics/a/messages?ack=false", { origin: "https://app.test" }, "x"],
  ["POST /topics/a/messages", { origin: "https://other.test" }, "x"],
  ["POST /topics/a/messages", { "content-encoding": "gzip" }, "x"],
  ["POST /topics", JSON_TYPE, "{"],
  ["POST /topics", JSON_TYPE, " ".repeat(100_000)],
])("%s %j gets the same response as over HTTP/1.1", async (request, headers = {}, body = undefined) => {
  const [method, path = ""] = request.split(" ");
  const first = await ask(https, path, { method, headers }, body);
  const text = (await buffer(first)).toString("latin1");
  const second = await ask2(await sessionAt(https), request, headers, body);
  const ofMessage = (all: object): object =>
    Object.fromEntries(
      Object.entries(all).filter(
        ([name]) => !/^(:|date|connection|upgrade|transfer-enc|.*position)/.test(name),
      ),
    );
  expect([second.status, ofMessage(second.headers), second.text]).toEqual([
    first.statusCode,
    ofMessage(first.headers),
    text,
  ]);
});

test("one connection carries many streams and their publishes, beside a WebSocket", async () => {
  const session = await sessionAt(https);
  expect(session.remoteSettings.enableConnectProtocol).toBe(false);
  const tabs = await Promise.all(Array.from({ length: 100 }, () => follow2(session, "tabs")));
  const old = await ask(https, "/topics/tabs/stream");
  const device = await mqttAt(`wss://${https}/mqtt`);
  await device.publishAsync("tabs", "first", { qos: 1 });
  expect((await ask2(session, "POST /topics/tabs/messages", {}, "second")).status).toBe(201);
  for (const tab of tabs)
    expect((await tab.through("second")).text).toMatch(/data: first\n[^\r]*data: second\n/);
  const { clients } = (await ask2(session, "GET /clients?limit=200")).json as {
    clients: { protocol: string }[];
  };
  const protocols = clients.map(({ protocol }) => protocol).sort();
  expect(protocols).toEqual(["5.0", "HTTP/1.1", ...tabs.map(() => "HTTP/2")]);
  old.destroy();
});

test("empty, large, compressed, 100-continue and unknown-length bodies are stored intact", async () => {
  const session = await sessionAt(https);
  const request = "POST /topics/bodies/messages";
  const large = randomBytes(400_000).toString("hex");
  await ask2(session, request, {}, "unknown");
  await ask2(session, request);
  await ask2(session, request, { "content-length": large.length }, large);
  await ask2(session, request, { "content-encoding": "gzip" }, gzipSync("packed"));
  const polite = new Exchange(session, request, { expect: "100-continue" });
  await once(polite.stream, "continue");
  polite.stream.end("asked");
  await polite.closed();
  expect((await ask2(session, "GET /topics/bodies/messages")).json["messages"]).toMatchObject(
    ["unknown", "", large, "packed", "asked"].map((payload) => ({ payload })),
  );
});

test("a content type with non-ASCII bytes or a trailing space is handled as over HTTP/1.1", async () => {
  const session = await sessionAt(https);
  const type = Buffer.from("text/plain; name=voilà").toString("latin1");
  await ask2(session, "POST /topics/typed/messages?retain=true", { "content-type": type }, "x");
  const device = await mqttAt(`mqtts://${mqtts}`);
  await device.publishAsync("spaced", "x", {
    qos: 1,
    retain: true,
    properties: { contentType: "text/plain " },
  });
  for (const path of ["/topics/typed/retained", "/topics/spaced/retained"]) {
    const { headers } = (await ask(https, path)).resume();
    expect((await ask2(session, `GET ${path}`)).headers["content-type"]).toBe(headers["content-type"]);
  }
  expect((await ask2(session, "GET /topics/typed/messages")).json["messages"]).toMatchObject([
    { contentType: "text/plain; name=voilà" },
  ]);
});

test("a truncated body is not published", async () => {
  const [session, lost] = [await sessionAt(https), await sessionAt(https)];
  const request = "POST /topics/cut/messages";
  const begun = [session, session, lost].map((one) => new Exchange(one, request).stream);
  for (const stream of begun) stream.write("half");
  await Promise.all([pinged(session), pinged(lost)]);
  begun[0]!.destroy();
  begun[1]!.destroy(new Error("given up"));
  lost.destroy();
  // Use a separate connection, because Node may close the whole HTTP/2 connection when a Content-Length is wrong.
  await ask2(await sessionAt(https), request, { "content-length": 9 }, "short");
  await ask2(session, request, {}, "whole");
  expect((await ask2(session, "GET /topics/cut/messages")).json["messages"]).toMatchObject([
    { payload: "whole" },
  ]);
});

test("invalid requests get their error status, and the connection stays usable", async () => {
  const session = await sessionAt(https);
  const request = "POST /topics/a/messages";
  const answers = await Promise.all([
    ask2(session, request, {}, Buffer.alloc(9 * 2 ** 20)),
    ask2(session, request, { ":authority": "other.test" }),
    ask2(session, request, { cookie: "x".repeat(20_000) }),
    ask2(session, request, { expect: "wonders" }),
    ask2(session, request, { "idempotency-key": ["a", "b"] }),
  ]);
  expect(answers.map(({ json }) => json["status"])).toEqual([413, 421, 431, 417, 400]);
  const own = { ":authority": "a.broker.test", origin: "https://a.broker.test", "idempotency-key": "a,b" };
  expect((await ask2(session, request, own)).status).toBe(201);
});

test("over HTTP/2, a cancelled pull request takes no job, and a completed one keeps its job leased", async () => {
  const session = await sessionAt(https);
  await ask2(session, "PUT /consumers/work", JSON_TYPE, JSON.stringify({ filters: ["work"] }));
  const pull = "POST /consumers/work/pull";
  const given = new Exchange(session, `${pull}?wait=20`);
  given.stream.end();
  await pinged(session);
  given.stream.close(constants.NGHTTP2_CANCEL);
  const waiting = ask2(session, `${pull}?wait=20`);
  await ask2(session, "POST /topics/work/messages", {}, "job");
  expect((await waiting).json["messages"]).toMatchObject([{ payload: "job" }]);
  await ask2(session, "POST /topics/other/messages");
  expect((await ask2(session, `${pull}?wait=0`)).json["messages"]).toEqual([]);
});

test("a backup downloaded over HTTP/2 has the same header and about the same size as over HTTP/1.1", async () => {
  const { text, status, stream } = await ask2(await sessionAt(https), "POST /backup");
  const old = await buffer(await ask(https, "/backup", { method: "POST" }));
  expect([status, stream.rstCode, text.slice(0, 8)]).toEqual([200, 0, old.toString("latin1", 0, 8)]);
  expect(Math.abs(text.length - old.length)).toBeLessThan(200);
});

test("undici publishes and streams over HTTP/2", async () => {
  const dispatcher = new Agent({ allowH2: true, connect: { ca: root.cert } });
  onTestFinished(() => dispatcher.destroy());
  const url = `https://${https}/topics/undici`;
  const stream = await fetch(`${url}/stream`, { dispatcher });
  expect((await fetch(`${url}/messages`, { dispatcher, method: "POST", body: "hello" })).status).toBe(201);
  expect(await askJson(https, "/clients")).toMatchObject({
    clients: expect.arrayContaining([
      expect.objectContaining({ subscriptions: ["undici"], protocol: "HTTP/2" }),
    ]),
  });
  let text = "";
  for await (const chunk of stream.body ?? []) {
    text += Buffer.from(chunk);
    if (text.includes("hello")) break;
  }
  expect(text).toContain("data: hello");
});

test("curl publishes over HTTP/2, and gets payload_too_large for an oversized body", async (context) => {
  if (findProgram("curl") === null) context.skip("curl is not installed here");
  const large = join(folder, "large");
  writeFileSync(large, Buffer.alloc(9 * 2 ** 20));
  const curl = async (data: string): Promise<string> => {
    const flags = [
      "-s",
      "--http2",
      "--noproxy",
      "*",
      "--cacert",
      join(folder, "ca.pem"),
      "-w",
      " %{http_version}",
    ];
    const url = `https://${https}/topics/curl/messages`;
    return (await promisify(execFile)("curl", [...flags, "--data-binary", data, url])).stdout;
  };
  expect(await curl("hello")).toMatch(/"topic":"curl".* 2$/);
  expect(await curl(`@${large}`)).toMatch(/payload_too_large.* 2$/);
});

test("a renewed certificate is served while existing streams continue", async () => {
  const stream = await follow2(await sessionAt(https), "news");
  const { cert, key } = await certify("CN=renewed", { by: root, names: ["127.0.0.1"] });
  writeFileSync(join(folder, "next"), cert + key);
  renameSync(join(folder, "next"), join(folder, "server.pem"));
  await eventually(() => expect(lines.map(({ msg }) => msg)).toContain("the new TLS certificate is served"));
  const session = await sessionAt(https);
  expect((session.socket as TLSSocket).getPeerCertificate().subject.CN).toBe("renewed");
  await ask2(session, "POST /topics/news/messages", {}, "still here");
  await stream.through("still here");
});

test("a stop sends GOAWAY, completes pending requests, and ends the streams cleanly", async () => {
  const other = await startTlsNode();
  const [session, idle] = [await sessionAt(other.https), await sessionAt(other.https)];
  const stream = await follow2(session, "a");
  const publish = new Exchange(session, "POST /topics/a/messages");
  await pinged(session);
  const stopped = other.close();
  expect((await once(session, "goaway"))[0]).toBe(constants.NGHTTP2_NO_ERROR);
  publish.stream.end("last");
  await Promise.all([publish.closed(), stream.closed(), stopped, until(() => idle.destroyed)]);
  expect([publish.status, stream.stream.rstCode]).toEqual([201, constants.NGHTTP2_NO_ERROR]);
});
