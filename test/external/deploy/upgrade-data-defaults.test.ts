/** Tests that the history in a directory of 1.3.0 survives, although that release's default retention was shorter. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { builtFile } from "../../../load/lib/paths.ts";
import { builtCheckout, programOf } from "../../../load/lib/releases.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { ShiftedClock } from "../../../load/lib/shifted-clock.ts";
import { freePort, inParallel } from "../../../load/lib/support.ts";
import { testDirectory } from "../../support/cleanup.ts";

const HOUR_MS = 3_600_000;
const PATIENTLY = { timeout: 120_000, interval: 100 };
/** Together these pictures exceed the 1 GiB that 1.3.0 keeps by default. */
const PICTURES = { count: 600, bytes: 2_000_000 };

const current = builtFile("jangada.js");
let old: string;
beforeAll(async () => {
  old = programOf(await builtCheckout("1.3.0"));
}, 600_000);

/** Runs the nodes of one test, which share a clock. */
class Site {
  readonly directory = testDirectory("retention");
  readonly clock = new ShiftedClock(this.directory);

  async start(program: string, name: string, ...flags: string[]): Promise<Server> {
    const dataDir = join(this.directory, name);
    const { launcher } = this.clock;
    const server = await startServer({
      dataDir,
      program,
      flags,
      launcher,
      readyTimeoutMs: PATIENTLY.timeout,
    });
    onTestFinished(async () => void (await server.child.stop("SIGKILL")));
    return server;
  }

  /**
   * Lets time pass while `servers` run. It returns once each has applied its retention at the new time, which
   * shows in the removal of a message that is kept for a minute.
   */
  async pass(hours: number, ...servers: [Server, ...Server[]]): Promise<void> {
    await write(servers[0], "PUT", "/retention?filter=canary", JSON.stringify({ ageMs: 60_000 }));
    await publish(servers[0], "canary", "sings");
    for (const server of servers)
      await expect.poll(() => stored(server, "canary"), PATIENTLY).toBeGreaterThan(0);
    this.clock.advance(hours);
    for (const server of servers) await expect.poll(() => stored(server, "canary"), PATIENTLY).toBe(0);
  }
}

/** Repeats a write until it succeeds, because a node is briefly unavailable after its clocks have jumped. */
async function write(
  { http }: Server,
  method: "POST" | "PUT",
  path: string,
  body: string,
  key?: string,
): Promise<void> {
  const headers = { "content-type": "application/json", ...(key && { "idempotency-key": key }) };
  await expect
    .poll(async () => (await askOnce(http, method, path, body, headers)).status, PATIENTLY)
    .toBeLessThan(300);
}

function publish(server: Server, topic: string, text: string): Promise<void> {
  const key = randomBytes(8).toString("hex");
  return write(server, "POST", `/topics/${topic}/messages`, JSON.stringify(text), key);
}

async function publishPictures({ http }: Server): Promise<void> {
  const url = `http://${http.host}:${http.port}/topics/camera/messages`;
  await inParallel(PICTURES.count, 4, async (index) => {
    const headers = { "idempotency-key": `picture-${index}` };
    const request = { method: "POST", headers, body: randomBytes(PICTURES.bytes) };
    await expect.poll(async () => (await fetch(url, request)).status, PATIENTLY).toBeLessThan(300);
  });
}

/** Returns a topic as this member itself stores it. */
async function topicAt({ http }: Server, name: string): Promise<Wire.Topic> {
  const { status, body } = await askOnce(http, "GET", `/topics/${name}?consistency=local`);
  expect(status, body).toBe(200);
  return JSON.parse(body);
}

const stored = async (server: Server, topic: string): Promise<number> =>
  (await topicAt(server, topic)).messages;

async function stop(...servers: Server[]): Promise<void> {
  for (const { child } of servers) await child.stop("SIGTERM");
}

describe("directories that 1.3.0 wrote", () => {
  /** Has 1.3.0 found a cluster with `founderFlags`, and join a second member to it. Then upgrades both. */
  async function upgradedPair(site: Site, ...founderFlags: string[]): Promise<[Server, Server]> {
    const first = ["--peer-port", String(await freePort()), ...founderFlags];
    const second = ["--peer-port", String(await freePort()), "--node-id", "2", "--learner"];
    const startBoth = async (program: string): Promise<[Server, Server]> => {
      const founder = await site.start(program, "founder", ...first);
      const url = `http://${founder.http.host}:${founder.http.port}`;
      return [founder, await site.start(program, "joiner", ...second, "--join", url)];
    };
    const [founder, joiner] = await startBoth(old);
    await publish(founder, "meter", "before the upgrade");
    await expect.poll(() => stored(joiner, "meter"), PATIENTLY).toBe(1);
    await stop(joiner, founder);
    // By now the reading is past the default age limit of 1.3.0, which would remove it at startup.
    site.clock.advance(26);
    return await startBoth(current);
  }

  it("get the new defaults and lose nothing, also on a member that stored the old ones when it joined", async () => {
    const site = new Site();
    const members = await upgradedPair(site);
    await publishPictures(members[0]);
    for (let day = 0; day < 3; day++) await site.pass(24, ...members);
    for (const member of members)
      expect([await stored(member, "meter"), await stored(member, "camera")]).toEqual([1, PICTURES.count]);
  });

  it("keep an explicit age limit, also on a member that inherited it", async () => {
    const site = new Site();
    const members = await upgradedPair(site, "--retention-age", "36h");
    for (const member of members)
      expect(await topicAt(member, "meter")).toMatchObject({
        messages: 1,
        retentionInForce: { ageMs: 36 * HOUR_MS },
      });
    await publish(members[0], "meter", "after the upgrade");
    await site.pass(12, ...members);
    for (const member of members) expect(await stored(member, "meter")).toBe(1);
  });
});
