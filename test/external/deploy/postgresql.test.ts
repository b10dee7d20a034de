/**
 * Runs the PostgreSQL example and Telegraf as docs/devices/fleet.md shows them, against a real database. It needs
 * PostgreSQL's programs, libfaketime and `telegraf`, which `.ci/release postgresql` installs.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { Child } from "../../../load/lib/children.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";
import { type Address, startServer } from "../../../load/lib/server.ts";
import { ShiftedClock } from "../../../load/lib/shifted-clock.ts";
import { delay, inParallel, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { textUnder } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";
import { PostgresqlServer } from "./postgresql-server.ts";

const GUIDE = textUnder(readText("docs/devices/fleet.md"), "Storing readings in PostgreSQL");
const blockOf = (language: string): string => GUIDE.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "";
const [INSTALL, CREATE_TABLE = "", START = ""] = blockOf("sh").split("\n");

const CONSUMER = "postgresql";
const FILTER = "devices/+/heat";
const BACKEND = { user: "backend", password: "a password for the test" };
const PATIENCE = { timeout: 120_000, interval: 100 };

const urlOf = ({ host, port }: Address): string => `http://${host}:${port}`;

/** Returns a folder in which the reader has installed Jangada. */
function project(): string {
  const folder = temporaryDirectory("fleet");
  onTestFinished(() => removeDirectory(folder));
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(repositoryRoot(), join(folder, "node_modules", "jangada"));
  return folder;
}

async function started(command: string, cwd: string, env: Record<string, string>): Promise<Child> {
  const child = await Child.start("sh", ["-c", `exec ${command}`], { cwd, env });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  return child;
}

async function startNode(dataDir: string, launcher: readonly string[] = []) {
  const node = await startServer({ dataDir, launcher });
  onTestFinished(async () => void (await node.child.stop("SIGKILL")));
  return node;
}

function clientOf(urls: readonly string[], account = {}): Jangada {
  const client = new Jangada([...urls], account);
  onTestFinished(() => client.close());
  return client;
}

function createTable(folder: string, { url }: PostgresqlServer): void {
  execFileSync("sh", ["-c", CREATE_TABLE], { cwd: folder, env: { ...process.env, DATABASE_URL: url } });
}

function startExample(folder: string, { url }: PostgresqlServer, urls: readonly string[]): Promise<Child> {
  return started(START, folder, { DATABASE_URL: url, JANGADA_URL: urls.join() });
}

const DEVICES = Array.from({ length: 20 }, (_, at) => `devices/${at}/heat`);

/** Publishes the numbers from `first` up to `end` for every device. */
async function publishReadings(client: Jangada, first: number, end: number): Promise<void> {
  const payloads = Array.from({ length: end - first }, (_, at) => String(first + at));
  await Promise.all(DEVICES.map((topic) => client.publishBatch(topic, payloads)));
}

/** Returns the topics' messages in the form of `rowsOf`. */
async function messagesOf(client: Jangada): Promise<string[]> {
  const rows: string[] = [];
  for (const topic of DEVICES)
    for await (const it of client.history(topic))
      rows.push([it.id, it.topic, it.publishedAt.getTime(), it.text()].join("|"));
  return rows.sort();
}

async function rowsOf(database: PostgresqlServer): Promise<string[]> {
  const milliseconds = "(extract(epoch FROM published_at) * 1000)::bigint";
  return (await database.query(`SELECT id, topic, ${milliseconds}, payload FROM readings`)).sort();
}

const untilDone = (client: Jangada): Promise<void> =>
  expect.poll(() => client.consumers.get(CONSUMER), PATIENCE).toMatchObject({ lag: 0, open: 0 });

it("the guide installs the version of pg that is tested", () => {
  const { devDependencies } = JSON.parse(readFileSync(join(repositoryRoot(), "package.json"), "utf8"));
  expect(INSTALL).toBe(`npm install pg@${devDependencies.pg}`);
});

