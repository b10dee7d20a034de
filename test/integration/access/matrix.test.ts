/** Tests every action by every kind of client on every protocol, before and after permissions are revoked. The tests must run in order. */

import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { buffer } from "node:stream/consumers";
import { generate } from "mqtt-packet";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { makeCertificate, tlsFlags } from "../../../load/lib/tls.ts";
import { PacketType } from "../../../src/protocols/mqtt/packets/protocol.ts";
import { sample } from "../../support/effort.ts";
import { type Cell, follow, HTTP_PROBES, PROBES, pairOf, TRANSPORTS } from "./matrix-probes.ts";
import { ask, Device, http2Fetch, type Proof, Stage, tokenOf } from "./matrix-stage.ts";
import { ACTS, AFTER, BEFORE, PACKETS, permits, ROUTES, TAKES_SLASHES } from "./matrix-table.ts";

const CLIENTS = [...BEFORE.keys()];
const NODES = [1, 2];
/** The number that stands for the edge where a node id is expected. */
const EDGE = 3;
const BAD_LOGINS = ["blocked", "expired", "foreign"];

let stage: Stage;
let proofs: Readonly<Record<string, Proof>>;
let http2: typeof fetch;
let cells = 0;

beforeAll(async () => {
  const certificate = await makeCertificate();
  http2 = http2Fetch(certificate.caFile);
  const secretFile = `${certificate.caFile}.secret`;
  writeFileSync(secretFile, "s".repeat(32), { mode: 0o600 });
  const flags = [...tlsFlags(certificate), "--cluster-secret-file", secretFile];
  stage = await Stage.start(NODES.length, flags);
  const { root } = stage;
  proofs = {
    nobody: null,
    user: await root.addUser("user"),
    group: await root.addUser("group", ["@team"]),
    admin: await root.addUser("admin", ["@admins"]),
    monitor: await root.addUser("monitor"),
    blocked: await root.addUser("blocked", ["@admins"]),
    token: tokenOf({ sub: "token" }),
    expired: tokenOf({ sub: "expired", exp: Math.floor(Date.now() / 1000) - 3_600 }),
    foreign: tokenOf({ sub: "foreign", iss: "another issuer" }),
  };
  for (const name of ["user", "token", ...BAD_LOGINS]) await root.grant(name, ["read", "write"], `${name}/#`);
  await root.grant("@everyone", ["read", "write"], "nobody/#");
  await root.grant("@team", ["read", "write"], "%u/#");
  await root.grant("@users", ["read"], "+/+/z");
  await root.grant("monitor", ["read"], "$SYS/#");
  await stage.do("PATCH /access/users?name=blocked", { blocked: true });
  await stage.publish(
    CLIENTS.flatMap((name) => pairOf(`${name}/kept`)),
    "&retain=true",
  );
  for (const name of CLIENTS) await stage.do(`PUT /consumers/${name}`, { filters: [`${name}/kept/#`] });
  await stage.settled();
  await stage.cluster.addEdge({ flags });
});

afterAll(() => stage?.close());

function cellOf(name: string, id: number, isHttp2 = false): Cell {
  const node = id === EDGE ? stage.cluster.edges[0]! : stage.cluster.node(id);
  cells += 1;
  const refusal = ["nobody", ...BAD_LOGINS].includes(name) ? 401 : 403;
  return {
    stage,
    node: isHttp2 ? { http: node.https!, mqtt: node.mqtt, http2 } : node,
    proof: proofs[name]!,
    refusal,
    fresh: `${name}/${cells}`,
    kept: `${name}/kept`,
  };
}

function holds(table: typeof BEFORE, id: number): void {
  holdsOver(table, id, false);
  describe("over HTTP/2", () => holdsOver(table, id, true));
}

