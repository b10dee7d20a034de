/** Gives generated ACL files to a real mosquitto and to the import, and compares what clients may publish and receive. */
import { readFileSync } from "node:fs";
import mqtt, { type MqttClient } from "mqtt";
import { expect } from "vitest";
import { freePort, waitUntil } from "../../../load/lib/support.ts";
import type { Difference } from "../../../src/services/security/mosquitto-acl.ts";
import { autoClose } from "../../support/cleanup.ts";
import {
  type AclClient,
  type AclFile,
  aclFileOf,
  isLossReported,
  LATER_USER,
  type Right,
  TOPICS,
  VERSION_TOPIC,
} from "../../support/mosquitto-acl.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { OWN_ACCOUNT, PATIENCE_MS, Site, startMosquitto } from "./support.ts";

/** The numbers of files, by the kind of client that lost something which the import reported. */
export interface Tally {
  files: number;
  checks: number;
  allowedByMosquitto: number;
  withAnyDifference: number;
  forImportedUsers: number;
  forLaterUser: number;
  forClientIdWithSlash: number;
}

type Allowed = Readonly<Record<Right, ReadonlySet<string>>>;

const PASSWORD = "coconut";
/** The user who publishes to every topic, so that the other clients' deliveries can be observed. */
const SOURCE = "source";
const NOT_AUTHORIZED = 0x87;
const FILTERS = ["#", VERSION_TOPIC];

function connect(port: number, { user, id }: AclClient, password = PASSWORD): Promise<MqttClient> {
  const login = user === "" ? {} : { username: user, password };
  return mqtt.connectAsync({
    host: "127.0.0.1",
    port,
    protocolVersion: 5,
    reconnectPeriod: 0,
    clientId: id,
    ...login,
  });
}

/** Resolves with `undefined` if the broker refuses for lack of permission, and rethrows other errors. */
function unlessRefused<Result>(request: Promise<Result>): Promise<Result | undefined> {
  return request.catch((error) => {
    if (error.code === NOT_AUTHORIZED || error.packet?.granted?.[0] === NOT_AUTHORIZED) return undefined;
    throw error;
  });
}

/** Publishes to every topic, and returns those that the broker accepted. */
async function publishAll(client: MqttClient): Promise<Set<string>> {
  const accepted = new Set<string>();
  const waiting = [...TOPICS];
  // Twenty at a time is mosquitto's Receive Maximum.
  const publishing = Array.from({ length: 20 }, async () => {
    for (let topic = waiting.pop(); topic !== undefined; topic = waiting.pop())
      if (await unlessRefused(client.publishAsync(topic, "", { qos: 1 }))) accepted.add(topic);
  });
  await Promise.all(publishing);
  return accepted;
}

/**
 * Returns what each client of the file may publish and receive. No topic is readable by every client, so none
 * can mark the end of the deliveries. Instead, each client waits for its `awaited` topics, and then for the
 * acknowledgement of its UNSUBSCRIBE.
 */
async function observe(
  port: number,
  { clients }: AclFile,
  sourcePassword: string,
  awaited: readonly (readonly string[])[] = [],
): Promise<Allowed[]> {
  const source = await connect(port, { user: SOURCE, id: SOURCE }, sourcePassword);
  // A node refuses anonymous clients if they have no grant at all.
  const connected = await Promise.all(clients.map((client) => unlessRefused(connect(port, client))));
  try {
    const written = await Promise.all(connected.map((client) => client && publishAll(client)));
    const heard = connected.map(() => new Set<string>());
    await Promise.all(
      connected.flatMap((client, at) => {
        client?.on("message", (topic) => heard[at]?.add(topic));
        return client
          ? FILTERS.map((filter) => unlessRefused(client.subscribeAsync(filter, { qos: 0 })))
          : [];
      }),
    );
    expect((await publishAll(source)).size).toBe(TOPICS.length);
    await waitUntil(
      () => awaited.every((topics, at) => topics.every((one) => heard[at]?.has(one))),
      PATIENCE_MS,
    );
    await Promise.all(connected.map((client) => client?.unsubscribeAsync(FILTERS)));
    return heard.map((read, at) => ({ read, write: written[at] ?? new Set() }));
  } finally {
    await Promise.all([source, ...connected].map((client) => client?.endAsync()));
  }
}

