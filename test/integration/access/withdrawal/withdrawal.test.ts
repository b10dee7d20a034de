/** Tries a denied topic and a revoked token on every way in and out of the broker, at a member and at an edge. */
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { makeCertificate, tlsFlags } from "../../../../load/lib/tls.ts";
import { REQUIREMENTS } from "../../../../src/protocols/http/access/requirement.ts";
import { eventually } from "../../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../../support/test-node.ts";
import { ask, Device, http2Fetch, Stage } from "../matrix-stage.ts";
import { ROUTES } from "../matrix-table.ts";
import { KEPT, ROUTES_WITHOUT_TOPICS, WAYS } from "./table.ts";
import { DENY_USER, ISSUER, tokenOf, tryWay, WIDE_GRANTS, WITHDRAWALS, withdraw } from "./trial.ts";
import { MARKS, type Place, pairUnder, passageOf, payloadOf } from "./visit.ts";

let caFile: string;
let stage: Stage;
let remote: TestNode;
let keeper: Device;
let keeperAtEdge: Device;

/** Fills the two kept topics with everything that a route can show of a topic. */
async function fillKeptTopics(): Promise<void> {
  const topics = pairUnder(KEPT);
  await stage.do("PUT /alarms/keeper", { filter: `${KEPT}/+`, when: "> 0" });
  await stage.do("PUT /consumers/keeper", { filters: topics, workers: ["@users"] });
  const will = { topic: topics[0], payload: Buffer.from(String(payloadOf(topics[0]))) };
  keeper = await Device.open(stage.cluster.node(1), stage.root.account, {
    clientId: "keeper",
    clean: false,
    will,
  });
  const refusing = await Device.open(stage.cluster.node(1), stage.root.account, {
    customHandleAcks: (_topic, _payload, _packet, respond) => respond(0x99),
  });
  await refusing.subscribe(`$share/refusing/${KEPT}/+`);
  for (const topic of topics) {
    const value = payloadOf(topic);
    await keeper.subscribe(topic);
    await keeper.subscribe(`$share/keeper/${topic}`);
    await stage.do(`PUT /retention?filter=${topic}`, { age: "1d" });
    await stage.do(`PUT /schemas?filter=${topic}`, { title: "anything" });
    await stage.do(`POST /topic/messages?topic=${topic}&retain=true`, value);
    await stage.do(`POST /topic/messages?topic=${topic}&delay=1h`, value);
    await stage.do(`POST /topic/imported?topic=${topic}`, {
      readings: [{ time: Date.now() - 3_600_000, value }],
    });
  }
  const group = encodeURIComponent(`$share/refusing/${KEPT}/+`);
  await eventually(async () => expect(JSON.parse(await stage.do(`GET /share?group=${group}`)).dead).toBe(2));
  await refusing.drop();
  const { messages } = JSON.parse(await stage.do("POST /consumers/keeper/pull?max=2"));
  await stage.do("POST /consumers/keeper/ack", {
    dead: messages.map(({ receipt }: { receipt: string }) => receipt),
  });
}

beforeAll(async () => {
  const certificate = await makeCertificate();
  caFile = certificate.caFile;
  const secretFile = `${caFile}.secret`;
  writeFileSync(secretFile, "s".repeat(32), { mode: 0o600 });
  const flags = [...tlsFlags(certificate), "--cluster-secret-file", secretFile];
  [stage, remote] = await Promise.all([Stage.start(1, flags), startTestNode()]);
  await stage.do("PUT /access/issuers?name=shop", { ...ISSUER, sharedUsers: true });
  for (const { right, filter } of WIDE_GRANTS)
    await stage.do("POST /access/grants", { to: "@wide", rights: [right], filter });
  await fillKeptTopics();
  // Beyond 4,096 topics, a filter without a prefix is no longer resolved to a list, but tested on each message.
  for (let at = 0; at < 4_096; at += 1) keeper.client.publish(`many/${at}`, "1");
  await keeper.publish("many/last");
  keeperAtEdge = await Device.open(await stage.cluster.addEdge({ flags }), stage.root.account);
  for (const topic of pairUnder(KEPT)) await keeperAtEdge.subscribe(topic);
});

afterAll(async () => {
  await Promise.all([keeper?.drop(), keeperAtEdge?.drop()]);
  await Promise.all([stage?.close(), remote?.close()]);
});