function holdsOver(table: typeof BEFORE, id: number, isHttp2: boolean): void {
  test.each(isHttp2 ? HTTP_PROBES : PROBES)(
    "over %s, each client can perform exactly the actions that its permissions allow",
    async (_, probes) => {
      await Promise.all(
        CLIENTS.map(async (name) => {
          for (const act of ACTS) {
            const probe = probes[act];
            if (typeof probe === "string") continue;
            expect
              .soft(await probe(cellOf(name, id, isHttp2)).catch(String), `${name}: ${act}`)
              .toBe(table.get(name)!.has(act));
          }
        }),
      );
    },
  );

  test.each([
    ["/stream?", ["publish"]],
    ["/stream?topic=TOPIC&", ["publish", "subscribe"]],
    ["/topics/TOPIC/stream?", ["publish", "subscribe"]],
  ])("announcing online presence through %s needs the permissions %j", async (path, acts) => {
    await Promise.all(
      CLIENTS.map(async (name) => {
        const { node, proof, refusal, kept, fresh } = cellOf(name, id);
        const stream = path.replace("TOPIC", encodeURIComponent(`${kept}/a`));
        const answer = await ask(node, proof, `GET ${stream}presence=${fresh}/here&grace=0`);
        await answer.body?.cancel();
        const isPermitted = acts.every((act) => table.get(name)!.has(act));
        expect.soft(answer.status, name).toBe(isPermitted ? 200 : refusal);
        if (!isPermitted) expect.soft(await stage.has(`${fresh}/here`), name).toBe(false);
      }),
    );
  });

  test("every HTTP route accepts or refuses each client as the permission table specifies", async () => {
    await Promise.all(
      CLIENTS.map(async (name) => {
        const { node, proof, refusal, kept, fresh } = cellOf(name, id, isHttp2);
        for (const [route, [act, status, query = "", body]] of Object.entries(ROUTES)) {
          const topic = encodeURIComponent(`${route.startsWith("DELETE") ? fresh : kept}/a`);
          const request = `${route}?${query}`
            .replace(/\{topic\}|TOPIC/, topic)
            .replace("{id}", "9")
            .replace("{name}", route.startsWith("DELETE") ? "unknown" : name);
          const sent = body && JSON.parse(JSON.stringify(body).replaceAll("TOPIC", `${kept}/a`));
          const isPermitted =
            act === "public"
              ? route !== "GET /login" || !BAD_LOGINS.includes(name)
              : permits(table.get(name)!, act);
          const withSlashes = TAKES_SLASHES.test(route) ? [request.replaceAll("%2F", "/")] : [];
          for (const spelling of [request, ...withSlashes]) {
            const answer = await ask(node, proof, spelling, sent);
            await (/\/streams?$/.test(route) ? answer.body?.cancel() : answer.arrayBuffer());
            expect.soft(answer.status, `${name}: ${spelling}`).toBe(isPermitted ? status : refusal);
          }
        }
      }),
    );
  });
}

describe("every entry point has an access rule", () => {
  test("the route table lists exactly the routes of /openapi.json", async () => {
    const { paths }: { paths: Record<string, object> } = JSON.parse(await stage.do("GET /openapi.json"));
    const routes = Object.entries(paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
    );
    expect(routes.sort()).toEqual(Object.keys(ROUTES).sort());
  });

  test("the packet table lists exactly the MQTT packet types", () => {
    const types = Object.entries(PACKETS).map(([name, [, hex]]) => [name, Number.parseInt(hex[0]!, 16)]);
    expect(Object.fromEntries(types)).toEqual(PacketType);
  });

  test.each(Object.entries(PACKETS))(
    "%s pipelined after a refused CONNECT has no effect",
    async (_, [, hex]) => {
      const password = Buffer.from(String(proofs["expired"]));
      const login = generate({
        cmd: "connect",
        protocolVersion: 5,
        clientId: "hasty",
        username: "token",
        password,
      });
      const socket = connect(stage.cluster.node(1).mqtt);
      socket.write(Buffer.concat([login, Buffer.from(hex, "hex")]));
      const answer = await buffer(socket);
      // The node sends either a refusing CONNACK or nothing, because a forbidden packet may close the connection first.
      if (answer.length > 0)
        expect([answer[0], answer[1], answer[3]! >= 0x80]).toEqual([0x20, answer.length - 2, true]);
      expect(await stage.has("nobody/p")).toBe(false);
    },
  );
});