it("the table equals the topics after the example, the database and the leader were each killed", async () => {
  const [folder, database] = [project(), await PostgresqlServer.open()];
  const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(folder) });
  onTestFinished(() => cluster.close());
  const leader = await cluster.leader();
  // The example starts at the first node, which is the one that will be killed.
  const urls = [leader, ...cluster.nodes.filter((node) => node !== leader)].map(({ http }) => urlOf(http));
  const client = clientOf(urls);
  await client.consumers.set(CONSUMER, { filters: [FILTER], ackWaitSeconds: 5 });
  createTable(folder, database);

  let published = 0;
  let isPublishing = true;
  const publishing = (async () => {
    for (; isPublishing; published += 5)
      await Promise.all([publishReadings(client, published, published + 5), delay(100)]);
  })();
  const untilMoreIsStored = async (): Promise<void> => {
    const before = await database.count("readings");
    await expect.poll(() => database.count("readings"), PATIENCE).toBeGreaterThan(before + 500);
  };

  // Kill the example while its insert is running. The rows are then committed, but their jobs are not acknowledged.
  const first = await startExample(folder, database, urls);
  await untilMoreIsStored();
  await database.query(`
    CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3); RETURN NULL; END';
    CREATE TRIGGER slow AFTER INSERT ON readings EXECUTE FUNCTION pause()`);
  await expect.poll(() => database.count("pg_stat_activity WHERE wait_event = 'PgSleep'"), PATIENCE).toBe(1);
  await first.stop("SIGKILL");
  await database.query("DROP TRIGGER slow ON readings");
  expect(await database.count("readings")).toBeGreaterThan((await client.consumers.get(CONSUMER)).done);

  const second = await startExample(folder, database, urls);
  await untilMoreIsStored();
  await database.kill();
  await expect.poll(() => second.tail, PATIENCE).toContain("Cannot insert");
  await database.start();
  await untilMoreIsStored();
  await leader.kill();
  await untilMoreIsStored();

  isPublishing = false;
  await publishing;
  await untilDone(client);
  const messages = await messagesOf(client);
  expect(messages).toHaveLength(published * DEVICES.length);
  expect(await rowsOf(database)).toEqual(messages);
  expect(await client.consumers.get(CONSUMER)).toMatchObject({ dead: 0 });
});

it("a rejected row becomes a dead letter with the database's error, and the rest of its batch is stored", async () => {
  const [folder, database] = [project(), await PostgresqlServer.open()];
  const urls = [urlOf((await startNode(join(folder, "data"))).http)];
  const client = clientOf(urls);
  await client.consumers.set(CONSUMER, { filters: [FILTER] });
  createTable(folder, database);
  await database.query("ALTER TABLE readings ADD CONSTRAINT plausible CHECK (payload <> '999')");
  const rejected = [
    ["{not JSON", /invalid input syntax for type json/],
    ["", /invalid input syntax for type json/],
    ['"a\0b"', /invalid byte sequence.*0x00/],
    ['"a\\u0000b"', /unsupported Unicode escape/],
    [Uint8Array.of(0x22, 0xff, 0x22), /invalid byte sequence.*0xff/],
    ["[".repeat(200_000), /stack depth limit/],
    ["999", /violates check constraint "plausible"/],
  ] as const;
  for (const [at, [payload]] of rejected.entries()) {
    await publishReadings(client, at, at + 1);
    await client.publish("devices/bad/heat", payload);
  }
  const odd = [`devices/'); "{a,b}" \\/heat`, `{"n": 12345678901234567890.5, "é": "'\\\\"}`] as const;
  await client.publish(...odd);
  await startExample(folder, database, urls);
  await untilDone(client);

  const reasons: unknown[] = [];
  for await (const { userProperties } of client.history(`$dead/${CONSUMER}`))
    reasons.push(Object.fromEntries(userProperties)["jangada-reason"]);
  expect(reasons).toEqual(rejected.map(([, reason]) => expect.stringMatching(reason)));
  expect(
    await database.query("DELETE FROM readings WHERE topic LIKE '%{%' RETURNING topic, payload"),
  ).toEqual([odd.join("|")]);
  expect(await rowsOf(database)).toEqual(await messagesOf(client));
  expect(await client.consumers.get(CONSUMER)).toMatchObject({ dead: rejected.length, retried: 0 });

  // A redriven dead letter has the id of its message, so a replay does not store it again.
  await database.query("ALTER TABLE readings DROP CONSTRAINT plausible");
  await client.consumers.redriveAll(CONSUMER);
  await expect.poll(() => database.count("readings WHERE payload = '999'"), PATIENCE).toBe(1);
  await untilDone(client);
  await client.consumers.change(CONSUMER, { seek: "earliest" });
  await untilDone(client);
  expect(await database.count("readings")).toBe(rejected.length * DEVICES.length + 2);
});

it("a database that is down or lacks the table uses up no attempts, also if the example is stopped", async () => {
  const [folder, database] = [project(), await PostgresqlServer.open()];
  const urls = [urlOf((await startNode(join(folder, "data"))).http)];
  const client = clientOf(urls);
  await client.consumers.set(CONSUMER, { filters: [FILTER], maxAttempts: 1, ackWaitSeconds: 3 });
  await publishReadings(client, 0, 50);
  await database.kill();
  const first = await startExample(folder, database, urls);
  // The example tries once a second, so this many failures outlast two leases.
  await expect.poll(() => first.tail.match(/ECONNREFUSED/g)?.length, PATIENCE).toBeGreaterThan(7);
  expect(await first.stop("SIGTERM")).toBe(0);
  expect(await client.consumers.get(CONSUMER)).toMatchObject({ open: 0, lag: 1_000 });

  await database.start();
  const second = await startExample(folder, database, urls);
  await expect.poll(() => second.tail, PATIENCE).toContain('relation "readings" does not exist');
  createTable(folder, database);
  await untilDone(client);
  expect(await rowsOf(database)).toEqual(await messagesOf(client));
  expect(await client.consumers.get(CONSUMER)).toMatchObject({
    done: 1_000,
    retried: 0,
    dead: 0,
    lastError: null,
  });
});

