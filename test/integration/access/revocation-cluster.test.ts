/** Tests on three members and an edge that a revocation ends everything that came from the token. */
import { once } from "node:events";
import { expect, test } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { StreamClient } from "../../support/stream-client.ts";
import {
  clientAt,
  edgeOf,
  type Logged,
  post,
  secretFile,
  streamAt,
  subscribed,
  threeMembers,
} from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { mqttAt } from "../tls/support.ts";
import { BAD_LOGIN, connack, dismissal, NOT_AUTHORIZED } from "./login-stage.ts";
import { bearer, openShop, REVOKED, signed, verdict } from "./revocation-stage.ts";

const LONG = { timeout: 60_000 };
const PATIENT = { timeout: 15_000 };
const SELECTIONS = [
  ["her user", { user: "ana" }],
  ["its id", { id: "leaked" }],
] as const;

async function stage() {
  const clusterSecretFile = secretFile();
  const members = await threeMembers({ clusterSecretFile });
  const admin = await openShop(members[0]!, { allowDelayed: true });
  const edge = await edgeOf(members, { clusterSecretFile });
  return { admin, edge, members, nodes: [...members, edge] };
}

async function cookieOf(node: Logged, token: string) {
  const { headers } = await ask(node.url, "POST /login", bearer(token));
  return { cookie: headers.get("set-cookie")!.split(";")[0]! };
}

test.each(SELECTIONS)(
  "revoking a token by %s ends its connections, cookies, tickets, pulls and requests on every node",
  LONG,
  async (_name, selection) => {
    const { admin, nodes } = await stage();
    await admin.call("PUT /consumers/jobs", { filters: ["rooms/jobs"], workers: ["@users"] });
    const token = await signed("ana", { jti: "leaked" });
    const other = await signed("bia");
    const holders = [];
    for (const node of nodes) {
      const login = { username: "ana", password: token };
      const clients = [await clientAt(node, login), await mqttAt(`ws://${node.node.http}/mqtt`, login)];
      const cookie = await cookieOf(node, token);
      // A ticket that was made with the cookie is two steps away from the token.
      const tickets: string[] = [];
      for (const headers of [bearer(token), cookie])
        tickets.push((await ask(node.url, "POST /tickets", headers, { topics: ["rooms/a"] })).json.url);
      const streams = [
        await streamAt(node, "topic=rooms/a", bearer(token)),
        await streamAt(node, "topic=rooms/a", cookie),
        ...(await Promise.all(
          tickets.map((url) => autoClose(StreamClient.open(new URL(url, node.url).href))),
        )),
      ];
      holders.push({
        node,
        cookie,
        tickets,
        streams,
        received: await Promise.all(clients.map((client) => subscribed(client, "rooms/a"))),
        dismissals: clients.map(dismissal),
        pending: [
          ask(node.url, "POST /consumers/jobs/pull?wait=200", bearer(token)),
          ask(node.url, "POST /topic/requests?topic=rooms/asked&timeout=200", bearer(token), {}),
        ],
        bystander: await streamAt(node, "topic=rooms/a", bearer(other)),
      });
    }
    await expect.poll(() => admin.payloadsIn("rooms/asked"), PATIENT).toHaveLength(nodes.length);

    await admin.revoke(selection);
    await admin.call("POST /topic/messages?topic=rooms/a", { text: "secret" });

    for (const { node, cookie, tickets, streams, received, dismissals, pending, bystander } of holders) {
      await bystander.count(1);
      expect(await Promise.all(dismissals)).toEqual([NOT_AUTHORIZED, NOT_AUTHORIZED]);
      expect(received).toEqual([[], []]);
      for (const stream of streams) expect((await stream.ended()).text).not.toContain("secret");
      for (const response of pending) expect((await response).status).toBe(401);
      expect(await verdict(node, token)).toMatch(REVOKED);
      expect(await connack(node, { username: "ana", password: token })).toBe(BAD_LOGIN);
      for (const headers of [bearer(token), cookie]) {
        expect((await post(node, "rooms/a", "x", headers)).status).toBe(401);
        // An edge forwards this route to a member.
        expect((await ask(node.url, "GET /delayed", headers)).status).toBe(401);
      }
      for (const url of tickets) expect((await fetch(new URL(url, node.url))).status).toBe(401);
    }
  },
);