async function observeMosquitto(program: string, site: Site, file: AclFile): Promise<Allowed[]> {
  const port = await freePort();
  site.write("acl", `${file.text}user ${SOURCE}\ntopic write #\n`);
  site.write(
    "mosquitto.conf",
    `listener ${port} 127.0.0.1\n${OWN_ACCOUNT}\nallow_anonymous ${file.isAnonymous}\nset_tcp_nodelay true\npassword_file @/passwd\nacl_file @/acl\n`,
  );
  const mosquitto = await startMosquitto(program, site.path("mosquitto.conf"), port);
  return observe(port, file, PASSWORD).finally(() => mosquitto.stop());
}

/** Replaces the node's rules with the import of the file, then adds one more user. Returns the reported differences. */
async function importInto(
  { url, node }: TestNode,
  site: Site,
  file: AclFile,
): Promise<readonly Difference[]> {
  const send = async (method: string, path: string, body: object) => {
    const headers = { "content-type": "application/json", authorization: `Bearer ${node.localSecret}` };
    const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return JSON.parse(text);
  };
  const passwordsOf = (users: readonly string[]): string =>
    readFileSync(site.path("passwd"), "utf8")
      .split("\n")
      .filter((line) => users.includes(line.split(":")[0] ?? ""))
      .join("\n");
  await send("PUT", "/access", { users: [{ name: "root", groups: ["@admins"] }], grants: [], deny: [] });
  const body = { passwords: passwordsOf(file.users), acl: file.text, anonymous: file.isAnonymous };
  const { differences = [] } = await send("POST", "/access/import", body);
  await send("POST", "/access/import", { passwords: passwordsOf([LATER_USER]), acl: "user nobody" });
  return differences;
}

/**
 * Compares `count` files, starting with that of `firstSeed`. Fails if Jangada allows anything that mosquitto
 * does not, or refuses something without the import having reported it.
 */
export async function compareAclFiles(program: string, firstSeed: number, count: number): Promise<Tally> {
  const site = new Site();
  site.addUsers(
    Object.fromEntries(["a", "b", "x", "a/b", "a+", LATER_USER, SOURCE].map((name) => [name, PASSWORD])),
  );
  const node = await autoClose(startTestNode());
  const tally: Tally = {
    files: 0,
    checks: 0,
    allowedByMosquitto: 0,
    withAnyDifference: 0,
    forImportedUsers: 0,
    forLaterUser: 0,
    forClientIdWithSlash: 0,
  };
  for (let seed = firstSeed; seed < firstSeed + count; seed += 1) {
    const file = aclFileOf(seed);
    const expected = await observeMosquitto(program, site, file);
    const differences = await importInto(node, site, file);
    const awaited = file.clients.map((client, at) =>
      [...(expected[at]?.read ?? [])].filter(
        (topic) => !isLossReported(file, differences, client, "read", topic),
      ),
    );
    const actual = await observe(node.mqttPort, file, node.node.localSecret, awaited);
    const wrong: string[] = [];
    const losers = new Set<keyof Tally>();
    for (const [at, client] of file.clients.entries()) {
      for (const right of ["read", "write"] as const) {
        for (const topic of right === "read" ? [...TOPICS, VERSION_TOPIC] : TOPICS) {
          const [before, after] = [expected, actual].map((all) => all[at]?.[right].has(topic));
          tally.checks += 1;
          tally.allowedByMosquitto += Number(before);
          if (before === after) continue;
          if (before && isLossReported(file, differences, client, right, topic)) losers.add(kindOf(client));
          else wrong.push(`${JSON.stringify(client)} ${after ? "may" : "may not"} ${right} ${topic}`);
        }
      }
    }
    expect(wrong, `seed ${seed}:\n${file.text}${JSON.stringify(differences, null, 2)}`).toEqual([]);
    tally.files += 1;
    if (losers.size > 0) tally.withAnyDifference += 1;
    for (const kind of losers) tally[kind] += 1;
  }
  return tally;
}

function kindOf({ user, id }: AclClient): keyof Tally {
  if (id.includes("/")) return "forClientIdWithSlash";
  return user === LATER_USER ? "forLaterUser" : "forImportedUsers";
}
