/** Tests that `jangada serve --check` predicts what really happens when the node starts. */
import { createHash } from "node:crypto";
import fs from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { dryRunNode } from "../../../src/node/check.ts";
import { encodeIdentity } from "../../../src/replica/directory/node-identity.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { post, type Settings, secretFile, started, threeMembers } from "../edges/stage.ts";
import { ask } from "../http/access/closed-host.ts";
import { certify, server } from "../tls/certificates.ts";
import { outcomeOf, run, saying, start } from "./support.ts";

/** Small files, and an age limit, so that retention has something to remove. */
const SMALL = { messageSegmentBytes: 64 * 1024, logSegmentBytes: 256 * 1024, retentionAgeMs: 86_400_000 };
const noise = (): string => crypto.getRandomValues(Buffer.alloc(6_000)).toString("base64");

/** Lists every file with its hash, inode and timestamps, so that any write, new link or temporary file shows as a change. */
function imageOf(root: string): string[] {
  return ["", ...fs.readdirSync(root, { recursive: true, encoding: "utf8" })].sort().map((name) => {
    const stats = fs.lstatSync(join(root, name), { bigint: true });
    const bytes = stats.isFile() ? fs.readFileSync(join(root, name)) : "";
    return `${name} ${stats.ino} ${stats.mtimeNs} ${stats.ctimeNs} ${createHash("sha256").update(bytes).digest("hex")}`;
  });
}

/** Runs the check in this process and returns its output. */
async function linesOf(settings: Settings): Promise<string> {
  const lines: string[] = [];
  const warn = (_facts: object, text: string): void => void lines.push(`hm ${text}`);
  const logger = { ...silentLogger, warn, error: warn };
  const { isInUse } = await dryRunNode({ ...defaultConfig(), ...SMALL, ...settings }, logger, (text) =>
    lines.push(text),
  );
  return [...lines, isInUse ? "in use" : "free"].join("\n");
}

/** Like `linesOf`, and also asserts that the directory is unchanged, whatever the outcome. */
async function checked(dataDir: string, settings: Settings = {}): Promise<string> {
  const before = imageOf(dataDir);
  try {
    return await linesOf({ dataDir, ...settings });
  } finally {
    expect(imageOf(dataDir)).toEqual(before);
  }
}

/** Creates a data directory with twenty messages in several segments. */
async function filled(): Promise<string> {
  const dataDir = testDirectory("check");
  const node = await startTestNode({ dataDir, ...SMALL });
  for (let nth = 0; nth < 20; nth += 1) await post(node, `t/${nth % 2}`, noise());
  await node.stop();
  return dataDir;
}

function filesIn(dataDir: string, part: string): string[] {
  const folder = join(dataDir, "groups/0", part);
  return fs
    .readdirSync(folder)
    .sort()
    .flatMap((name) => (name.endsWith(".seg") ? [join(folder, name)] : []));
}

function overwrite(path: string, at: number, bytes = Buffer.alloc(40, 0x55)): void {
  const file = fs.openSync(path, "r+");
  fs.writeSync(file, bytes, 0, bytes.length, at);
  fs.closeSync(file);
}

async function stored(node: TestNode): Promise<number> {
  const { topics } = (await ask(node.url, "GET /topics")).json as { topics: { messages: number }[] };
  return topics.reduce((sum, { messages }) => sum + messages, 0);
}

function later(ms: number): void {
  const now = Date.now;
  const clock = vi.spyOn(Date, "now").mockImplementation(() => now() + ms);
  onTestFinished(() => clock.mockRestore());
}

describe("serve --check fails like a real start", () => {
  const newer = (dataDir: string): void => {
    const { check: _, ...identity } = JSON.parse(fs.readFileSync(join(dataDir, "node.json"), "utf8"));
    fs.writeFileSync(join(dataDir, "node.json"), encodeIdentity({ ...identity, version: 99 }));
  };
  it.each<[string, (dataDir: string) => unknown, Settings]>([
    ["wrong_node_id", () => undefined, { nodeId: "9" }],
    ["data_version", newer, {}],
    ["directory_unfinished", (dataDir) => fs.mkdirSync(join(dataDir, "groups.restoring")), {}],
    ["log_corrupt", (dataDir) => overwrite(filesIn(dataDir, "log")[0]!, 20_000), {}],
    ["log_corrupt", (dataDir) => fs.rmSync(join(dataDir, "groups/0/log"), { recursive: true }), {}],
    ["store_corrupt", (dataDir) => overwrite(join(dataDir, "groups/0/state/data.mdb"), 0), {}],
    ["join_refused", () => undefined, { joinUrl: "http://127.0.0.1:1", singleNode: false, peerPort: 0 }],
  ])("with the error %s (%#)", async (code, spoil, settings) => {
    const dataDir = await filled();
    spoil(dataDir);
    const refusal = await checked(dataDir, settings).catch((error) => error);
    expect(refusal).toMatchObject({ code });
    await expect(startTestNode({ dataDir, ...SMALL, ...settings })).rejects.toMatchObject({
      code,
      message: refusal.message,
    });
  });

  it("when a file is in the way of the data directory", async () => {
    await expect(linesOf({ dataDir: join(secretFile(), "data") })).rejects.toMatchObject({
      code: "directory_unusable",
    });
  });

  it("when a cluster member is checked without its peer port", async () => {
    const members = await threeMembers({ retentionAgeMs: SMALL.retentionAgeMs });
    await post(members[0]!, "a", "1");
    const { dataDir } = members[0]!;
    const initialCluster = members.map(({ node }) => ({ id: node.nodeId, peer: node.peer! }));
    const own = { nodeId: "1", initialCluster, singleNode: false };
    expect(await linesOf({ dataDir, ...own })).toMatch(/^retention would remove no message.*\nin use$/);
    await Promise.all(members.map((member) => member.stop()));
    expect(await checked(dataDir, own)).toMatch(/^retention would remove no message.*\nfree$/);
    later(48 * 3_600_000);
    expect(await checked(dataDir, own)).toContain("hm retention would remove 1 message (");
    await expect(checked(dataDir, { nodeId: "1" })).rejects.toMatchObject({ code: "peer_port_missing" });
  });
});

