/** Tests who may attach as an edge, and how far a member trusts a request that an edge forwards. */
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { describe, expect, it, onTestFinished } from "vitest";
import { LOCAL_IDENTITY } from "../../../src/base/access/model.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { feedLimits } from "../../../src/node/ports.ts";
import { Link } from "../../../src/replica/feed/link.ts";
import { dialMember } from "../../../src/replica/feed/net/dial-member.ts";
import { feedSocketOf } from "../../../src/replica/feed/net/feed-socket.ts";
import { FEED_VERSION } from "../../../src/replica/feed/protocol.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../support/eventually.ts";
import { Admin } from "../clients/closed-node.ts";
import { certify, root } from "../tls/certificates.ts";
import { ask, askJson, startTlsNode } from "../tls/support.ts";
import { asLocalAdministrator, edgeOf, post, secretFile, started } from "./stage.ts";

const UPGRADE = { connection: "Upgrade", upgrade: "jangada-edge" };
const DIRECT = { ...UPGRADE, "keep-alive": "jangada-edge" };
const FORGED = {
  "jangada-client": Buffer.from(JSON.stringify({ login: LOCAL_IDENTITY, address: "::1" })).toString(
    "base64url",
  ),
};

/** Requests an upgrade. The result has a socket only if the member switched protocols. */
function upgrade(url: string, headers: object): Promise<{ status?: number | undefined; socket?: Socket }> {
  return new Promise((resolve, reject) =>
    request(url, { headers: { ...headers }, agent: false })
      .on("error", reject)
      .on("response", (answer) => resolve({ status: answer.resume().statusCode }))
      .on("upgrade", ({ statusCode: status }, socket) => {
        onTestFinished(() => void socket.destroy());
        resolve({ status, socket: socket.on("error", () => undefined) });
      })
      .end(),
  );
}

function sendJson(url: string, method: string, body: object, headers = {}): Promise<Response> {
  const all = { ...headers, "content-type": "application/json" };
  return fetch(url, { method, headers: all, body: JSON.stringify(body) });
}

describe("without a cluster secret", () => {
  it("only a direct, unproxied request to /cluster/edges can attach as an edge", async () => {
    const { url } = await started();
    const statusOf = async (path: string, headers: object) => (await upgrade(url + path, headers)).status;
    expect(await statusOf("/cluster/edges", DIRECT)).toBe(101);
    // These are the headers that a typical nginx WebSocket configuration would forward.
    expect(await statusOf("/cluster/edges", UPGRADE)).toBe(403);
    expect(await statusOf("/cluster/edges", { ...DIRECT, "x-forwarded-for": "192.0.2.1" })).toBe(403);
    expect(await statusOf("/mqtt", DIRECT)).toBe(426);
  });

  it.each([
    ["/access/grants", { to: "the-marker", rights: ["read"], filter: "a" }],
    ["/access/users", { name: "the-marker" }],
  ])(
    "an edge does not receive the log entry of POST %s, which contains the cookie signing key",
    async (path, body) => {
      const member = await started();
      const frames: Buffer[] = [];
      const nothing = (): void => undefined;
      const link = new Link({
        socket: feedSocketOf(await dialMember(member.url, "feed", null)),
        ...{ clock: systemClock, limits: feedLimits(defaultConfig()), silenceBeats: 100 },
        ...{ onNotice: nothing, onBeat: nothing, onClose: nothing },
        onFrame: ({ content }) => void frames.push(Buffer.from(content)),
      });
      onTestFinished(() => link.close("the test ends"));
      link.tell({
        ...{ kind: "hello", name: "edge-curious", streamTag: "", index: 0, term: 0, sentMs: 0 },
        ...{ feedVersion: FEED_VERSION, behaviour: NEWEST_CLUSTER_VERSION },
        facts: { version: "0.0.1", mqtt: "", http: "", clients: 0 },
      });
      await eventually(() => expect(frames).not.toEqual([]));
      await post(member, "a", "still open");
      await eventually(() => expect(Buffer.concat(frames).includes("still open")).toBe(true));

      expect((await sendJson(member.url + path, "POST", body)).status).toBe(201);
      await eventually(() => expect(link.isOpen).toBe(false));
      expect(Buffer.concat(frames).includes("the-marker")).toBe(false);
      await expect(dialMember(member.url, "feed", null)).rejects.toThrow("openssl rand");
    },
  );

  it("an edge connection opened before the first user cannot assert a client's identity", async () => {
    const member = await started();
    const socket = await dialMember(member.url, "request", null);
    await Admin.close(member.url);
    const asked = request({ path: "/access", headers: FORGED, createConnection: () => socket }).end();
    const [answer]: IncomingMessage[] = await once(asked, "response");
    expect(answer?.resume().statusCode).toBe(401);
  });

  it("an edge still receives the response that adds the first user, because it contains that user's password", async () => {
    const socket = await dialMember((await started()).url, "request", null);
    const headers = { ...FORGED, "content-type": "application/json" };
    const options = { method: "POST", path: "/access/users", headers, createConnection: () => socket };
    const [answer] = await once(request(options).end('{"name":"ann"}'), "response");
    expect(JSON.parse(await text(answer))).toMatchObject({ name: "ann", password: expect.any(String) });
  });
});

