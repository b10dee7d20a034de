/** Tests authentication over HTTP/2, where one connection carries the streams of several users. */
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { afterAll, expect, test } from "vitest";
import { basicAuth } from "../../support/http-calls.ts";
import { Admin } from "../clients/closed-node.ts";
import { certify, root } from "./certificates.ts";
import { ask2, Exchange, follow2, sessionAt } from "./http2-client.ts";
import { placeOf, startTlsNode } from "./support.ts";

const { node, https, close } = await startTlsNode({ proxyProtocolFrom: ["127.0.0.0/8"] });
afterAll(close);
const admin = await Admin.close(`http://${node.http}`);
const PASSWORD = "a chosen password";
const as = (name: string, password = PASSWORD) => basicAuth(name, password);
for (const name of ["ana", "bob", "eve"])
  await admin.ask("POST", "/access/users", { name, password: PASSWORD });
await admin.grant("@users", "%u", ["read", "write"]);

test("each HTTP/2 stream is authenticated by its own credentials", async () => {
  const session = await sessionAt(https);
  for (let round = 0; round < 2; round += 1) {
    const logins = [as("ana"), {}, as("bob"), as("ana", "wrong")];
    const answers = await Promise.all(logins.map((headers) => ask2(session, "GET /login", headers)));
    expect(answers.map(({ json }) => json["code"] ?? json["user"])).toEqual([
      "ana",
      null,
      "bob",
      "login_failed",
    ]);
  }
});

test("the login cookie is Secure, and is found among many cookie headers", async () => {
  const session = await sessionAt(https);
  const cookie = String((await ask2(session, "POST /login", as("ana"))).headers["set-cookie"]);
  expect(cookie).toContain("; Secure");
  const others = Array.from({ length: 170 }, (_, nth) => `other${nth}=1`);
  const headers = { cookie: [...others, cookie.split(";")[0]!, "last=1"] };
  expect((await ask2(session, "GET /login", headers)).json).toMatchObject({ user: "ana" });
});

test("a client certificate authenticates all streams of its connection, except cross-site requests", async () => {
  const session = await sessionAt(https, await certify("CN=device", { by: root }));
  const headers = [{}, {}, as("ana"), { "sec-fetch-site": "cross-site" }];
  const answers = await Promise.all(headers.map((each) => ask2(session, "GET /login", each)));
  expect(answers.map(({ json }) => json["user"])).toEqual(["device", "device", "ana", null]);
  const stranger = await sessionAt(https, await certify("CN=device"));
  expect((await ask2(stranger, "GET /topics")).json).toMatchObject({ code: "login_failed" });
});

test("HTTP/2 streams get their client address from the connection's PROXY header", async () => {
  const socket = connect(placeOf(https));
  await new Promise((done) => socket.write("PROXY TCP4 192.0.2.15 192.0.2.1 9 80\r\n", done));
  const createConnection = (): ReturnType<typeof connectTls> =>
    connectTls({ socket, host: "127.0.0.1", ca: root.cert, ALPNProtocols: ["h2"] });
  await follow2(await sessionAt(https, { createConnection }), "ana", as("ana"));
  expect(JSON.stringify(await admin.ask("GET", "/clients"))).toContain('"192.0.2.15:9"');
});

test("a publish whose body stalls does not block later ones", async () => {
  const session = await sessionAt(https);
  const request = "POST /topics/ana/messages";
  const stalled = new Exchange(session, request, as("ana"));
  stalled.stream.write("half");
  expect((await ask2(session, request, as("ana"))).status).toBe(201);
  stalled.stream.destroy(new Error("given up"));
  for (let nth = 0; nth < 3; nth += 1) expect((await ask2(session, request, as("ana"))).status).toBe(201);
});

test("a user's connection limit and block affect only that user's streams", async () => {
  await admin.ask("PATCH", "/access/limits?to=eve", { connections: 1 });
  const session = await sessionAt(https);
  const [eve, bob] = [await follow2(session, "eve", as("eve")), await follow2(session, "bob", as("bob"))];
  expect([eve.status, (await follow2(session, "eve", as("eve"))).status]).toEqual([200, 429]);
  await admin.ask("PATCH", "/access/users?name=eve", { blocked: true });
  await eve.closed();
  expect((await ask2(session, "POST /topics/eve/messages", as("eve"))).status).toBe(401);
  await ask2(session, "POST /topics/bob/messages", as("bob"), "still here");
  await bob.through("still here");
});
