/** Tests the summaries that a node precomputes for time series: they are built in the background, used after a restart, and erased. */
import { readdirSync } from "node:fs";
import { expect, it, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { MessageReader } from "../../../src/replica/reading/message-reader.ts";
import { autoClose } from "../../support/cleanup.ts";
import { sendJson } from "../../support/http-calls.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";

const START_MS = Date.parse("2024-01-01");
const READINGS = 40_000;

const chartOf = async ({ url }: { url: string }) =>
  (await fetch(`${url}/topics/meter/series?field=wh&time=time&kind=counter&step=1d`)).json();

it("a series computed from stored summaries equals the one from the raw messages, also on an edge", {
  timeout: 90_000,
}, async () => {
  const first = await autoClose(startTestNode());
  const { dataDir } = first;
  const files = () => readdirSync(dataDir, { recursive: true }).filter((name) => name.includes(".summary"));
  const client = new Jangada(first.url);
  const payloads = Array.from({ length: READINGS }, (_, nth) =>
    JSON.stringify({ time: START_MS + 60_000 * nth, wh: 50_000 + 7 * nth }),
  );
  while (payloads.length > 0) await client.publishBatch("meter", payloads.splice(0, 1_000));
  await client.close();
  const scanned = await chartOf(first);
  expect(scanned).toHaveProperty("points.1.increase", 7 * 1_440);
  await expect.poll(() => files().join(), { timeout: 60_000 }).toMatch(/-39\d{3}\./);
  await first.stop();

  const node = await autoClose(startTestNode({ dataDir }));
  const reads = vi.spyOn(MessageReader.prototype, "history");
  const scans = vi.spyOn(MessageReader.prototype, "scan");
  expect(await chartOf(node)).toEqual(scanned);
  expect(reads).toHaveBeenCalledOnce();
  expect(scans.mock.settledResults.map(({ value }) => value)).toEqual([null]);
  const edge = await autoClose(startTestNode({ edgeOf: [node.url] }));
  vi.clearAllMocks();
  expect(await chartOf(edge)).toEqual(scanned);
  expect(reads).toHaveBeenCalledOnce();
  expect(scans.mock.settledResults.map(({ value }) => value)).toEqual([null]);
  vi.restoreAllMocks();

  await sendJson(node.url, "DELETE /topic?topic=meter");
  await run(["topics", "erase", "--url", node.url]);
  expect(files()).toEqual([]);
  await edge.stop();
  await node.stop();
});
