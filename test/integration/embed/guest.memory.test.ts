import { expect, it } from "vitest";
import { sample } from "../../support/effort.ts";
import { needsLinux } from "../../support/linux.ts";
import { CLEAN, host } from "./host-program.ts";

const WARM_UP = sample(20, 50);
const MEASURED = sample(40, 150);

it("starting and closing many brokers leaks no descriptor, thread, folder or memory", {
  timeout: 900_000,
}, async (context) => {
  needsLinux(context, "/proc");
  const { said, ...outcome } = await host(`
    const count = (folder) => fs.readdirSync("/proc/self/" + folder).length;
    const measured = async () => {
      while (process.getActiveResourcesInfo().some((name) => /TCP|Port/.test(name))) await new Promise(setImmediate);
      gc();
      const { rss, heapUsed } = process.memoryUsage();
      const maps = fs.readFileSync("/proc/self/maps", "utf8").split("\\n").filter((line) => line.includes(process.env.TMPDIR));
      say({ files: count("fd"), threads: count("task"), maps, rss: rss / 2 ** 20, heap: heapUsed / 2 ** 20 });
    };
    for (let n = 1; n <= ${WARM_UP + MEASURED}; n++) {
      const broker = await startBroker();
      const messages = await broker.client.subscribe("a");
      await broker.client.publish("a", "hello");
      for await (const _ of messages) await broker.close();
      if (n === ${WARM_UP} || n === ${WARM_UP + MEASURED}) await measured();
    }
  `);
  expect(outcome).toEqual(CLEAN);
  const [early, late] = said;
  expect(late).toMatchObject({ files: early.files, threads: early.threads, maps: [] });
  expect(late.heap - early.heap).toBeLessThan(1);
  // A single leaked broker would add more than these 40 MiB of resident memory.
  expect(late.rss - early.rss).toBeLessThan(40);
});
