/** Tests `--durability acked` and `--durability os`. To simulate a power failure, the tests erase log data that was not synced. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { freePort } from "../../../load/lib/support.ts";
import { jsonOf } from "../../support/answers.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { publishMessage, sendJson, urlOf } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { run } from "../cli/in-process.ts";
import { edgeOf, started } from "../edges/stage.ts";

const REASON = /acked is for a single node, because/;

async function serve(dataDir: string, durability: string, httpPort = 0): Promise<Server> {
  const server = await startServer({ dataDir, httpPort, flags: ["--durability", durability] });
  onTestFinished(async () => void (await server.child.stop("SIGKILL")));
  return server;
}

function follow(url: string, from = "earliest"): Promise<StreamClient> {
  return autoClose(StreamClient.open(`${url}/topic/stream?topic=room&from=${from}`));
}

/** Publishes at QoS 0, each payload in a log entry of its own, and returns the last event id. */
async function publishReadings(server: Server, ...payloads: string[]): Promise<string> {
  const stream = await follow(urlOf(server));
  const client = await connectMqttJs(server.mqtt.port);
  for (const payload of payloads) {
    client.publish("room", payload);
    await stream.until(({ data }) => data.includes(payload));
  }
  return stream.events.at(-1)!.id!;
}

it.each([
  ["acked", "acked"],
  ["acked", "fsync"],
  ["os", "os"],
])(
  "after a power failure under --durability %s, a restart with %s reports a gap to subscribers and reuses no event id",
  async (before, after) => {
    const dataDir = testDirectory("acked");
    const first = await serve(dataDir, before);
    const keptId = await publishMessage(urlOf(first), "room", "acknowledged");
    const lostId = await publishReadings(first, "unsynced 1", "unsynced 2");
    await first.child.stop("SIGKILL");
    const path = join(dataDir, "groups/0/log/0000000001.seg");
    const bytes = readFileSync(path);
    const at = bytes.indexOf("unsynced 1");
    writeFileSync(path, bytes.fill(0, at, at + 8));

    const url = urlOf(await serve(dataDir, after));
    await publishMessage(url, "room", "new 1");
    expect(await publishMessage(url, "room", "new 2")).not.toBe(lostId);
    expect((await (await follow(url, keptId)).count(2)).data).toEqual(["new 1", "new 2"]);
    const { events } = await (await follow(url, lostId)).count(3);
    expect(events.map(({ event, data }) => event ?? data)).toEqual(["gap", "new 1", "new 2"]);
  },
);

it.each(["acked", "os"])(
  "an edge and its streams survive a kill of a node with durability %s",
  async (durability) => {
    const dataDir = testDirectory("acked");
    const first = await serve(dataDir, durability, await freePort());
    await publishReadings(first, "before");
    const edge = await edgeOf([{ url: urlOf(first) }]);
    const stream = await (await follow(edge.url)).count(1);
    await first.child.stop("SIGKILL");
    const id = await publishMessage(
      urlOf(await serve(dataDir, durability, first.http.port)),
      "room",
      "after",
    );
    const { events } = await stream.count(2);
    expect(events[1]).toMatchObject({ id, data: "after" });
    expect(id.slice(-4)).not.toBe(events[0]!.id!.slice(-4));
  },
);

it("backup --keep prunes backups from before a crash, although the event ids have a new suffix", async () => {
  const [dataDir, backups] = [testDirectory("acked"), testDirectory("backups")];
  const names: string[] = [];
  for (const payload of ["before", "after"]) {
    const server = await serve(dataDir, "acked");
    await publishReadings(server, payload);
    await run(["backup", backups, "--keep", "1", "--url", urlOf(server)]);
    await server.child.stop("SIGKILL");
    names.push(...readdirSync(backups));
  }
  expect(names).toHaveLength(2);
  expect(names[1]).not.toBe(names[0]);
});

it("with durability acked, a node refuses new members and does not start on a cluster's data directory", async () => {
  const member = { id: "2", peer: `127.0.0.1:${await freePort()}`, learner: true };
  const single = await started({ durability: "acked", peerPort: await freePort() });
  const refusal = await sendJson(single.url, "POST /cluster/members", member);
  expect(await jsonOf(refusal)).toMatchObject({ status: 400, detail: expect.stringMatching(REASON) });
  await single.stop();
  const settings = { dataDir: single.dataDir, peerPort: await freePort() };
  const grown = await started(settings);
  expect((await sendJson(grown.url, "POST /cluster/members", member)).ok).toBe(true);
  await grown.stop();
  await expect(started({ ...settings, durability: "acked" })).rejects.toThrow(REASON);
});

it("durability acked is refused together with --initial-cluster or --join", async () => {
  const [own, other] = [await freePort(), await freePort()];
  for (const flags of [
    ["--initial-cluster", `1=127.0.0.1:${own},2=127.0.0.1:${other}`],
    ["--join", `http://127.0.0.1:${other}`, "--node-id", "2", "--peer-port", String(own)],
  ]) {
    const starting = startServer({
      dataDir: testDirectory("acked"),
      flags: ["--durability", "acked", ...flags],
    });
    await expect(starting).rejects.toThrow(REASON);
  }
});
