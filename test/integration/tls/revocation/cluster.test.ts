/** Tests on members, an edge and workers that revoking a certificate ends everything that came from it. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { text } from "node:stream/consumers";
import { connect as connectTls, type SecureVersion } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { quoted } from "../../../../common/format.ts";
import { autoClose } from "../../../support/cleanup.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import type { TestNode } from "../../../support/test-node.ts";
import { BAD_LOGIN, dismissal, NOT_AUTHORIZED } from "../../access/login-stage.ts";
import { edgeOf, secretFile, subscribed, threeMembers } from "../../edges/stage.ts";
import { certify, type Pair, root } from "../certificates.ts";
import { ask, mqttAt, placeOf } from "../support.ts";
import { OpensslCa } from "./openssl-ca.ts";
import { askWith, close, device, REVOKED, stage, tlsSettings, verdict } from "./stage.ts";

const LONG = { timeout: 90_000 };
const PATIENT = { timeout: 15_000 };
const LASTING = { clean: false, properties: { sessionExpiryInterval: 600 } };

async function cluster() {
  const ca = new OpensslCa("/CN=Device CA");
  const settings = { ...tlsSettings(ca.pem), clusterSecretFile: secretFile() };
  const members = await threeMembers(settings);
  const closed = await close(members[0]!);
  const lost = ca.issue("/CN=dev-17");
  const revoke = () => closed.run(`certs revoke --serial ${lost.serial} --issuer ${quoted(ca.file)}`);
  return { ...closed, ca, lost, revoke, nodes: [...members, await edgeOf(members, settings)] };
}

async function streamOverHttp2({ node }: TestNode, { cert, key }: Pair) {
  const session = connectHttp2(`https://${node.tls?.https}`, { ca: root.cert, cert, key });
  onTestFinished(() => session.destroy());
  const stream = session.request({ ":path": "/topic/stream?topic=rooms/a" });
  expect((await once(stream, "response"))[0][":status"]).toBe(200);
  const status = async () =>
    (await once(session.request({ ":path": "/login" }).resume(), "response"))[0][":status"];
  const ended = text(stream);
  // A stream that is still open at the end of the test is aborted.
  ended.catch(() => "");
  return { ended, status };
}

test("revoking a certificate ends its connections, streams and tickets on every node", LONG, async () => {
  const { admin, ca, lost, revoke, nodes } = await cluster();
  const replacement = ca.issue("/CN=dev-17");
  const { cert, key } = lost;
  const holders = [];
  for (const node of nodes) {
    const https = node.node.tls?.https ?? "";
    const clients = [await device(node, lost), await mqttAt(`wss://${https}/mqtt`, { cert, key })];
    const ticket = new URL(
      (await askWith(node, lost, "POST /tickets", { topics: ["rooms/a"] })).json.url,
      node.url,
    );
    const ticketUrl = node.url + ticket.pathname + ticket.search;
    holders.push({
      node,
      ticketUrl,
      ticketStream: await autoClose(StreamClient.open(ticketUrl)),
      stream: text(await ask(https, "/topic/stream?topic=rooms/a", { cert, key })),
      http2: await streamOverHttp2(node, lost),
      namesakeOverHttp2: await streamOverHttp2(node, replacement),
      received: await Promise.all(clients.map((client) => subscribed(client, "rooms/a"))),
      dismissals: clients.map(dismissal),
      namesake: await subscribed(await device(node, replacement), "rooms/a"),
    });
  }

  await revoke();
  await admin.call("POST /topic/messages?topic=rooms/a", { text: "secret" });

  for (const { node, ticketUrl, ticketStream, stream, http2, received, dismissals, ...kept } of holders) {
    await expect.poll(() => kept.namesake, PATIENT).toHaveLength(1);
    expect(await kept.namesakeOverHttp2.status()).toBe(200);
    expect(await Promise.all(dismissals)).toEqual([NOT_AUTHORIZED, NOT_AUTHORIZED]);
    expect(received).toEqual([[], []]);
    for (const all of [await stream, await http2.ended, (await ticketStream.ended()).text])
      expect(all).not.toContain("secret");
    expect(await http2.status()).toBe(401);
    expect(await verdict(node, lost)).toMatch(REVOKED);
    await expect(device(node, lost)).rejects.toMatchObject({ code: BAD_LOGIN });
    await expect(device(node, lost, { protocolVersion: 4 })).rejects.toThrow(/refused/i);
    expect((await askWith(node, lost, "POST /topic/messages?topic=rooms/a", {})).status).toBe(401);
    // An edge forwards this route to a member.
    expect((await askWith(node, lost, "GET /delayed")).status).toBe(401);
    expect((await fetch(ticketUrl)).status).toBe(401);
  }
});

test("revoking a certificate stops its wills, presences, delayed messages and schedules", LONG, async () => {
  const { admin, lost, revoke, nodes } = await cluster();
  const will = { topic: "rooms/late", payload: Buffer.from("will"), qos: 1 as const };
  const delayedWill = { ...LASTING, will: { ...will, properties: { willDelayInterval: 6 } } };
  const presences = () =>
    Promise.all(
      nodes.map(async (_, at) => (await admin.attempt(`GET /topic/retained?topic=rooms/here/${at}`)).status),
    );
  const holders = [];
  for (const [at, node] of nodes.entries()) {
    const path = `/stream?presence=rooms/here/${at}&grace=1h`;
    const stream = await ask(node.node.tls?.https ?? "", path, { cert: lost.cert, key: lost.key });
    onTestFinished(() => void stream.destroy());
    const gone = await device(node, lost, { ...delayedWill, clientId: `gone-${at}` });
    holders.push({ node, at, stream, gone, connected: await device(node, lost, { will }) });
  }
  await expect.poll(presences, PATIENT).toEqual([200, 200, 200, 200]);
  // This presence is in its grace period when the certificate is revoked.
  holders[0]!.stream.destroy();
  await Promise.all(
    holders.map(async ({ node, at, connected, gone }) => {
      gone.stream.destroy();
      await connected.publishAsync("$delayed/6/rooms/late", "mqtt", { qos: 1 });
      for (const query of ["delay=6s", `delay=6s&every=1s&key=${at}`])
        expect(
          (await askWith(node, lost, `POST /topic/messages?topic=rooms/late&${query}`, {})).status,
        ).toBeLessThan(300);
    }),
  );

  await revoke();

  await expect.poll(presences, PATIENT).toEqual([404, 404, 404, 404]);
  await admin.outwait("7s");
  expect(await admin.payloadsIn("rooms/late")).toEqual([]);
  expect((await admin.call("GET /delayed?stopped=true")).delayed).toHaveLength(nodes.length);
});

test("a replacement device keeps the name and the persistent session, on another node", LONG, async () => {
  const { admin, ca, lost, revoke, run, nodes } = await cluster();
  const session = { ...LASTING, clientId: "dev-17" };
  const first = await device(nodes[3]!, lost, session);
  await subscribed(first, "rooms/#");
  expect((await run("clients show dev-17")).out).toContain(
    "certificate: serial number 1000, from CN=Device CA\n",
  );
  const dismissed = dismissal(first);
  expect(await revoke()).toEqual({ out: "revoked the certificate 1000 from CN=Device CA\n", notes: "" });
  await dismissed;
  for (const count of [1, 2]) await admin.call("POST /topic/messages?topic=rooms/a", [count]);

  const received: string[] = [];
  await device(nodes[1]!, ca.issue("/CN=dev-17"), {
    ...session,
    customHandleAcks: (_topic, payload, _packet, done) => {
      received.push(String(payload));
      done(0);
    },
  });
  await expect.poll(() => received).toEqual(["[1]", "[2]"]);
});

/** Sends `GET /login`, and keeps the connection open, so that the next one goes to another worker. */
async function visit({ node }: TestNode, maxVersion: SecureVersion, given: Pair | { session: Buffer }) {
  const socket = connectTls({ ...placeOf(node.tls?.https ?? ""), ca: root.cert, maxVersion, ...given });
  onTestFinished(() => void socket.destroy());
  const session = new Promise<Buffer>((resolve) => socket.once("session", resolve));
  socket.write("GET /login HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
  const [response] = await once(socket, "data");
  return {
    session,
    outcome: `${socket.isSessionReused() ? "resumed" : "new"} ${String(response).split(" ")[1]}`,
  };
}

test.each(["TLSv1.2", "TLSv1.3"] as const)(
  "a resumed %s session ends on every worker when its certificate or its intermediate CA is revoked",
  LONG,
  async (version) => {
    const ca = new OpensslCa("/CN=Root CA");
    const [first, second] = [new OpensslCa("/CN=First", ca), new OpensslCa("/CN=Second", ca)];
    const { node, run } = await stage(ca.pem, { workers: 2 });
    const [direct, ofFirst, ofSecond] = [ca.issue("/CN=a"), first.issue("/CN=b"), second.issue("/CN=c")];
    const sessions: Buffer[] = [];
    for (const { cert, key } of [direct, ofFirst, ofSecond])
      sessions.push(await (await visit(node, version, { cert, key })).session);
    const outcomes = async (): Promise<string[]> => {
      const all: string[] = [];
      for (const session of sessions) {
        const seen = new Set<string>();
        for (let nth = 0; nth < 4; nth += 1) seen.add((await visit(node, version, { session })).outcome);
        all.push([...seen].join(" and "));
      }
      return all;
    };
    expect(await outcomes()).toEqual(["resumed 200", "resumed 200", "resumed 200"]);
    await run(`certs revoke --crl ${quoted(ca.crl(direct, first.issued!))}`);
    await expect.poll(outcomes, PATIENT).toEqual(["resumed 401", "resumed 401", "resumed 200"]);
  },
);

test("`clients show` names the certificate of an MQTT client and of a stream", async () => {
  const lost = await certify("CN=dev-17", { by: root });
  const { node, admin, run } = await stage(root.cert);
  await device(node, lost, { ...LASTING, clientId: "dev-17" });
  const stream = await ask(node.node.tls?.https ?? "", "/topic/stream?topic=rooms/a", lost);
  onTestFinished(() => void stream.destroy());
  const { clients } = await admin.call("GET /clients");
  expect(clients).toHaveLength(2);
  for (const { id, edge } of clients)
    expect((await run(`clients show ${id} --protocol ${edge}`)).out).toContain(
      `serial number ${new X509Certificate(lost.cert).serialNumber}, from CN=root`,
    );
});
