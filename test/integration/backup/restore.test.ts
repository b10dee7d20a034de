/** Tests taking backups of real nodes, and restoring nodes from those backups. */
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { connect, connectAsync } from "mqtt";
import { expect, it, onTestFinished, vi } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { startNode } from "../../../src/node/node.ts";
import { openDataDirectory } from "../../../src/replica/directory/data-directory.ts";
import { takeBackup } from "../../../src/services/backup/take-backup.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { eventually } from "../../support/eventually.ts";
import { readGolden } from "../../unit/golden/read-golden.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { run, node as standIn } from "../cli/support.ts";
import { history, nodeIn, publish, SMALL, said } from "./support.ts";

const GOLDEN = readGolden("backup-v1.txt").get("backup")!;
const BASE = { ...defaultConfig(), ...SMALL, mqttPort: 0, httpPort: 0 };

it("a restored node keeps the backup's event ids and sessions, and reports a gap to a subscriber that had read past the backup", async () => {
  const dir = emptyFolder();
  await (await openDataDirectory(`${dir}/old`, "1", 0, Date.now() * 2)).unlock();
  const old = await nodeIn(`${dir}/old`);
  const kept = { clientId: "worker", clean: false, reconnectPeriod: 0 };
  const worker = await connectAsync(`mqtt://${old.node.mqtt}`, kept);
  await worker.subscribeAsync("$share/g/t", { qos: 1 });
  await worker.endAsync();
  const will = { topic: "t", payload: Buffer.from("will"), qos: 1 } as const;
  const device = await connectAsync(`mqtt://${old.node.mqtt}`, { will, reconnectPeriod: 0 });
  const first = await publish(old.url, "first", { "Idempotency-Key": "k" });
  expect(await said(`backup ${dir}/b --url ${old.url}`)).toContain(`complete through event id ${first}`);
  expect(statSync(`${dir}/b`).mode & 0o777).toBe(0o600);
  const lost = await publish(old.url, "lost");
  await device.endAsync();

  await said(`restore ${dir}/b --data-dir ${dir}/new`);
  const { url, node } = await nodeIn(`${dir}/new`);
  expect(await publish(url, "first", { "Idempotency-Key": "k" })).toBe(first);
  const messages = await history(url);
  expect(messages).toEqual([`${first} first`, expect.stringMatching(/^2-0-.... will$/)]);
  expect(messages[1]).not.toContain(lost);
  const gap = { after: lost, resumedAt: first };
  expect(await (await fetch(`${url}/topics/t/messages?after=${lost}`)).json()).toMatchObject({ gap });
  for (const id of [first, lost]) {
    let text = "";
    for await (const chunk of (await fetch(`${url}/topics/t/stream`, { headers: { "Last-Event-ID": id } }))
      .body!) {
      text += Buffer.from(chunk);
      if (text.includes("data: will")) break;
    }
    expect(/event: gap\n.*\ndata: (.*)/.exec(text)?.[1]).toBe(id === lost ? JSON.stringify(gap) : undefined);
  }
  const { stderr } = await run(["sub", "t", "--from", lost, "--count", "1", "--url", url]);
  expect(stderr).toContain("gap: the cluster was restored or recovered");
  const got: string[] = [];
  const back = connect(`mqtt://${node.mqtt}`, kept).on("message", (_, payload) => got.push(String(payload)));
  await expect.poll(() => got).toEqual(["first", "will"]);
  await back.endAsync();
});

it("after a damaged backup fails to restore, an intact one can be restored into the same directory", async () => {
  const dir = emptyFolder();
  const restore = () => said(`restore ${dir}/b --data-dir ${dir}/new`);
  writeFileSync(`${dir}/b`, GOLDEN.subarray(0, -1));
  await expect(restore()).rejects.toMatchObject({ code: "backup_damaged" });
  await expect(nodeIn(`${dir}/new`)).rejects.toMatchObject({ code: "directory_unfinished" });
  writeFileSync(`${dir}/b`, GOLDEN);
  await restore();
  await expect(restore()).rejects.toMatchObject({ code: "directory_not_empty" });
  const joining = {
    nodeId: "7",
    peerPort: 0,
    joinUrl: (await standIn((_, response) => void response.end())).url,
  };
  await expect(nodeIn(`${dir}/new`, joining)).rejects.toThrow("holds a restored backup");
  const { url } = await nodeIn(`${dir}/new`, { nodeId: "7" });
  expect((await fetch(`${url}/topics/t/retained`)).status).toBe(401);
  const headers = { authorization: `Basic ${btoa("ana:golden-password")}` };
  const retained = await (await fetch(`${url}/topics/t/retained`, { headers })).json();
  expect(retained).toMatchObject({ id: "1-0-mffp", payload: "hello" });
});