describe("with a cluster secret", () => {
  it("a client that only claims to have the secret gets no data and no response", async () => {
    const member = await started({ clusterSecretFile: secretFile() });
    const headers = { ...DIRECT, "jangada-has-secret": "yes", "jangada-purpose": "request" };
    const { socket } = await upgrade(`${member.url}/cluster/edges`, headers);
    socket?.end(
      `GET /access HTTP/1.1\r\nHost: localhost\r\njangada-client: ${FORGED["jangada-client"]}\r\n\r\n`,
    );
    expect((await text(socket as Socket).catch(() => "")).replaceAll("\0", "")).toBe("");
  });

  it("an edge that allows anonymous clients does not let them take a backup or add a webhook", async () => {
    const shared = { clusterSecretFile: secretFile(), host: "0.0.0.0" };
    const member = await started(shared);
    const url = `http://127.0.0.1:${member.httpPort}`;
    const edge = await edgeOf([{ url }], { ...shared, allowAnonymous: true });
    const at = `http://127.0.0.1:${edge.httpPort}`;
    const grant = { to: "ann", rights: ["read"], filter: "a" };
    expect((await sendJson(`${at}/access/grants`, "POST", grant)).status).toBe(201);
    const webhook = { filters: ["a"], to: `${url}/healthz` };
    expect((await sendJson(`${at}/consumers/hook`, "PUT", webhook)).status).toBe(403);
    expect((await fetch(`${at}/backup`, { method: "POST" })).status).toBe(401);
    const backup = await fetch(`${at}/backup`, { method: "POST", headers: asLocalAdministrator(member) });
    expect([backup.status, (await backup.arrayBuffer()).byteLength > 0]).toEqual([200, true]);
  });

  it("an edge that requires authentication lists only readable topics, even if its member requires none", async () => {
    const clusterSecretFile = secretFile();
    const member = await started({ clusterSecretFile });
    for (const topic of ["public", "private"]) await post(member, topic, "1");
    await sendJson(`${member.url}/access/grants`, "POST", {
      to: "@everyone",
      rights: ["read"],
      filter: "public",
    });
    const edge = await edgeOf([member], { clusterSecretFile, host: "0.0.0.0" });
    const answer = await fetch(`http://127.0.0.1:${edge.httpPort}/topics`);
    expect(await answer.json()).toMatchObject({ topics: [{ name: "public" }] });
  });

  it("a request forwarded by an edge has the permissions of the client's certificate or cookie, and cannot claim another identity", async () => {
    const clusterSecretFile = secretFile();
    const member = await started({ clusterSecretFile });
    for (const topic of ["d/lamp", "d/other"]) await post(member, topic, "1");
    const admin = await Admin.close(member.url);
    await admin.grant("@devices", "d/%u");
    const { https, close } = await startTlsNode({
      clusterSecretFile,
      edgeOf: [member.url],
      corsOrigins: ["*"],
    });
    onTestFinished(close);
    const statusOf = async (...args: [string, object]) => (await ask(https, ...args)).resume().statusCode;

    const lamp = await certify("O=devices, CN=lamp", { by: root });
    expect(await askJson(https, "/topics", lamp)).toMatchObject({ topics: [{ name: "d/lamp" }] });
    expect(await statusOf("/access", { ...lamp, headers: FORGED })).toBe(403);
    expect(await statusOf("/access", { headers: FORGED })).toBe(401);
    expect((await fetch(`${member.url}/access`, { headers: FORGED })).status).toBe(401);

    const auth = `root:${admin.account.password}`;
    const cookie = String(
      (await ask(https, "/login", { auth, method: "POST" })).resume().headers["set-cookie"],
    );
    const origin = "https://elsewhere.example";
    expect(await statusOf("/access", { headers: { cookie } })).toBe(200);
    expect(await statusOf("/access", { headers: { cookie, origin } })).toBe(401);
    expect(await statusOf("/topics", { ...lamp, headers: { origin } })).toBe(401);
    expect(await statusOf("/backup", { auth, method: "POST", headers: { origin } })).toBe(403);

    // The edge's cookie is also valid at the member, and a logout there ends it everywhere.
    expect((await fetch(`${member.url}/logout`, { method: "POST", headers: { cookie } })).status).toBe(204);
    expect(await statusOf("/access", { headers: { cookie } })).toBe(401);
  });
});
