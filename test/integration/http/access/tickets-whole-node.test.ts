/** Tests stream tickets (URLs that open a stream without a login) on a real node, with certificates, JWTs and restarts. */
import { randomUUID, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:http2";
import { json } from "node:stream/consumers";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { createLogger } from "../../../../src/base/runtime/logger.ts";
import { autoClose } from "../../../support/cleanup.ts";
import { eventually } from "../../../support/eventually.ts";
import { StreamClient } from "../../../support/stream-client.ts";
import { startTestNode } from "../../../support/test-node.ts";
import { EC, RSA, startProvider } from "../../../unit/security/provider.ts";
import { Admin } from "../../clients/closed-node.ts";
import { certify, root } from "../../tls/certificates.ts";
import { ask as askOverTls, mqttAt, startTlsNode } from "../../tls/support.ts";
import { as, ask, type Headers } from "./closed-host.ts";

const { node, https, close } = await startTlsNode();
afterAll(close);
const admin = await Admin.close(`http://${node.http}`);
const ROOT = as("root", admin.account.password);
const bearer = (token: string): Headers => ({ authorization: `Bearer ${token}` });

async function ticketOf(headers: Headers, body: object, url = admin.url): Promise<string> {
  const answer = await ask(url, "POST /tickets", headers, body);
  expect(answer.status, answer.json.detail).toBe(201);
  return answer.json.url;
}

async function follow(url: string): Promise<StreamClient> {
  return autoClose(StreamClient.open(url));
}

it("a stream ticket issued to a certificate user works without the certificate, and does not outlive it", async () => {
  await admin.grant("@fleet", "devices/%u/#");
  const { cert, key } = await certify("CN=dev-17, O=fleet", { by: root });
  const body = JSON.stringify({ topics: ["devices/dev-17/#"], expiresSeconds: 604_800 });
  const answer = await askOverTls(https, "/tickets", { method: "POST", cert, key }, body);
  const { url, expires } = (await json(answer)) as { url: string; expires: number };
  const { origin, search } = new URL(url);
  expect(origin).toBe(`https://${https}`);
  expect(expires).toBeLessThanOrEqual(Date.parse(new X509Certificate(cert).validTo));
  const stream = await askOverTls(https, `/stream${search}`);
  expect(await admin.readersOf("devices/dev-17/#")).toEqual(["dev-17"]);
  stream.destroy();
});

it("over HTTP/2 a ticket authenticates only its own request, not others on the connection", async () => {
  const session = connect(`https://${https}`, { ca: root.cert });
  onTestFinished(() => session.destroy());
  const made = session.request({ ":method": "POST", ":path": "/tickets", ...ROOT });
  const { url } = (await json(made.end(JSON.stringify({ topics: ["shared"] })))) as { url: string };
  const { origin, search } = new URL(url);
  expect(origin).toBe(`https://${https}`);
  const headOf = async (path: string) =>
    (await once(session.request({ ":path": path, origin: "https://pages.example" }), "response"))[0];
  expect(await headOf(`/stream${search}`)).toMatchObject({
    ":status": 200,
    "access-control-allow-origin": "https://pages.example",
  });
  expect(await headOf("/stream?topic=shared")).toMatchObject({ ":status": 401 });
  expect(await headOf(`/stream${search}&topic=other`)).toMatchObject({ ":status": 403 });
});

it("a stream ticket's URL accepts extra options such as last and until=end, also from a page of another origin", async () => {
  const url = `${await ticketOf(ROOT, { topics: ["job"] })}&last=2&event=name&format=raw&until=end`;
  for (const [text, more] of [
    ["1", ""],
    ["2", "&event=step"],
    ["3", "&end=true"],
  ])
    await ask(admin.url, `POST /topic/messages?topic=job${more}`, ROOT, text);
  const { events } = await (await follow(url)).ended();
  expect(events).toMatchObject([{ event: "step", data: "2" }, { data: "3" }, { event: "end" }]);
  const origin = "https://pages.example";
  const lastId = events.findLast(({ id }) => id !== undefined)?.id ?? "";
  const { status, headers } = await fetch(url, { headers: { origin, "last-event-id": lastId } });
  expect([status, headers.get("access-control-allow-origin")]).toEqual([204, origin]);
});

it("a back end can issue a ticket that marks a user as online, and the page may add the user's details", async () => {
  const shop = as("shop", (await admin.addUser("shop", "online/#")).password);
  const watcher = await follow(await ticketOf(shop, { topics: ["online/+"] }));
  const ann = await follow(
    await ticketOf(shop, { presence: { topic: "online/1", info: "Ann & Co", grace: 0 } }),
  );
  await follow(`${await ticketOf(shop, { presence: "online/2" })}&info=Bob`);
  ann.close();
  const records = (await watcher.count(3)).data.map((text) => JSON.parse(text));
  const shown = ({ topic, payload }: { topic: string; payload: unknown }) => [
    topic,
    typeof payload === "string" && payload !== "" ? JSON.parse(payload) : payload,
  ];
  expect(records.map(shown)).toMatchObject([
    ["online/1", { user: "shop", info: "Ann & Co" }],
    ["online/2", { user: "shop", info: "Bob" }],
    ["online/1", ""],
  ]);
});

it("a JWT with 200 user groups gets a short ticket URL that still has the relevant permissions and limits", async () => {
  const issuer = { audience: "broker", algorithms: ["RS256"], keys: [RSA.jwk], groupsClaim: "groups" };
  await admin.ask("PUT", "/access/issuers?name=idp", issuer);
  const ids = Array.from({ length: 200 }, () => randomUUID());
  const document = await admin.ask<{ grants: object[] }>("GET", "/access");
  const grants = ids.map((id, at) => ({ to: `@${id}`, right: "read", filter: `teams/${at}/#` }));
  const presence = { to: `@${ids[7]}`, right: "write", filter: "here/%u" };
  const limits = [{ to: `@${ids[8]}`, connections: 2 }];
  await admin.ask("PUT", "/access", {
    ...document,
    grants: [...document.grants, ...grants, presence],
    limits,
  });
  const token = bearer(await RSA.sign({ groups: ids }));
  const one = await ticketOf(token, { topics: ["teams/199/news"], presence: "here/ana" });
  const all = await ticketOf(token, { topics: ["teams/+/news"] });
  expect(one.length).toBeLessThan(600);
  expect(all.length).toBeLessThan(2_500);
  const streams = [await follow(one), await follow(all)];
  await expect(follow(one)).rejects.toThrow("quota_exceeded");
  for (const team of [200, 0, 199])
    await ask(admin.url, `POST /topic/messages?topic=teams/${team}/news`, ROOT, "1");
  const topics = async (at: number) =>
    (await streams[at]!.count(at + 1)).data.map((text) => JSON.parse(text).topic);
  expect([await topics(0), await topics(1)]).toEqual([
    ["teams/199/news"],
    ["teams/0/news", "teams/199/news"],
  ]);
  await admin.revoke(`@${ids[199]}`, "teams/199/#");
  for (const stream of streams) await stream.ended();
});

it("removing a JWT signing key invalidates the stream tickets issued for its tokens, also after a restart", async () => {
  const provider = await startProvider([RSA]);
  const first = await autoClose(startTestNode());
  const owner = await Admin.close(first.url);
  const issuer = { audience: "broker", algorithms: ["RS256", "ES256"], jwksUrl: provider.jwksUrl };
  await owner.ask("PUT", "/access/issuers?name=idp", issuer);
  await owner.grant("@users", "news");
  const ticketBy = async (signer: typeof RSA) =>
    ticketOf(bearer(await signer.sign()), { topics: ["news"] }, first.url);
  const old = await ticketBy(RSA);
  const stream = await follow(old);
  provider.answer = [EC];
  const newer = await ticketBy(EC);
  await stream.ended();
  await expect(follow(old)).rejects.toThrow("login_failed");
  await first.stop();
  const second = await startTestNode({ dataDir: first.dataDir });
  onTestFinished(() => second.stop());
  await expect(follow(old.replace(first.url, second.url))).rejects.toThrow("login_failed");
  await follow(newer.replace(first.url, second.url));
});

it("issuing the first stream ticket on a node without users disconnects no client, and the ticket survives a restart", async () => {
  const first = await autoClose(startTestNode());
  const client = await mqttAt(`mqtt://127.0.0.1:${first.mqttPort}`);
  const plain = await follow(`${first.url}/stream?topic=news`);
  const url = await ticketOf({}, { topics: ["news"] }, first.url);
  await client.publishAsync("news", "1", { qos: 1 });
  await plain.count(1);
  await first.stop();
  const second = await startTestNode({ dataDir: first.dataDir });
  onTestFinished(() => second.stop());
  await (await follow(`${url.replace(first.url, second.url)}&from=earliest`)).count(1);
});

it("a ticket never appears in logs, errors or monitoring responses", async () => {
  const said: string[] = [];
  const logged = await startTestNode({}, createLogger("debug", { write: (line) => void said.push(line) }));
  onTestFinished(() => logged.close());
  const owner = await Admin.close(logged.url);
  const headers = as("root", owner.account.password);
  const url = await ticketOf(headers, { topics: ["news"], presence: "here" }, logged.url);
  const value = new URL(url).searchParams.get("ticket") ?? "";
  const note = async (path: string, more: Headers = {}, method = "GET"): Promise<void> => {
    const answer = await fetch(`${logged.url}${path}`, { method, headers: more });
    said.push(JSON.stringify([...answer.headers]), await answer.text());
  };
  const stream = await follow(`${url}&colour=red`);
  for (const more of ["x", "?from=1", "&topic=a", "&from=never", "&format=%", `&ticket=${value}`])
    await note(`/stream?ticket=${value}${more}`);
  for (const path of ["/topics/a/b/stream", "/topics/news/messages", "/nothing", "/access/users"])
    for (const method of ["GET", "POST"]) await note(`${path}?ticket=${value}`, headers, method);
  for (const query of [`Ticket=${value}`, `ticket%3D${value}`, value])
    await note(`/stream?${query}`, headers);
  await note("/topics", bearer(value));
  for (const path of ["/clients", "/overview", "/metrics", "/access/usage"]) await note(path, headers);
  stream.close();
  await eventually(async () => expect(await owner.readersOf("news")).toEqual([]));
  const text = said.join("\n");
  for (const line of ['"parameter":"colour"', '"act":"GET /stream"', '"edge":"sse"'])
    expect(text).toContain(line);
  expect(text).not.toContain(value.split(".")[1]?.slice(0, 12));
});