it("after the cluster is restored, no message is stored twice, and none is mistaken for a lost one", async () => {
  const [folder, database] = [project(), await PostgresqlServer.open()];
  const jangada = (...args: string[]) =>
    execFileSync(process.execPath, [builtFile("jangada.js"), ...args], { cwd: folder });
  const original = await startNode(join(folder, "data"));
  const client = clientOf([urlOf(original.http)]);
  await client.consumers.set(CONSUMER, { filters: [FILTER] });
  createTable(folder, database);
  await publishReadings(client, 0, 10);
  jangada("backup", "monday.backup", "--url", urlOf(original.http));
  await publishReadings(client, 10, 20);
  const example = await startExample(folder, database, [urlOf(original.http)]);
  await untilDone(client);
  const before = await messagesOf(client);
  await Promise.all([example.stop(), original.child.stop("SIGKILL")]);

  // The restored consumer repeats the first readings, and the new ones reuse the positions and offsets of the lost ones.
  jangada("restore", "monday.backup", "--data-dir", "restored");
  const urls = [urlOf((await startNode(join(folder, "restored"))).http)];
  const restored = clientOf(urls);
  await publishReadings(restored, 20, 30);
  await startExample(folder, database, urls);
  await untilDone(restored);
  const rows = await rowsOf(database);
  expect(rows).toHaveLength(30 * DEVICES.length);
  expect(rows).toEqual([...new Set([...before, ...(await messagesOf(restored))])].sort());
});

const GUIDE_CONFIG = blockOf("toml");
/** The guide's configuration without its tuning: QoS 0, a clean session, and a flush every ten seconds. */
const DEFAULT_CONFIG = GUIDE_CONFIG.replace(
  /^ *(qos|persistent_session|flush_interval|metric_batch_size) =.*\n/gm,
  "",
);
const GROUP = `$share/ingest/${FILTER}`;

/** Starts a database, and a node with the guide's user and ordered share name, whose clock can be advanced. */
async function telegrafSite(config: string) {
  const [folder, database] = [project(), await PostgresqlServer.open()];
  const clock = new ShiftedClock(folder);
  const node = await startNode(join(folder, "data"), clock.launcher);
  const jangada = (...args: string[]): string =>
    execFileSync("env", [...clock.launcher, process.execPath, builtFile("jangada.js"), ...args], {
      cwd: folder,
      encoding: "utf8",
    });
  const account = { user: "admin", password: jangada("user", "add", "admin").trim() };
  const admin = clientOf([urlOf(node.http)], account);
  await admin.users.set(BACKEND.user, { password: BACKEND.password });
  await admin.grants.add(BACKEND.user, "read", "devices/#");
  await admin.shares.set("ingest", { order: "topic", levels: 2 });
  writeFileSync(join(folder, "telegraf.conf"), config.replace(":1883", `:${node.mqtt.port}`));
  const env = { DATABASE_URL: database.url, JANGADA_USER: BACKEND.user, JANGADA_PASSWORD: BACKEND.password };
  const startWorker = (WORKER_ID: string) =>
    started("telegraf --config telegraf.conf", folder, { ...env, WORKER_ID });
  /** Publishes the numbers from `first` up to `end` over MQTT, to the devices in turn. */
  const publish = async (first: number, end: number, qos: 0 | 1): Promise<void> => {
    const login = { username: account.user, password: account.password, reconnectPeriod: 0 };
    const client = await connectAsync(`mqtt://${node.mqtt.host}:${node.mqtt.port}`, login, false);
    await inParallel(end - first, 500, async (at) => {
      await client.publishAsync(DEVICES[(first + at) % DEVICES.length]!, String(first + at), { qos });
    });
    // The acknowledgement shows that the messages before it are stored too.
    await client.publishAsync("published", "", { qos: 1 });
    await client.endAsync();
  };
  const pass = async (hours: number): Promise<void> => {
    clock.advance(hours);
    // A node refuses requests for a moment after its clock has jumped, and this client repeats them.
    await admin.publish("published", "");
  };
  const untilListed = (text: string) => expect.poll(() => jangada("share", "ls"), PATIENCE).toContain(text);
  return { database, pass, jangada, admin, startWorker, publish, untilListed };
}

