/**
 * `npm run bench watch -- [--rounds 7]` measures the JavaScript client's `watch` on one node: the time until a map is
 * complete, and the CPU time of one change in a small and in a large map.
 */
import { resolve } from "node:path";
import { Jangada } from "../../clients/js/src/index.ts";
import { cpuTimer } from "../lib/machine.ts";
import { Options } from "../lib/options.ts";
import { startServer } from "../lib/server.ts";
import { percentile } from "../lib/statistics.ts";
import { removeDirectory, runMain, temporaryDirectory } from "../lib/support.ts";
import { renderText } from "../lib/table.ts";
import { publishAll } from "./costs/used-node.ts";

const SIZES = [100, 10_000, 100_000];
const CHANGES = 300;

const orderOf = (nth: number): string =>
  JSON.stringify({ order: nth, status: "picked up", minutes: nth % 60, courier: `courier-${nth % 97}` });

/** Returns the milliseconds until the first map, and the CPU milliseconds of a change in the node and the client. */
async function measure(client: Jangada, size: number, pid: number): Promise<number[]> {
  const startMs = performance.now();
  const maps = client.watch(`orders/${size}/+`);
  if ((await maps.next()).value?.size !== size) throw new Error("the first map is not complete");
  const completeMs = performance.now() - startMs;
  const timers = [cpuTimer(() => [pid]), cpuTimer(() => [process.pid])];
  for (let nth = 0; nth < CHANGES; nth += 1) {
    const topic = `orders/${size}/${nth % size}`;
    const [, { value }] = await Promise.all([
      client.publish(topic, orderOf(nth), { retain: true }),
      maps.next(),
    ]);
    if (value?.changed[0] !== topic) throw new Error("a change is missing");
  }
  const changeMs = timers.map((used) => used() / CHANGES);
  await maps.close();
  return [completeMs, ...changeMs];
}

runMain(async () => {
  const rounds = new Options(["rounds"]).number("rounds", 7);
  const dataDir = temporaryDirectory("watch");
  const { child, http, mqtt } = await startServer({ dataDir, program: resolve("dist/jangada.js") });
  try {
    const client = new Jangada(`http://${http.host}:${http.port}`);
    const messages = SIZES.flatMap((size) =>
      Array.from({ length: size }, (_, nth) => [`orders/${size}/${nth}`, orderOf(nth)] as const),
    );
    await publishAll(mqtt, messages, true);
    const results = SIZES.map((): number[][] => []);
    for (let round = 0; round < rounds; round += 1)
      for (const [nth, size] of SIZES.entries()) results[nth]?.push(await measure(client, size, child.pid));
    const medianOf = (samples: readonly number[][], column: number): string =>
      percentile(
        samples.map((sample) => sample[column] ?? Number.NaN),
        0.5,
      ).toFixed(2);
    const rows = results.map((samples, nth) => [
      `${SIZES[nth]}`,
      ...[0, 1, 2].map((at) => medianOf(samples, at)),
    ]);
    const columns = ["values", "ms until complete", "node's ms for a change", "client's ms for a change"];
    const notes = [`The median of ${rounds} rounds. A change includes its publish.`];
    console.log(renderText({ title: "Watching retained values", columns, rows, notes }));
    return 0;
  } finally {
    await child.stop("SIGKILL");
    removeDirectory(dataDir);
  }
});