it("a new cluster does not start if only one of its two members was restored from the backup", async () => {
  const dir = emptyFolder();
  writeFileSync(`${dir}/b`, GOLDEN);
  await said(`restore ${dir}/b --data-dir ${dir}/1`);
  const initialCluster = [];
  for (const id of ["1", "2"]) initialCluster.push({ id, peer: `127.0.0.1:${await freePort()}` });
  const config = { ...BASE, initialCluster };
  const warn = vi.fn();
  const stopAsked = eventually(() => expect(String(warn.mock.calls)).toContain("same restored backup"));
  const options = { logger: { ...silentLogger, warn }, stopAsked };
  const starts = ["1", "2"].map((nodeId) =>
    startNode({ ...config, nodeId, dataDir: `${dir}/${nodeId}` }, options),
  );
  await Promise.all(starts.map((start) => expect(start).rejects.toThrow("before it finished starting")));
});

it("on a node without users, a backup requires authentication once it would contain the cookie signing key", async () => {
  const dir = emptyFolder();
  const info = vi.fn();
  const node = await startNode(
    { ...BASE, dataDir: dir, corsOrigins: ["https://a.example"] },
    { logger: { ...silentLogger, info } },
  );
  onTestFinished(node.stop);
  const url = `http://${node.http}`;
  expect(
    (await fetch(`${url}/backup`, { method: "POST", headers: { origin: "https://a.example" } })).status,
  ).toBe(403);
  await said(`grant @users read t --url ${url}`);
  await expect(said(`backup ${dir}/b --url ${url}`)).rejects.toMatchObject({ code: "login_required" });
  await said(`backup ${dir}/b --data-dir ${dir}`);
  const lines = info.mock.calls.filter(([{ act }]) => act === "POST /backup");
  expect(lines.map(([{ outcome }]) => outcome)).toEqual(["forbidden", "login_required", "done"]);
});

it("a failed backup keeps the earlier file, and leaves no partial one", async () => {
  const [dir, out] = [emptyFolder(), emptyFolder()];
  const { url } = await nodeIn(dir);
  await publish(url, "payload");
  await said(`backup ${out}/b --url ${url}`);
  const earlier = readFileSync(`${out}/b`);
  await expect(said(`backup ${dir}/node.json --url ${url}`)).rejects.toThrow("is not a backup");
  const segment = `${dir}/groups/0/messages/000000000001.seg`;
  writeFileSync(segment, readFileSync(segment, "latin1").replace("payload", "paYload"), "latin1");
  await expect(said(`backup ${out}/b --url ${url}`)).rejects.toMatchObject({ code: "connection_lost" });
  expect(readdirSync(out)).toEqual(["b"]);
  expect(readFileSync(`${out}/b`)).toEqual(earlier);
});

it.each([
  ["installs a snapshot", { machine: new Machine() }],
  ["sheds its messages", { needsSnapshot: true }],
])("a backup fails if the node %s while the backup is running", async (_, change) => {
  const release = vi.fn();
  const write = async (): Promise<void> => {
    Object.assign(replica, change);
  };
  const replica = {
    needsSnapshot: false,
    machine: new Machine(),
    pin: async () => ({ index: 1, write, release }),
  };
  const taking = takeBackup(replica, { nodeId: "1", eventId: "0-0-abcd" }, async () => undefined);
  await expect(taking).rejects.toMatchObject({ code: "not_ready" });
  expect(release).toHaveBeenCalledOnce();
});