const numbers = (first: number, end: number): number[] =>
  Array.from({ length: end - first }, (_, at) => first + at);

it("two Telegraf instances with the guide's configuration store each device's readings in order", async () => {
  const { database, jangada, admin, startWorker } = await telegrafSite(GUIDE_CONFIG);
  const [first] = await Promise.all([startWorker("1"), startWorker("2")]);
  await expect
    .poll(() => jangada("share", "ls"), PATIENCE)
    .toContain("devices/+/heat\tordered by the first 2 levels\t2 workers");

  await admin.publish("devices/0/heat", "not a number");
  await publishReadings(admin, 0, 200);
  await expect.poll(() => database.count("heat"), PATIENCE).toBeGreaterThan(500);
  await first.stop("SIGKILL");
  await expect
    .poll(() => jangada("share", "ls"), PATIENCE)
    .toContain("1 worker, and 1 offline\tbacklog 0\t0 in flight\t0 dropped");
  const inOrder = Array.from({ length: 200 }, (_, at) => at).join();
  // Consecutive readings can have the same microsecond, but few do, so the times still show the order.
  expect(await database.count("(SELECT DISTINCT time FROM heat) AS times")).toBeGreaterThan(3_000);
  const firstArrivals = "SELECT topic, value, min(time) AS time FROM heat GROUP BY topic, value";
  expect(
    await database.query(
      `SELECT string_agg(value::text, ',' ORDER BY time, value) FROM (${firstArrivals}) AS firsts GROUP BY topic`,
    ),
  ).toEqual(DEVICES.map(() => inOrder));
});

it.each([
  ["the guide's configuration", GUIDE_CONFIG],
  ["its defaults", DEFAULT_CONFIG],
])("Telegraf with %s gets a day's readings again after a seek by time", async (_, config) => {
  const { database, pass, jangada, startWorker, publish, untilListed } = await telegrafSite(config);
  const expectStored = async (first: number, end: number): Promise<void> => {
    await expect.poll(() => database.count("heat"), PATIENCE).toBeGreaterThanOrEqual(end - first);
    await untilListed("backlog 0\t0 in flight\t0 dropped");
    expect((await database.query("SELECT value FROM heat ORDER BY value")).map(Number)).toEqual(
      numbers(first, end),
    );
  };
  // At the seek, the first readings are 25 hours old, and the next ones 23 hours.
  await publish(0, 500, 1);
  await publish(500, 1_000, 0);
  await pass(2);
  await publish(1_000, 12_000, 1);
  await publish(12_000, 23_000, 0);
  await pass(23);
  await startWorker("1");
  await untilListed("1 worker");
  await publish(23_000, 24_000, 1);
  await publish(24_000, 25_000, 0);
  await expectStored(23_000, 25_000);

  await database.query("TRUNCATE heat");
  jangada("share", "seek", GROUP, "1d", "--yes");
  await publish(25_000, 26_000, 1);
  await expectStored(1_000, 26_000);
  const previous = "lag(value) OVER (PARTITION BY topic ORDER BY time, value)";
  expect(await database.count(`(SELECT value < ${previous} AS late FROM heat) AS rows WHERE late`)).toBe(0);
});

it.each(["200ms", "1s", "10s"])(
  "two restarts of a Telegraf that flushes every %s make no dead letter, and add few flushes",
  async (interval) => {
    const config = GUIDE_CONFIG.replace('flush_interval = "1s"', `flush_interval = "${interval}"`);
    const { database, admin, startWorker, publish, untilListed } = await telegrafSite(config);
    // While every insert fails, Telegraf acknowledges nothing.
    await database.query(`
      CREATE TABLE heat (time timestamp, topic text, value float);
      CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
      CREATE TRIGGER broken BEFORE INSERT ON heat EXECUTE FUNCTION refuse()`);
    for (const restart of [1, 2]) {
      const worker = await startWorker("1");
      await untilListed("1 worker\t");
      if (restart === 1) await publish(0, 1_000, 1);
      await untilListed("256 in flight");
      await worker.stop("SIGKILL");
      await untilListed("1 offline");
    }
    await database.query("DROP TRIGGER broken ON heat");
    await startWorker("1");
    await untilListed("backlog 0\t0 in flight\t0 dropped");
    expect((await database.query("SELECT value FROM heat ORDER BY value")).map(Number)).toEqual(
      numbers(0, 1_000),
    );
    for await (const { name } of admin.topics.list("$dead/")) expect.unreachable(name);
    // Each flush is a transaction. One for each message that was in flight would make 256.
    expect(await database.count("(SELECT DISTINCT xmin::text FROM heat) AS flushes")).toBeLessThan(100);
  },
);