describe("serve --check reports", () => {
  it("messages that expired during downtime, except those that a retention rule keeps", async () => {
    const dataDir = await filled();
    const node = await startTestNode({ dataDir, ...SMALL });
    expect(
      (await ask(node.url, "PUT /retention?filter=t/1", {}, { ageMs: 30 * 86_400_000 })).status,
    ).toBeLessThan(300);
    await node.stop();
    later(48 * 3_600_000);
    expect(await checked(dataDir)).toMatch(
      /^hm retention would remove 10 messages \(.*\) of 1 topic at the start\nfree$/,
    );
    expect(await stored(await started({ dataDir, ...SMALL }))).toBe(10);
  });

  it("messages that a stricter retention setting or a clock jump is about to remove", async () => {
    const dataDir = await filled();
    const postponed =
      /^hm This node will remove 20 messages .*: (.*)\. If that is a mistake.*\nretention would remove no/;
    later(60_000);
    expect(postponed.exec(await checked(dataDir, { retentionAgeMs: 1_000 }))?.[1]).toContain(
      "--retention-age is 1",
    );
    vi.restoreAllMocks();
    later(30 * 86_400_000);
    expect(postponed.exec(await checked(dataDir))?.[1]).toContain("the time has leapt");
    expect(await stored(await started({ dataDir, ...SMALL }))).toBe(20);
  });

  it("an unfinished write at the end of the Raft log, which a start would truncate", async () => {
    const dataDir = await filled();
    const newest = filesIn(dataDir, "log").at(-1)!;
    overwrite(newest, fs.readFileSync(newest).findLastIndex((byte) => byte !== 0) + 100);
    fs.appendFileSync(filesIn(dataDir, "messages").at(-1)!, "unfinished");
    expect(await checked(dataDir)).toMatch(
      /^hm a start would cut an unfinished write of .*\nretention would remove no/,
    );
    await (await startTestNode({ dataDir, ...SMALL })).stop();
    expect(await checked(dataDir)).not.toContain("hm");
  });

  it("damaged messages, which do not prevent a start", async () => {
    const dataDir = await filled();
    const [oldest = ""] = filesIn(dataDir, "messages");
    fs.rmSync(oldest.replace(/seg$/, "idx"));
    overwrite(oldest, 10_000);
    expect(await checked(dataDir)).toMatch(
      /hm groups\/0\/messages\/\d+\.seg is damaged: the node would start/,
    );
  });
});

it("checking a busy node that keeps replacing its files reports no damage and does not disturb it", async () => {
  const MIB = 1024 * 1024;
  const sizes = { messageSegmentBytes: MIB / 2, logSegmentBytes: MIB, snapshotLogBytes: MIB };
  const node = await started({ ...sizes, retentionBytes: 2 * MIB });
  let isChecking = true;
  const statuses = new Set<number>();
  const publishing = (async () => {
    while (isChecking) statuses.add((await post(node, "t", noise())).status);
  })();
  const flags = ["serve", "--check", "--data-dir", node.dataDir];
  const { code, stdout, stderr } = await run(flags);
  isChecking = false;
  await publishing;
  expect(`${code} ${stderr}${stdout}`).toMatch(
    /^0 (?:.*\n)*ok {2}the node would start once the one that runs/,
  );
  expect(String(stdout)).not.toMatch(/damaged|unfinished/);
  expect([...statuses]).toEqual([201]);
  expect(node.lines.filter(({ level }) => Number(level) >= 50)).toEqual([]);
});