test.each(SELECTIONS)(
  "revoking a token by %s stops its wills, presences, delayed messages and schedules from every node",
  LONG,
  async (_name, selection) => {
    const { admin, nodes } = await stage();
    const token = await signed("ana", { jti: "leaked" });
    const login = { username: "ana", password: token };
    const will = { topic: "rooms/late", payload: Buffer.from("will"), qos: 1 as const };
    const lasting = { clean: false, properties: { sessionExpiryInterval: 600 } };
    const delayedWill = { ...lasting, will: { ...will, properties: { willDelayInterval: 4 } } };
    const presences = () =>
      Promise.all(
        nodes.map(
          async (_, at) => (await admin.attempt(`GET /topic/retained?topic=rooms/here/${at}`)).status,
        ),
      );
    const prepared = nodes.map(async (node, at) => {
      const connected = await clientAt(node, { ...login, will });
      await clientAt(node, { ...login, ...delayedWill, clientId: `connected-${at}` });
      await autoClose(
        StreamClient.open(`${node.url}/stream?presence=rooms/here/${at}&grace=1h`, bearer(token)),
      );
      const gone = await clientAt(node, { ...login, ...delayedWill, clientId: `gone-${at}` });
      return { node, at, connected, gone, cookie: await cookieOf(node, token) };
    });
    const holders = await Promise.all(prepared);
    await expect.poll(presences, PATIENT).toEqual([200, 200, 200, 200]);
    await Promise.all(
      holders.map(async ({ node, at, connected, gone, cookie }) => {
        gone.stream.destroy();
        await connected.publishAsync("$delayed/4/rooms/late", "mqtt", { qos: 1 });
        expect((await post(node, "rooms/late&delay=4s", "http", bearer(token))).ok).toBe(true);
        expect((await post(node, "rooms/late&delay=4s", "cookie", cookie)).ok).toBe(true);
        expect((await post(node, `rooms/late&delay=4s&every=1s&key=${at}`, "again", bearer(token))).ok).toBe(
          true,
        );
      }),
    );

    await admin.revoke(selection);

    await expect.poll(presences, PATIENT).toEqual([404, 404, 404, 404]);
    await admin.outwait("5s");
    expect(await admin.payloadsIn("rooms/late")).toEqual([]);
    expect((await admin.call("GET /delayed?stopped=true")).delayed).toHaveLength(nodes.length);
  },
);

test("a persistent session keeps its backlog for the next token, on another node", LONG, async () => {
  const { admin, edge, members } = await stage();
  const session = {
    username: "ana",
    clientId: "phone",
    clean: false,
    properties: { sessionExpiryInterval: 600 },
  };
  const first = await clientAt(edge, { ...session, password: await signed("ana") });
  await subscribed(first, "rooms/#");
  const closed = once(first as never, "close");
  await admin.revoke({ user: "ana" });
  await closed;
  for (const count of [1, 2]) await admin.call("POST /topic/messages?topic=rooms/a", [count]);

  const received: string[] = [];
  await clientAt(members[1]!, {
    ...session,
    password: await signed("ana"),
    customHandleAcks: (_topic, payload, _packet, done) => {
      received.push(String(payload));
      done(0);
    },
  });
  await expect.poll(() => received).toEqual(["[1]", "[2]"]);
});

test("a token signed just before the call is refused, and one signed just after it works", LONG, async () => {
  const { nodes, members } = await stage();
  const admin = await signed("root", { groups: ["owners"] });
  await openShop(members[0]!, { adminGroup: "owners" });
  // The users start at different fractions of a second, and each round goes through another node.
  const users = Array.from({ length: 10 }, async (_, nth) => {
    const user = `user-${nth}`;
    for (let round = 0; round < nodes.length; round += 1) {
      await new Promise((resolve) => setTimeout(resolve, nth * 100));
      const node = nodes[(nth + round) % nodes.length]!;
      const before = await signed(user);
      const { status } = await ask(node.url, "POST /access/revocations", bearer(admin), {
        issuer: "shop",
        user,
      });
      const after = await signed(user);
      expect(status).toBe(201);
      for (const each of nodes) {
        expect(await verdict(each, after)).toBe("works");
        await expect.poll(() => verdict(each, before)).toMatch(REVOKED);
      }
    }
  });
  await Promise.all(users);
});

test("a client that gets a new token as soon as it is disconnected can connect", LONG, async () => {
  const { admin, nodes } = await stage();
  const connect = async (node: Logged) => clientAt(node, { username: "ana", password: await signed("ana") });
  const clients = await Promise.all(nodes.map(connect));
  const returned = clients.map((client, at) => dismissal(client).then(() => connect(nodes[at]!)));
  await admin.revoke({ user: "ana" });
  for (const client of await Promise.all(returned)) await client.publishAsync("rooms/a", "back", { qos: 1 });
});