describe.each(sample([1], NODES))("before the revocation, at node %i", (id) => holds(BEFORE, id));

describe("before the revocation, at an edge", () => holdsOver(BEFORE, EDGE, false));

/** Opens a client's subscriptions and streams. For each, it returns a function that checks it after permissions are revoked. */
function readersOf(name: string, id: number): Promise<() => Promise<void>>[] {
  const cell = cellOf(name, id);
  const prefix = `${name}/held`;
  const keeps = AFTER.get(name)!.has("subscribe");
  const overMqtt = TRANSPORTS.flatMap((transport) =>
    ["", `$share/${transport}-${id}/`].map(async (share) => {
      const device = await Device.open(cell.node, cell.proof, {}, transport);
      expect(await device.subscribe(`${share}${prefix}/#`)).toBe(1);
      return async () => {
        // A worker stays connected while it may log in, and gets the `/z` that every user may still read.
        const expected = keeps ? [`${prefix}/a`] : share === "" || name === "nobody" ? [] : [`${prefix}/z`];
        await (expected[0] === undefined ? device.closed : device.through(expected[0]));
        expect(device.topics, `${name}, ${transport}, node ${id}`).toEqual(expected);
      };
    }),
  );
  const overSse = [cell, cellOf(name, id, true)].map((over) =>
    follow(over, prefix).then((stream) => async () => {
      await (keeps ? stream.until(({ text }) => text.includes(`${prefix}/a`)) : stream.ended());
      expect(stream.text.includes(`${prefix}/a`), `${name}, SSE, node ${id}`).toBe(keeps);
      // undici sends no POST on a connection that has an open request.
      stream.close();
    }),
  );
  return [...overMqtt, ...overSse];
}

test("a revocation applies to open connections and streams on both nodes and the edge before the next message", async () => {
  const names = CLIENTS.filter((name) => BEFORE.get(name)!.has("subscribe"));
  const checks = await Promise.all(
    names.flatMap((name) => [...NODES, EDGE].flatMap((id) => readersOf(name, id))),
  );
  const everywhere = (name: string): Promise<Device[]> =>
    Promise.all(
      [...stage.cluster.nodes, ...stage.cluster.edges].flatMap((node) =>
        TRANSPORTS.map((over) => Device.open(node, proofs[name]!, {}, over)),
      ),
    );
  const [writers, monitors] = [await everywhere("token"), await everywhere("monitor")];
  for (const writer of writers) expect(await writer.publish("token/written")).toBe(0);
  for (const monitor of monitors) expect(await monitor.subscribe("$SYS/#")).toBeLessThan(0x80);
  await stage.do("DELETE /topic?topic=token/written");

  await stage.revoke("@everyone", "read,write", "nobody/#");
  await stage.revoke("user", "read", "user/#");
  await stage.revoke("token", "write", "token/#");
  await stage.revoke("monitor", "read", "$SYS/#");
  for (const name of ["group", "admin"]) await stage.do(`PATCH /access/users?name=${name}`, { groups: [] });
  await stage.publish(names.map((name) => `${name}/held/a`));
  await stage.publish(
    names.filter((name) => !AFTER.get(name)!.has("subscribe")).map((name) => `${name}/held/z`),
  );

  await Promise.all([...checks.map((check) => check()), ...monitors.map(({ closed }) => closed)]);
  for (const writer of writers) await writer.publish("token/written");
  expect(await stage.has("token/written")).toBe(false);
});

describe.each(sample([2], [...NODES, EDGE]))("after the revocation, at node %i", (id) => holds(AFTER, id));
