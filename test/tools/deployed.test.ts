/** The instrument of `npm run bench deployed`. A busy machine only makes a delay longer, so no test sets it an upper limit. */
import { once } from "node:events";
import { existsSync, realpathSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { natsReader, openPublisher } from "../../load/bench/clients/publisher.js";
import { numberedPayload } from "../../load/bench/clients/sequence.js";
import { Group, HOST } from "../../load/bench/contestants.js";
import { Delayer, type Delays } from "../../load/bench/deployed/delays.js";
import { deployed, judgeLatency, sampleOfDelay } from "../../load/bench/parts/deployed.js";
import { proofOf } from "../../load/bench/report.js";
import { at, leaderFirst } from "../../load/bench/stores/store.js";
import { runCommand } from "../../load/lib/commands.js";
import { freePort } from "../../load/lib/support.js";

async function stage(delays: Delays) {
  const [delayer, group] = [await Delayer.build(delays), new Group()];
  onTestFinished(async () => {
    await group.stop();
    delayer.close();
  });
  return { delayer, group, site: delayer.site(group) };
}

describe("the delays", () => {
  it("hold every round trip, fsync and O_DSYNC write of the probe, whose processes count as no server", async () => {
    const { delayer, group } = await stage({ roundTripMs: 30, syncMs: 20 });
    const probed = await delayer.probe(group);
    await expect.poll(() => probed.roundTrips.length).toBeGreaterThan(2);
    expect(Math.min(...probed.roundTrips)).toBeGreaterThanOrEqual(30);
    expect(Math.min(...probed.syncs)).toBeGreaterThanOrEqual(20);
    expect(delayer.serversOf(group)).toEqual([]);
  });

  it("carry every byte in order, and the end of each direction", async () => {
    const { site } = await stage({ roundTripMs: 2, syncMs: 0 });
    const port = await freePort();
    const echo = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)).listen(port, HOST);
    onTestFinished(() => void echo.close());
    await once(echo, "listening");
    const sent = Buffer.from(Uint32Array.from({ length: 1_000_000 }, (_, index) => index).buffer);
    const client = connect(at(await site.link([port]), 0), HOST).end(sent);
    expect((await buffer(client)).equals(sent)).toBe(true);
  });

  it("let a write pass that is not synced", async () => {
    const { site, group } = await stage({ roundTripMs: 0, syncMs: 3_600_000 });
    const script = `const file = process.argv[1];
      fs.writeSync(fs.openSync(file, "w"), "passed", 0);
      process.stdout.write(fs.readFileSync(file));`;
    const command = [...site.launcher, process.execPath, "-e", script, join(group.directory(0), "file")];
    expect(await runCommand(at(command, 0), ...command.slice(1))).toBe("passed");
  });

  it("leave no data in memory", async () => {
    const { delayer, group } = await stage({ roundTripMs: 0, syncMs: 0 });
    const data = realpathSync(group.directory(0));
    expect(data).toMatch(/^\/dev\/shm\//);
    delayer.close();
    expect(existsSync(data)).toBe(false);
  });

  it("name in each row what the machine lacks", async () => {
    vi.stubEnv("PATH", "");
    onTestFinished(() => void vi.unstubAllEnvs());
    const given = { has: () => false, number: (_: string, usual: number) => usual, numbers: () => [1] };
    const rows = await deployed.run({ rounds: 1, seconds: 1, old: undefined, keys: [], given });
    expect(new Set(rows.map(proofOf))).toEqual(new Set(["the delays need a C compiler: put cc on the PATH"]));
  });
});

describe("the proofs", () => {
  it("refuse a server that answers before a round trip and a sync are over", () => {
    const delays = { roundTripMs: 1, syncMs: 2 };
    expect([2.5, 3].map((p50) => judgeLatency(p50, delays))).toEqual(["FASTER THAN THE DELAYS", "ok"]);
  });

  it("refuse a delay that was too short or never measured, and report a long one", () => {
    expect(sampleOfDelay([2.1, 1.9, 2.2], 2).proof).toBe("TOO SHORT");
    expect(sampleOfDelay([], 2).proof).toBe("NOT MEASURED");
    expect(sampleOfDelay([2.1, 9, 8], 2)).toMatchObject({ p50: 8, proof: "ok" });
  });
});

describe("the load", () => {
  it("puts the leader first", () => {
    expect(leaderFirst(["a", "b", "c"], 2)).toEqual(["c", "a", "b"]);
  });

  it("sends NATS a frame for each slot, with its own reply subject and number", async () => {
    const port = await freePort();
    let heard = "";
    const server = createServer((socket) => {
      onTestFinished(() => void socket.destroy());
      socket.on("data", (bytes) => {
        heard += bytes;
        if (!heard.endsWith("PING\r\n")) return;
        heard = "";
        socket.write("PONG\r\n");
      });
    }).listen(port, HOST);
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const events = { onAck: vi.fn(), onRead: vi.fn(), onFailure: vi.fn() };
    const send = await openPublisher({ host: HOST, port, protocol: "nats", payloadBytes: 40 }, "a.b", events);
    send([999, 0], 300_000_000);
    const frame = (slot: string, sequence: number) =>
      `PUB a.b _INBOX.a.b.${slot} 40\r\n${numberedPayload(sequence, 40)}\r\n`;
    await expect.poll(() => heard).toBe(frame("000000999", 300_000_000) + frame("000000000", 300_000_001));
  });

  it("reads the answers of NATS wherever they are cut", () => {
    const answers = [
      'INFO {"version":"2.15.2"}\r\nPONG\r\n',
      'MSG _INBOX.run-1.7.000000012 1 26\r\n{"stream":"run-1","seq":1}\r\nPING\r\n',
      'MSG _INBOX.run-1.7.000000013 1 22\r\n{"error":{"code":503}}\r\n',
    ].join("");
    for (let cut = 0; cut < answers.length; cut++) {
      const heard: unknown[] = [];
      const hear = (what: unknown) => void heard.push(what);
      const read = natsReader(
        { onAck: hear, onFailure: hear, onRead: () => undefined },
        () => hear("ping"),
        () => hear("pong"),
      );
      read(answers.slice(0, cut));
      read(answers.slice(cut));
      expect(heard).toEqual(["pong", 12, "ping", '{"error":{"code":503}}']);
    }
  });
});
