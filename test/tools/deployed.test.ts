/** Tests the delay injection of `npm run bench deployed`. Only minimum delays are asserted, because a busy machine adds to them. */
import { once } from "node:events";
import { existsSync, realpathSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Group, HOST } from "../../load/bench/contestants.ts";
import { Delayer, type Delays } from "../../load/bench/deployed/delays.ts";
import { deployed, judgeLatency, sampleOfDelay } from "../../load/bench/parts/deployed.ts";
import { proofOf } from "../../load/bench/report.ts";
import { at } from "../../load/bench/stores/store.ts";
import { runCommand } from "../../load/lib/commands.ts";
import { freePort } from "../../load/lib/support.ts";

async function stage(delays: Delays) {
  const [delayer, group] = [await Delayer.build(delays), new Group()];
  onTestFinished(async () => {
    await group.stop();
    delayer.close();
  });
  return { delayer, group, site: delayer.site(group) };
}

describe("the injected delays", () => {
  it("slow down every round trip and synced write of the probe process that measures them", async () => {
    const { delayer, group } = await stage({ roundTripMs: 30, syncMs: 20 });
    const probed = await delayer.probe(group);
    await expect.poll(() => probed.roundTrips.length).toBeGreaterThan(2);
    expect(Math.min(...probed.roundTrips)).toBeGreaterThanOrEqual(30);
    expect(Math.min(...probed.syncs)).toBeGreaterThanOrEqual(20);
    expect(delayer.serversOf(group)).toEqual([]);
  });

  it("forward every byte in order, and pass on a half-close", async () => {
    const { site } = await stage({ roundTripMs: 2, syncMs: 0 });
    const port = await freePort();
    const echo = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)).listen(port, HOST);
    onTestFinished(() => void echo.close());
    await once(echo, "listening");
    const sent = Buffer.from(Uint32Array.from({ length: 1_000_000 }, (_, index) => index).buffer);
    const client = connect(at(await site.link([port]), 0), HOST).end(sent);
    expect((await buffer(client)).equals(sent)).toBe(true);
  });

  it("do not apply to a write that is not synced", async () => {
    const { site, group } = await stage({ roundTripMs: 0, syncMs: 3_600_000 });
    const script = `const file = process.argv[1];
      fs.writeSync(fs.openSync(file, "w"), "passed", 0);
      process.stdout.write(fs.readFileSync(file));`;
    const command = [...site.launcher, process.execPath, "-e", script, join(group.directory(0), "file")];
    expect(await runCommand(at(command, 0), ...command.slice(1))).toBe("passed");
  });

  it("remove their data from /dev/shm when closed", async () => {
    const { delayer, group } = await stage({ roundTripMs: 0, syncMs: 0 });
    const data = realpathSync(group.directory(0));
    expect(data).toMatch(/^\/dev\/shm\//);
    delayer.close();
    expect(existsSync(data)).toBe(false);
  });

  it("report a missing C compiler in every row", async () => {
    vi.stubEnv("PATH", "");
    onTestFinished(() => void vi.unstubAllEnvs());
    const given = { has: () => false, number: (_: string, usual: number) => usual, numbers: () => [1] };
    const rows = await deployed.run({ rounds: 1, seconds: 1, old: undefined, keys: [], given });
    expect(new Set(rows.map(proofOf))).toEqual(
      new Set(["the delays need a C23 compiler: put cc on the PATH"]),
    );
  });
});

describe("the benchmark's correctness checks", () => {
  it("reject a latency that is shorter than a round trip plus a sync", () => {
    const delays = { roundTripMs: 1, syncMs: 2 };
    expect([2.5, 3].map((p50) => judgeLatency(p50, delays))).toEqual(["FASTER THAN THE DELAYS", "ok"]);
  });

  it("reject a delay that was too short or never measured, and accept a long one", () => {
    expect(sampleOfDelay([2.1, 1.9, 2.2], 2).proof).toBe("TOO SHORT");
    expect(sampleOfDelay([], 2).proof).toBe("NOT MEASURED");
    expect(sampleOfDelay([2.1, 9, 8], 2)).toMatchObject({ p50: 8, proof: "ok" });
  });
});
