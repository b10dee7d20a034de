/**
 * Floods a node with two worker processes in 512 MiB, with large messages and batches. All three processes share that
 * limit. The node may slow its clients down, but must not die, and must keep serving a light one.
 */
import { strict as assert } from "node:assert";
import { askOnce } from "../../lib/http-client.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import type { Options } from "../../lib/options.ts";
import { startServer } from "../../lib/server.ts";
import { delay, inParallel, temporaryDirectory } from "../../lib/support.ts";
import { MemoryGroups } from "../harness/memory-groups.ts";

const UPLOADERS = 24;
const PICTURE = Buffer.alloc(2_000_000, "x");
const BATCH = Buffer.from(`${"1".repeat(999)}\n`.repeat(7_000));
const NDJSON = { "content-type": "application/x-ndjson" };
const PAUSE_MS = 100;

export async function floodWithWorkers(given: Options): Promise<number> {
  const groups = new MemoryGroups();
  const node = await startServer({
    dataDir: temporaryDirectory("flood"),
    program: given.oldProgram(),
    flags: ["--workers", "2", "--retention-bytes", "1GiB"],
    launcher: groups.add(512),
  });
  const counts = { pictures: 0, batches: 0, refused: 0, peakMib: 0 };
  const watch = setInterval(
    () => (counts.peakMib = Math.max(counts.peakMib, Math.round(groups.usedMib))),
    20,
  );
  const endMs = performance.now() + 1_000 * given.number("seconds", 60);
  const repeat = async (work: () => Promise<void>): Promise<void> => {
    while (performance.now() < endMs) await work();
  };
  const sendPictures = async (nth: number): Promise<void> => {
    const publisher = await openBatchPublisher(node.mqtt, `camera-${nth}`);
    await repeat(async () => {
      publisher.add("pictures", PICTURE);
      await publisher.flush();
      counts.pictures += 1;
    });
    publisher.close();
  };
  const sendBatch = async (): Promise<void> => {
    const { status, body } = await askOnce(node.http, "POST", "/topics/batches/messages", BATCH, NDJSON);
    assert(status === 201 || body.includes('"overloaded"'), `a batch got ${status} ${body}`);
    counts[status === 201 ? "batches" : "refused"] += 1;
  };
  const sendReading = async (): Promise<void> => {
    const { status, body } = await askOnce(node.http, "POST", "/topics/readings/messages", "1");
    assert(status === 201, `a light client got ${status} ${body}`);
    await delay(PAUSE_MS);
  };
  try {
    await Promise.all([
      inParallel(UPLOADERS, UPLOADERS, (nth) => (nth % 2 === 0 ? sendPictures(nth) : repeat(sendBatch))),
      repeat(sendReading),
    ]);
    assert(!groups.hasKilled, "a process was killed");
    console.log(`${JSON.stringify(counts)}\nviolations 0`);
    return 0;
  } catch (error) {
    await delay(500);
    console.log(
      `${JSON.stringify(counts)}\nviolation: ${String(error)}\nkilled by the kernel: ${groups.hasKilled}\n${node.child.tail}`,
    );
    return 1;
  } finally {
    clearInterval(watch);
    await node.child.stop("SIGKILL");
    await groups.close();
  }
}