it("the check contacts no webhook, member or login service", async () => {
  let connections = 0;
  const port = await freePort();
  const url = `http://127.0.0.1:${port}/`;
  const node = await started();
  expect((await ask(node.url, "PUT /consumers/hook", {}, { filters: ["a"], to: url })).status).toBe(201);
  await post(node, "a", "1");
  await node.stop();
  const other = createServer()
    .on("connection", () => (connections += 1))
    .listen(port, "127.0.0.1");
  onTestFinished(() => void other.close());
  later(3_600_000);
  await checked(node.dataDir, { loginUrl: url });
  const dataDir = join(testDirectory("check"), "new");
  expect(await linesOf({ dataDir, joinUrl: url, singleNode: false, peerPort: port })).toMatch(
    /would ask http:.* to let it join.*\n.*new does not exist, and would be made/,
  );
  expect(await linesOf({ dataDir, edgeOf: [url], httpPort: port })).toContain(
    "an edge has no data directory",
  );
  expect([connections, fs.existsSync(dataDir)]).toEqual([0, false]);
});

describe("serve --check", () => {
  async function command(flags: readonly string[], env: Record<string, string> = {}) {
    const TMPDIR = testDirectory("shadow");
    const dataDir = join(testDirectory("check"), "data");
    const { code, stdout, stderr } = await run(["serve", "--data-dir", dataDir, ...flags, "--check"], {
      env: { TMPDIR, ...env },
    });
    expect([fs.readdirSync(TMPDIR), fs.existsSync(dataDir)]).toEqual([[], false]);
    return `${code} ${stdout}${stderr}`;
  }

  it("changes no file of a running or killed node, and counts the killed node's last write", async () => {
    const dataDir = testDirectory("check");
    const port = await freePort();
    const flags = ["--data-dir", dataDir, "--http-port", String(port), "--mqtt-port", "0"];
    flags.push("--retention-age", "1d");
    const child = start(["serve", ...flags]);
    onTestFinished(() => void child.kill("SIGKILL"));
    await saying(child.stdout, '"ready"');
    await ask(`http://127.0.0.1:${port}`, "POST /topic/messages?topic=a", {}, 1);
    // Pause the node, so that its own writes are not mistaken for the check's.
    child.kill("SIGSTOP");
    const before = await vi.waitFor(() => {
      const image = imageOf(dataDir);
      expect(imageOf(dataDir)).toEqual(image);
      return image;
    });
    expect(await command([...flags, "--workers", "2"])).toMatch(
      /^0 .*\nok {2}the node would start once the one/,
    );
    expect(imageOf(dataDir)).toEqual(before);
    child.kill("SIGKILL");
    await outcomeOf(child);
    expect(await command([...flags, "--node-id", "9"])).toMatch(
      /^1 bad the node would not start: wrong_node_id: /,
    );
    later(48 * 3_600_000);
    expect(await checked(dataDir)).toMatch(/^hm retention would remove 1 message .*\nfree$/);
    expect(imageOf(dataDir)).toEqual(before);
  });

  it("exits 2 for an invalid flag or TLS key, and checks an edge's settings too", async () => {
    const pair = [
      "--tls-cert",
      secretFile(server.cert),
      "--tls-key",
      secretFile((await certify("CN=x")).key),
    ];
    expect(await command(["--chek"])).toMatch(/^2 jangada: unknown flag --chek.*--check/);
    expect(await command(pair)).toMatch(/^2 jangada: .*the key does not belong/);
    const edge = linesOf({ edgeOf: ["http://127.0.0.1:1"], tlsCert: "missing.pem" });
    await expect(edge).rejects.toMatchObject({
      name: "ConfigError",
      message: expect.stringContaining("no such file"),
    });
  });

  it("passes with warnings for an expired certificate and a public address without users", async () => {
    const { cert, key } = await certify("CN=old", { days: [-9, -1] });
    const said = await command([
      "--tls-cert",
      secretFile(cert + key),
      "--host",
      "0.0.0.0",
      "--log-level",
      "silent",
    ]);
    expect(said).toMatch(/^0 hm {2}the TLS certificate or its issuer has expired/);
    expect(said).toMatch(
      /\nhm {2}clients must log in, and there is no user yet.*\nok {2}the node would start;/,
    );
  });

  it("fails when there is too little memory for the node, or for its state and workers", async () => {
    const memory = (mib: number) => ({
      NODE_OPTIONS: `--import=data:text/javascript,process.constrainedMemory=()=>${mib * 2 ** 20}`,
    });
    expect(await command([], memory(100))).toMatch(/^1 bad .*memory_too_small: a node needs/);
    const node = await started();
    for (let nth = 0; nth < 12; nth += 1) await post(node, `big/${nth}&retain=true`, "x".repeat(250_000));
    await node.stop();
    const flags = ["--data-dir", node.dataDir];
    expect(await command([...flags, "--workers", "0"], memory(200))).toMatch(/^0 /);
    expect(await command([...flags, "--workers", "16"], memory(200))).toMatch(
      /^1 (?:.*\n)*bad .*memory_too_small/,
    );
  });

  it("fails with check_failed when it cannot create its temporary copy", async () => {
    expect(await command([], { TMPDIR: "/no/such/folder" })).toMatch(
      /^1 jangada: check_failed: .*set TMPDIR/,
    );
  });
});