test("every route that is not for administrators alone has a row", async () => {
  const { paths }: { paths: Record<string, Record<string, { description: string }>> } = JSON.parse(
    await stage.do("GET /openapi.json"),
  );
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { description }]) => ({
      name: `${method.toUpperCase()} ${path}`,
      isForAdmins: description.includes(`this requires ${REQUIREMENTS.admin}.`),
    })),
  );
  const rows = WAYS.flatMap(([row]) => /^[A-Z]+ \/[^?,]*/.exec(row) ?? []);
  const open = routes.filter(({ isForAdmins }) => !isForAdmins).map(({ name }) => name);
  expect([...new Set(rows), ...ROUTES_WITHOUT_TOPICS].sort()).toEqual(open.sort());
  expect(Object.keys(ROUTES).sort()).toEqual(routes.map(({ name }) => name).sort());
});

describe.each(["a member", "an edge"])("at %s", (where) => {
  function placeOf(): Place {
    const node = where === "an edge" ? stage.cluster.edges[0]! : stage.cluster.node(1);
    const overHttp2 = () => ({ http: node.https!, mqtt: node.mqtt, http2: http2Fetch(caFile) });
    return { stage, node, overHttp2, remote: `mqtt://127.0.0.1:${remote.mqttPort}` };
  }

  test.each(WITHDRAWALS.map((it) => [it.name, it] as const))("%s closes every way", async (_, withdrawal) => {
    const ways = WAYS.filter(([, way]) => withdrawal.appliesTo(way));
    const failures: string[] = [];
    const attempt = ([row, way]: (typeof WAYS)[number]): Promise<unknown> =>
      tryWay(placeOf(), withdrawal, row, way).catch(({ message }: Error) =>
        failures.push(`${row}: ${message.replace(/\s+/g, " ").slice(0, 600)}`),
      );
    await Promise.all(ways.filter(([, way]) => way.alone === undefined).map(attempt));
    for (const row of ways.filter(([, way]) => way.alone !== undefined)) await attempt(row);
    expect(failures.sort().join("\n")).toBe("");
  });

  /** Sends a route's harmless request from the permission matrix, with a topic that no rule denies. */
  async function call(route: string, token: string): Promise<{ status: number; text: string }> {
    const [, , query = "", body] = ROUTES[route]!;
    const request = `${route}?${query}`
      .replace(/\{topic\}|TOPIC/, "spare")
      .replace("{id}", "9")
      .replace("{name}", "spare");
    const answer = await ask(placeOf().node, token, request, body);
    if (!/\/streams?$/.test(route)) return { status: answer.status, text: await answer.text() };
    await answer.body?.cancel();
    return { status: answer.status, text: "" };
  }

  test("a route without topics names no denied topic", async () => {
    const user = `monitor at ${where}`.replaceAll(" ", "-");
    const token = await tokenOf(user, DENY_USER.claims(user));
    await withdraw(placeOf(), DENY_USER.request(user, { rights: ["read"] }));
    for (const route of ROUTES_WITHOUT_TOPICS) {
      const { status, text } = await call(route, token);
      const [act, permitted] = ROUTES[route]!;
      // Unlike the clients of the matrix, this one may read and write the topic that gives the stream key.
      const isRefused = act === "manage" && route !== "POST /stream-key";
      expect.soft(status, route).toBe(isRefused ? 403 : permitted);
      // A client may see its own deny rules.
      expect.soft(passageOf(text.replaceAll("+/+/vault", ""), MARKS).denied, `${route}: ${text}`).toBe(false);
    }
  });

  test("every route that needs credentials refuses an administrator's revoked token", async () => {
    const user = `owner at ${where}`.replaceAll(" ", "-");
    const token = await tokenOf(user, { groups: ["owners"] });
    const routes = Object.keys(ROUTES).filter(
      (route) => ROUTES[route]![0] !== "public" || route === "GET /login",
    );
    for (const route of routes)
      expect.soft([401, 403], route).not.toContain((await call(route, token)).status);
    await withdraw(placeOf(), ["POST /access/revocations", { issuer: "shop", user }]);
    for (const route of routes) expect.soft((await call(route, token)).status, route).toBe(401);
    expect((await ask(placeOf().node, token, "POST /login")).status).toBe(401);
  });
});
